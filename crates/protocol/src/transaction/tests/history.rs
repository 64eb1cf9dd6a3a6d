//! Checks that a history of transactions and single operations is strictly serializable, by searching for an order.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::record::Cell;
use crate::serial::{Action, Outcome, Precondition};
use crate::transaction::{KeyWrite, Program, Results};

pub(super) const KEYS: [&str; 3] = ["a", "b", "c"];

/// For each key its number, and whether it has a TTL.
type State = [Option<(i64, bool)>; 3];

#[derive(Debug)]
pub(super) struct Operation {
    pub(super) program: Program,
    pub(super) began: u64,
    /// When it ended, and how; `None` if the outcome is unknown.
    pub(super) ended: Option<(u64, Results)>,
}

/// Tries the orders with the fewest operations of unknown outcome first, because each of those doubles the number of orders.
pub(super) fn is_serializable(history: &[Operation]) -> bool {
    let operations = || history.iter().enumerate();
    let unknown: u64 =
        operations().map(|(index, operation)| u64::from(operation.ended.is_none()) << index).sum();
    let mut seen = BTreeMap::<(u64, State), Vec<u64>>::new();
    let mut queue = VecDeque::from([(0_u64, State::default())]);
    while let Some((done, state)) = queue.pop_front() {
        let left = || operations().filter(|(index, _)| done & 1 << index == 0);
        let ends = left().filter_map(|(_, operation)| Some(operation.ended.as_ref()?.0));
        let Some(first_end) = ends.min() else { return true };
        // An order that has reached this point with only some of these unknown operations can continue in all the same ways.
        let earlier = seen.entry((done & !unknown, state)).or_default();
        if earlier.iter().any(|earlier| earlier & !done == 0) {
            continue;
        }
        earlier.push(done);
        for (index, operation) in left().filter(|(_, operation)| operation.began <= first_end) {
            match apply(operation, state).map(|state| (done | 1 << index, state)) {
                Some(next) if operation.ended.is_some() => queue.push_front(next),
                next => queue.extend(next),
            }
        }
        // A value with a TTL may expire at any time.
        for key in (0..3).filter(|key| state[*key].is_some_and(|(_, has_ttl)| has_ttl)) {
            let mut without = state;
            without[key] = None;
            queue.push_front((done, without));
        }
    }
    false
}

/// The state after `operation`, if it can have had its result in `state`.
fn apply(operation: &Operation, mut state: State) -> Option<State> {
    let holds = |write: &KeyWrite| match write.change.condition {
        Precondition::Absent => state[index(&write.key)].is_none(),
        Precondition::Present => state[index(&write.key)].is_some(),
        _ => true,
    };
    match (&operation.program, operation.ended.as_ref().map(|(_, results)| results)) {
        (Program::Reads(keys), Some(Results::Read(cells))) => {
            let shows = |(key, cell): (&Bytes, &Cell)| {
                state[index(key)].map(|(value, _)| value) == cell.body.value().map(number)
            };
            keys.iter().zip(cells).all(shows).then_some(state)
        }
        (Program::Writes(writes), Some(Results::Aborted(failed, _))) => {
            (!holds(&writes[usize::from(*failed)])).then_some(state)
        }
        (Program::Writes(writes), results) if writes.iter().all(holds) => {
            for (position, KeyWrite { key, change, value }) in writes.iter().enumerate() {
                let held = &mut state[index(key)];
                *held = match change.action {
                    Action::Put(ttl) => Some((number(value), ttl.is_some())),
                    Action::Add(addition) => {
                        Some(held.map_or((addition.amount, false), |(value, has_ttl)| {
                            (value + addition.amount, has_ttl)
                        }))
                    }
                    Action::Delete => None,
                    _ => *held,
                };
                if let Some(Results::Committed(outcomes)) = results
                    && let Outcome::Sum(_, sum) = outcomes[position]
                    && sum != held.unwrap().0
                {
                    return None;
                }
            }
            Some(state)
        }
        _ => None,
    }
}

fn index(key: &Bytes) -> usize {
    usize::from(key[0] - b'a')
}

fn number(value: &Bytes) -> i64 {
    str::from_utf8(value).unwrap().parse().unwrap()
}
