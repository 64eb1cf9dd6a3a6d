//! What may, must and must not be seen of one key, by the outcomes of its only client's writes.
//!
//! Gets are at QUORUM. What such a get has seen, a value or its deletion, every later one sees.
//!
//! Invariants
//! - A value that is `Dead` stays so: a get that sees it has seen a resurrection.
//! - What is unknown is neither demanded nor forbidden.

use std::collections::BTreeMap;

/// What is known of one value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueState {
    /// The outcome of its put is unknown.
    Maybe,
    /// Acknowledged at a local level, and not seen yet: it has to turn up in the end.
    Local,
    /// At a quorum.
    There,
    /// The outcome of the write that supersedes it is unknown.
    Fading,
    /// Superseded at a local level: a get at QUORUM may still miss that, the end may not.
    Dying,
    /// Superseded at a quorum.
    Dead,
}

/// How far a write came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    Unknown,
    Local,
    Quorum,
}

/// A promise that was not kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Breach {
    /// A value was seen after its deletion.
    Resurrected,
    /// A value was not seen, and no client deleted it.
    Lost,
    /// A value was seen that no client put.
    Invented,
}

/// The values of one key.
#[derive(Debug, Default)]
pub(crate) struct Truth {
    states: BTreeMap<String, ValueState>,
}

impl Truth {
    /// A put of `value`, which is new, came as far as this.
    pub(crate) fn on_put(&mut self, value: &str, reach: Reach) {
        let state = match reach {
            Reach::Unknown => ValueState::Maybe,
            Reach::Local => ValueState::Local,
            Reach::Quorum => ValueState::There,
        };
        self.states.insert(value.to_owned(), state);
    }

    /// A write whose context covers `values`, all of them seen, came as far as this.
    pub(crate) fn on_superseded(&mut self, values: &[String], reach: Reach) {
        for value in values {
            let Some(state) = self.states.get_mut(value) else { continue };
            *state = match (*state, reach) {
                (ValueState::Dead, _) | (_, Reach::Quorum) => ValueState::Dead,
                (ValueState::Dying, _) | (_, Reach::Local) => ValueState::Dying,
                (_, Reach::Unknown) => ValueState::Fading,
            };
        }
    }

    /// A get at QUORUM has seen exactly `shown`.
    pub(crate) fn on_get(&mut self, shown: &[String]) -> Vec<(String, Breach)> {
        let mut breaches = self.invented(shown);
        for (value, state) in &mut self.states {
            let breach = match (*state, shown.contains(value)) {
                (ValueState::Maybe | ValueState::Local | ValueState::There, true) => {
                    *state = ValueState::There;
                    continue;
                }
                (ValueState::Fading | ValueState::Dying, false) => {
                    *state = ValueState::Dead;
                    continue;
                }
                (ValueState::Dead, true) => Breach::Resurrected,
                (ValueState::There, false) => Breach::Lost,
                (ValueState::Fading | ValueState::Dying, true)
                | (ValueState::Maybe | ValueState::Local | ValueState::Dead, false) => continue,
            };
            breaches.push((value.clone(), breach));
        }
        breaches
    }

    /// Whether `value` may be seen only because a deletion has not come everywhere.
    pub(crate) fn is_leaving(&self, value: &str) -> bool {
        matches!(self.states.get(value), Some(ValueState::Fading | ValueState::Dying))
    }

    /// A get at ALL has seen exactly `shown`, after all faults are over.
    pub(crate) fn on_end(&self, shown: &[String]) -> Vec<(String, Breach)> {
        let mut breaches = self.invented(shown);
        for (value, state) in &self.states {
            let breach = match (*state, shown.contains(value)) {
                (ValueState::Dead | ValueState::Dying, true) => Breach::Resurrected,
                (ValueState::There | ValueState::Local, false) => Breach::Lost,
                (ValueState::Maybe | ValueState::Fading, _)
                | (ValueState::There | ValueState::Local, true)
                | (ValueState::Dead | ValueState::Dying, false) => continue,
            };
            breaches.push((value.clone(), breach));
        }
        breaches
    }

    fn invented(&self, shown: &[String]) -> Vec<(String, Breach)> {
        let unknown = shown.iter().filter(|value| !self.states.contains_key(*value));
        unknown.map(|value| (value.clone(), Breach::Invented)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{Breach, Reach, Truth};

    fn strings(values: &[&str]) -> Vec<String> {
        values.iter().map(|value| (*value).to_owned()).collect()
    }

    #[test]
    fn what_was_deleted_at_a_quorum_must_not_be_seen() {
        let mut truth = Truth::default();
        truth.on_put("a", Reach::Quorum);
        assert_eq!(truth.on_get(&strings(&["a"])), []);
        truth.on_superseded(&strings(&["a"]), Reach::Unknown);
        assert_eq!(truth.on_get(&strings(&["a"])), []);
        truth.on_superseded(&strings(&["a"]), Reach::Quorum);
        assert_eq!(truth.on_get(&strings(&["a"])), [("a".to_owned(), Breach::Resurrected)]);
        assert_eq!(truth.on_end(&strings(&["a"])), [("a".to_owned(), Breach::Resurrected)]);
        assert_eq!(truth.on_end(&[]), []);
    }

    #[test]
    fn what_was_deleted_locally_is_dead_once_a_get_missed_it() {
        let mut truth = Truth::default();
        truth.on_put("a", Reach::Quorum);
        truth.on_superseded(&strings(&["a"]), Reach::Local);
        assert_eq!(truth.on_get(&strings(&["a"])), []);
        assert_eq!(truth.on_end(&strings(&["a"])), [("a".to_owned(), Breach::Resurrected)]);
        assert_eq!(truth.on_get(&[]), []);
        assert_eq!(truth.on_get(&strings(&["a"])), [("a".to_owned(), Breach::Resurrected)]);
    }

    #[test]
    fn what_is_not_known_is_neither_demanded_nor_forbidden() {
        let mut truth = Truth::default();
        truth.on_put("a", Reach::Unknown);
        assert_eq!(truth.on_get(&[]), []);
        assert_eq!(truth.on_end(&strings(&["a"])), []);
        assert_eq!(truth.on_end(&[]), []);
        assert_eq!(truth.on_get(&strings(&["a"])), []);
        assert_eq!(truth.on_get(&[]), [("a".to_owned(), Breach::Lost)]);
        assert_eq!(truth.on_get(&strings(&["a", "b"])), [("b".to_owned(), Breach::Invented)]);
        truth.on_put("c", Reach::Local);
        assert_eq!(truth.on_get(&strings(&["a"])), []);
        assert_eq!(truth.on_end(&strings(&["a"])), [("c".to_owned(), Breach::Lost)]);
    }
}
