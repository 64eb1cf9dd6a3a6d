//! Whether the operations of one serial key are linearizable (I23), with each write at most once (I25).
//!
//! The search tries every order that real time permits, and remembers dead ends. A write with an unknown outcome may take effect at
//! any later time, or never; a refused one is not in the history. A value with a TTL may vanish at any time, but only once.
//!
//! Source: Wing and Gong, 1993; Lowe, "Testing for linearizability", 2017.

use std::collections::BTreeSet;

use atoll_protocol::serial::{Action, Change, Outcome, Precondition, Version};

/// The operations of a serial key have an order that respects real time. It has each acknowledged
/// change once, an unknown one at most once, and no refused one.
pub const INVARIANT: &str = "I23/I25 a serial key has one order, with each write once";

/// The maximum number of operations per key: each takes one bit of a mask.
pub const OPERATIONS_MAX: usize = 128;

/// The result returned to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Told {
    /// The value that a get found.
    Read(Option<(Version, i64)>),
    /// The outcome of a write.
    Outcome(Outcome),
    /// A write's outcome is unknown.
    Unknown,
}

/// One operation. All values are integers.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// When the request was sent, in nanoseconds.
    pub begin: u64,
    /// When the operation ended.
    pub end: u64,
    /// The requested change.
    pub change: Change,
    /// The value of a put.
    pub value: i64,
    /// Its result.
    pub told: Told,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    value: Option<i64>,
    /// The version of the last write; `None` until a client has seen it.
    version: Option<Version>,
    /// The greatest version that was seen.
    latest: Option<Version>,
    may_expire: bool,
}

impl State {
    /// The state after a client has observed `version`; `None` if that observation is impossible.
    fn seen(self, version: Option<Version>) -> Option<Self> {
        let is_possible =
            if self.version.is_some() { self.version == version } else { version > self.latest };
        is_possible.then_some(Self { version, latest: version, ..self })
    }

    fn read(self, version: Option<Version>) -> Option<Self> {
        if self.value.is_some() { self.seen(version) } else { version.is_none().then_some(self) }
    }

    /// Applies `operation` to this state. Returns `None` if the result that the client got is impossible in this state.
    fn after(self, operation: &Operation) -> Option<Self> {
        let holds = match operation.change.condition {
            Precondition::Absent => self.value.is_none(),
            Precondition::Present => self.value.is_some(),
            Precondition::Version(version) => self.value.is_some() && self.version == Some(version),
            _ => true,
        };
        let write = |value, may_expire| Self { value, version: None, may_expire, ..self };
        let count = self.value.unwrap_or(0);
        let written = match operation.change.action {
            Action::Put(ttl) => Some(write(Some(operation.value), ttl.is_some())),
            Action::Delete => Some(write(None, false)),
            Action::Add(add) => (add.min..=add.max)
                .contains(&(count + add.amount))
                .then(|| write(Some(count + add.amount), self.may_expire)),
            Action::Read
            | Action::Touch(_)
            | Action::PutUntil(_)
            | Action::PutTyped(..)
            | Action::PutAtLeast(..)
            | Action::Patch(_)
            | Action::Redis(_) => None,
        };
        match (operation.told, holds) {
            (Told::Read(found), _) => self
                .read(found.map(|found| found.0))
                .filter(|_| found.map(|found| found.1) == self.value),
            (Told::Outcome(Outcome::ConditionFailed(version)), false) => self.read(version),
            (Told::Outcome(Outcome::Applied(version)), true) => written?.seen(Some(version)),
            (Told::Outcome(Outcome::Sum(version, sum)), true) => {
                written?.seen(Some(version)).filter(|next| next.value == Some(sum))
            }
            (Told::Outcome(Outcome::OutOfBounds(told)), true) => {
                (written.is_none() && told == count).then_some(self)
            }
            (Told::Unknown, true) => written,
            _ => None,
        }
    }
}

/// Checks that `history` is linearizable. If not, lists the operations up to the first one that no order can explain.
pub fn judge(history: &[Operation]) -> Option<String> {
    assert!(history.len() <= OPERATIONS_MAX, "the workload moves on to other keys");
    let (mut visited, mut stack, mut farthest) =
        (BTreeSet::new(), vec![(0_u128, State::default())], 0);
    while let Some((placed, state)) = stack.pop() {
        let open = || history.iter().enumerate().filter(|(index, _)| placed >> index & 1 == 0);
        let due = open()
            .filter(|(_, operation)| operation.told != Told::Unknown)
            .map(|(_, operation)| operation.end)
            .min()?;
        farthest = due.max(farthest);
        let expired =
            state.may_expire.then_some((placed, State { value: None, may_expire: false, ..state }));
        let mut ready: Vec<_> = open().filter(|(_, operation)| operation.begin <= due).collect();
        // Sort operations with a known outcome last, so that they are popped from the stack first.
        ready.sort_by_key(|(_, operation)| operation.told != Told::Unknown);
        let next = ready
            .into_iter()
            .filter_map(|(index, operation)| Some((placed | 1 << index, state.after(operation)?)));
        stack.extend(expired.into_iter().chain(next).filter(|step| visited.insert(*step)));
    }
    let lines = history
        .iter()
        .filter(|operation| operation.begin <= farthest)
        .map(|operation| format!("\n  {operation:?}"));
    Some(format!(
        "no order explains the operation that ends at {farthest}:{}",
        lines.collect::<String>()
    ))
}

#[cfg(test)]
mod tests {
    use atoll_protocol::serial::Addition;

    use super::*;

    fn is_linearizable(steps: &[(Action, Told)]) -> bool {
        let operation = |(at, &(action, told))| Operation {
            begin: at,
            end: at,
            change: Change::always(action),
            value: 5,
            told,
        };
        judge(&(0..).zip(steps).map(operation).collect::<Vec<_>>()).is_none()
    }

    #[test]
    fn an_unknown_write_takes_effect_late_or_never_but_not_twice() {
        let (unknown, absent) =
            ((Action::Add(Addition::of(1)), Told::Unknown), (Action::Read, Told::Read(None)));
        let read = |value| (Action::Read, Told::Read(Some((Version(9), value))));
        assert!(
            is_linearizable(&[unknown, absent]) && is_linearizable(&[unknown, absent, read(1)])
        );
        assert!(
            !is_linearizable(&[unknown, read(2)]) && !is_linearizable(&[unknown, read(1), absent])
        );
        let expiring = (
            Action::Put(Some(std::time::Duration::ZERO)),
            Told::Outcome(Outcome::Applied(Version(9))),
        );
        assert!(
            is_linearizable(&[expiring, read(5), absent])
                && !is_linearizable(&[expiring, absent, read(5)])
        );
        assert!(!is_linearizable(&[expiring, expiring]), "versions grow");
    }
}
