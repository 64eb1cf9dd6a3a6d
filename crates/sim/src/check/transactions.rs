//! Whether transactions and single operations on a group of serial keys are strictly serializable (I78), and apply once (I79).
//!
//! Each write adds its own bit to the numbers of its keys, so a number lists the writes that its key has had. Every read therefore
//! orders itself against all writes of that key, and no search is needed: the history is correct if these orders and real time form no
//! cycle.
//!
//! Source: Kingsbury and Alvaro, "Elle", 2020.

use std::collections::BTreeMap;

/// The order that reads show and real time form no cycle, and no read has an aborted or repeated
/// write. Scans and backups have every earlier transaction, and no decision key.
pub(crate) const SERIALIZABLE: &str = "I78/P12 transactions are strictly serializable";
/// Every answered sending of a transaction gets the same result. Drills kill the driver of a group
/// after its claims and after its decision, and that of a staged transfer at each half round trip.
/// Each member must take effect once and whole.
pub(crate) const ONCE: &str = "I79/P12 a request ID has one result";
/// The keys of a dead driver are usable within 3 s, the census finishes a commit that no request
/// meets, and every datacenter commits under contention. No working driver is resolved, and groups
/// starve no get or write. With purges, anti-entropy and no clock that goes back, no lock or
/// unfinished part is left at rest.
///
/// Drills also set limits in simulated time. A get takes at most 300 ms after a driver has
/// restarted with its locks, and a transaction commits within 10 s after the common driver has
/// died. A driver whose disk hangs for 850 ms is not resolved. A key that 30 clients in three
/// datacenters share gets 6 commits per round trip. Beside one buyer, nine of ten gets take at most
/// 3.5 round trips, and beside continuous groups a plain write takes at most 16. A transfer takes
/// at most 2.5 round trips if the datacenters write its keys in turn, and 3.5 if the nodes of one
/// do so without a pause.
///
/// An uncontended order across keyspaces takes at most 3.5 round trips. If its resident region
/// fails at any stage, the global stock is writable within 3 s, and new orders lock nothing after 6
/// s.
pub(crate) const UNLOCKED: &str = "I80/P12 no lock stays";
/// Unless they may be torn, the keyspaces of a restore have all of each transaction or none, with
/// every write that it read or checked. After healing, a backup and the follower reach whole points
/// under steady transactions.
pub(crate) const WHOLE: &str = "I81/P12 restores have whole transactions";

/// The most writes in a group. Each has two bits, so that one that applies twice shows.
pub(crate) const WRITES_MAX: u32 = 30;

/// A number for each of some keys. A missing key has 0.
pub(crate) type Numbers = BTreeMap<usize, i64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It had taken effect by this time.
    Applied(u64),
    Refused,
    Unknown,
}

#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) begin: u64,
    pub(crate) ending: Ending,
    /// What it adds to each key in `writes`.
    pub(crate) bit: i64,
    pub(crate) writes: Vec<usize>,
    /// What its keys held just before it, if it has taken effect.
    pub(crate) saw: Numbers,
}

/// Describes what is wrong with `history`.
pub(crate) fn judge(history: &[Operation]) -> Option<String> {
    let is_seen = |write: &Operation| {
        history.iter().any(|reader| reader.saw.values().any(|number| number & write.bit != 0))
    };
    let has_applied = |operation: &&Operation| {
        matches!(operation.ending, Ending::Applied(_)) || is_seen(operation)
    };
    let mut left: Vec<_> = history.iter().filter(has_applied).collect();
    for operation in &left {
        if let Some((key, number)) = operation
            .saw
            .iter()
            .find(|(key, number)| **number & !possible(history, **key, u64::MAX) != 0)
        {
            return Some(format!(
                "key {key} had {number:#x}, with an aborted or a repeated write: {history:#x?}"
            ));
        }
    }
    while !left.is_empty() {
        let is_first = |operation: &&Operation| {
            left.iter().all(|other| std::ptr::eq(*other, *operation) || !other.precedes(operation))
        };
        let Some(first) = left.iter().position(is_first) else {
            return Some(format!("each of these must follow another: {left:#x?}"));
        };
        left.swap_remove(first);
    }
    None
}

/// Describes why a scan, feed or backup that ran from `begin` to `end` cannot have found `number` in `key`.
pub(crate) fn judge_copy(
    history: &[Operation],
    key: usize,
    number: i64,
    during: &std::ops::Range<u64>,
) -> Option<String> {
    let is_past = |write: &&Operation| {
        write.writes.contains(&key)
            && matches!(write.ending, Ending::Applied(end) if end < during.start)
    };
    let needed: i64 = history.iter().filter(is_past).map(|write| write.bit).sum();
    (number & needed != needed || number & !possible(history, key, during.end) != 0).then(|| {
        format!("{number:#x} during {during:?} lacks some of {needed:#x}, or has an aborted write")
    })
}

/// A write that the restored keys in `numbers` have only in part, or without a write that it has read or checked.
pub(crate) fn find_torn<'a>(history: &'a [Operation], numbers: &Numbers) -> Option<&'a Operation> {
    history.iter().find(|write| {
        let has = |key: &usize, bits: i64| numbers.get(key).map(|number| number & bits == bits);
        let written: Vec<_> = write.writes.iter().filter_map(|key| has(key, write.bit)).collect();
        let lacks_input = write.saw.iter().any(|(key, seen)| has(key, *seen) == Some(false));
        written.contains(&true) && (written.contains(&false) || lacks_input)
    })
}

/// The bits of the writes of `key` that may have taken effect by `time`.
fn possible(history: &[Operation], key: usize, time: u64) -> i64 {
    let may_apply = |write: &&Operation| {
        write.writes.contains(&key) && write.ending != Ending::Refused && write.begin <= time
    };
    history.iter().filter(may_apply).map(|write| write.bit).sum()
}

impl Operation {
    fn precedes(&self, later: &Self) -> bool {
        let sightings = |reader: &Self, writer: &Self| -> Vec<bool> {
            writer
                .writes
                .iter()
                .filter_map(|key| Some(reader.saw.get(key)? & writer.bit != 0))
                .collect()
        };
        matches!(self.ending, Ending::Applied(end) if end < later.begin)
            || sightings(later, self).contains(&true)
            || sightings(self, later).contains(&false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(bit: i64, writes: &[usize], ending: Ending) -> Operation {
        Operation { begin: 0, ending, bit, writes: writes.to_vec(), saw: Numbers::new() }
    }

    fn read(begin: u64, numbers: [i64; 2]) -> Operation {
        Operation {
            begin,
            saw: (0..).zip(numbers).collect(),
            ..write(0, &[], Ending::Applied(begin + 1))
        }
    }

    #[test]
    fn torn_stale_repeated_and_aborted_writes_are_found() {
        for (ending, reads, is_correct) in [
            (Ending::Unknown, [[0, 0], [1, 1]], true),
            (Ending::Unknown, [[0, 0], [0, 0]], true),
            (Ending::Unknown, [[1, 0], [1, 1]], false),
            (Ending::Unknown, [[1, 1], [0, 0]], false),
            (Ending::Unknown, [[1, 1], [2, 2]], false),
            (Ending::Applied(5), [[0, 0], [1, 1]], false),
            (Ending::Refused, [[0, 0], [1, 1]], false),
        ] {
            let history = [write(1, &[0, 1], ending), read(10, reads[0]), read(20, reads[1])];
            assert_eq!(judge(&history).is_none(), is_correct, "{ending:?} {reads:?}");
        }
    }

    #[test]
    fn write_skew_is_found() {
        let skewed = |bit, key| Operation {
            saw: read(0, [0, 0]).saw,
            ..write(bit, &[key], Ending::Applied(9))
        };
        assert!(judge(&[skewed(1, 0), skewed(4, 1)]).is_some());
    }

    #[test]
    fn a_whole_copy_has_what_its_transactions_checked() {
        let order = Operation { saw: read(0, [1, 0]).saw, ..write(4, &[1], Ending::Unknown) };
        let history = [write(1, &[0], Ending::Applied(5)), order];
        for (numbers, is_whole) in [([0, 0], true), ([1, 0], true), ([1, 4], true), ([0, 4], false)]
        {
            assert_eq!(
                find_torn(&history, &read(0, numbers).saw).is_none(),
                is_whole,
                "{numbers:?}"
            );
        }
        assert!(find_torn(&history, &[(1, 4)].into()).is_none(), "key 0 was not restored");
    }

    #[test]
    fn a_copy_has_earlier_writes_and_a_whole_one_tears_none() {
        let history = [write(1, &[0, 1], Ending::Applied(5))];
        assert!(
            judge_copy(&history, 0, 0, &(3..9)).is_none()
                && judge_copy(&history, 0, 0, &(6..9)).is_some()
        );
        assert!(
            find_torn(&history, &read(0, [1, 1]).saw).is_none()
                && find_torn(&history, &read(0, [0, 1]).saw).is_some()
        );
    }
}
