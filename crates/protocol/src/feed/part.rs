//! What the hidden keys of transactions mean for the feed of a *reader*, which is one run of a backup program.
//!
//! Invariants
//! - A part that was chosen before a pass began is delivered by that pass, unless an earlier one has delivered it.
//! - Only chosen parts are delivered, and their keys only to the readers that they name.

use std::time::Duration;

use super::{FeedPart, PartKeys};
use crate::codec::decode_payload;
use crate::ids::ReaderId;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Lock, PartState, Record, Verdict};
use crate::time::WallTime;
use crate::transaction::{Results, transaction_of};

/// How long a node remembers a silent reader, and a decision keeps its keys for its readers: several passes of a busy feed.
pub const READER_LIFETIME: Duration = Duration::from_secs(15);

/// The content of a hidden key, for a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hidden {
    /// A claim, a bare promise, or a decision that backups ignore. If no replica of a majority has more, no part has been chosen.
    /// Choosing one later changes a record in every majority, so the key is listed again.
    Nothing,
    /// A part of this group whose outcome is still open. It holds the page, as a lock does.
    Prepared(Lock),
    /// A part of this group below a promise, whose proposer may not have seen it.
    Undecided(Lock),
    /// A committed or done part of this group. It is chosen if a majority has this record.
    Part(Lock),
}

impl Hidden {
    /// What `record` holds, if `key` is a hidden key.
    pub fn of(key: &[u8], record: &Record) -> Self {
        let verdict = record.verdict().filter(|verdict| verdict.concerns_backups());
        let Some((id, verdict)) = transaction_of(key).zip(verdict) else { return Self::Nothing };
        let group = Lock::new(id, verdict.attempt);
        match verdict.state {
            PartState::Prepared if seeded_bug(Mutant::PreparedPartSkipped) => Self::Nothing,
            PartState::Staged | PartState::Prepared => Self::Prepared(group),
            _ if record.promise().is_some() => Self::Undecided(group),
            _ => Self::Part(group),
        }
    }

    /// The group of its part.
    pub fn group(self) -> Option<Lock> {
        match self {
            Self::Nothing => None,
            Self::Prepared(group) | Self::Undecided(group) | Self::Part(group) => Some(group),
        }
    }

    /// Whether a page can pass the key, if a majority has this content.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Nothing | Self::Part(_))
    }
}

impl FeedPart {
    /// What `reader` gets for the hidden `key`, whose `record` a majority has.
    pub fn of(key: &[u8], record: &Record, reader: ReaderId) -> Option<Self> {
        let Hidden::Part(group) = Hidden::of(key, record) else { return None };
        let verdict = record.verdict()?;
        let is_named = verdict.readers.as_ref()?.contains(&reader);
        let keys = if verdict.state == PartState::Done {
            PartKeys::Done
        } else if is_named || seeded_bug(Mutant::UnnamedPartKnown) {
            PartKeys::Known { written: verdict.cells.clone(), checked: verdict.checked.clone() }
        } else {
            PartKeys::Unnamed
        };
        Some(Self::new(group, verdict.keyspaces.clone(), keys))
    }
}

impl Lock {
    /// Whether the readers of its decision have had their time. A term in the future has no known age: after the clocks were set back,
    /// new attempts have such terms, because they must exceed the purge frontier.
    pub fn has_outlived_readers(self, now: WallTime) -> bool {
        WallTime::from_micros(self.attempt.time.0).after(READER_LIFETIME) <= now
    }
}

impl Verdict {
    /// How much longer than otherwise it keeps its keys.
    pub fn time_for_readers(&self) -> Duration {
        let is_kept = self.state == PartState::Committed
            && self.has_readers()
            && !seeded_bug(Mutant::CensusIgnoresReaders);
        if is_kept { READER_LIFETIME } else { Duration::ZERO }
    }

    fn concerns_backups(&self) -> bool {
        // Record version 4 has no flag for a decision that writes nothing.
        let is_abort = |encoded: &[u8]| matches!(decode_payload(encoded), Ok(Results::Aborted(..)));
        self.readers.is_some()
            && !(self.is_v4 && self.results.iter().any(|result| is_abort(&result.encoded)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::codec::encode_payload;
    use crate::feed::{FeedPage, FeedState};
    use crate::ids::{Incarnation, KeyspaceId};
    use crate::record::{Cell, CellBody, Checked, CheckedCell, Note, RoundId, StoredResult, Term};
    use crate::serial::Outcome;
    use crate::transaction::{Cause, decision_key};
    use crate::types::RequestId;
    use crate::version::Timestamp;

    const ID: RequestId = RequestId(7);
    const READER: ReaderId = ReaderId(1);

    fn term(time: u64) -> Term {
        Term { time: Timestamp(time), incarnation: Incarnation(9) }
    }

    fn cell() -> Cell {
        Cell { timestamp: Timestamp(5), expires_at: None, body: CellBody::Value("value".into()) }
    }

    fn committed() -> Verdict {
        Verdict {
            attempt: term(5),
            is_v4: false,
            kept_until: WallTime::default(),
            state: PartState::Committed,
            keyspaces: vec![KeyspaceId(3), KeyspaceId(4)],
            readers: Some(vec![READER]),
            results: Vec::new(),
            cells: vec![("written".into(), cell())],
            checked: vec![Checked::new("read".into(), Timestamp(5), CheckedCell::Included(cell()))],
        }
    }

    fn record(verdict: Verdict) -> Record {
        Record::proposing(RoundId { term: term(5), counter: 1 }, cell(), [])
            .with_note(Some(Note::Verdict(Arc::new(verdict))))
    }

    fn delivered(verdict: Verdict, reader: ReaderId) -> Option<PartKeys> {
        Some(FeedPart::of(&decision_key(ID), &record(verdict), reader)?.keys)
    }

    #[test]
    fn only_a_named_reader_gets_the_keys_of_a_part() {
        let Verdict { cells: written, checked, .. } = committed();
        assert_eq!(delivered(committed(), READER), Some(PartKeys::Known { written, checked }));
        assert_eq!(delivered(committed(), ReaderId(2)), Some(PartKeys::Unnamed));
        assert_eq!(delivered(committed().done(), READER), Some(PartKeys::Done));
        assert_eq!(delivered(Verdict { readers: None, ..committed() }, READER), None);
    }

    #[test]
    fn prepared_and_undecided_parts_hold_the_page() {
        let (key, group) = (decision_key(ID), Lock::new(ID, term(5)));
        let prepared = record(Verdict { state: PartState::Prepared, ..committed() });
        let mut promised = record(committed());
        promised.join(&Record::promising(term(6)));
        for (record, expected) in
            [(prepared, Hidden::Prepared(group)), (promised, Hidden::Undecided(group))]
        {
            assert_eq!(Hidden::of(&key, &record), expected);
            assert!(!expected.is_final());
            assert_eq!(FeedPart::of(&key, &record, READER), None);
        }
        assert_eq!(Hidden::of(&key, &Record::promising(term(6))), Hidden::Nothing);
    }

    #[test]
    fn an_old_decision_is_delivered_unless_it_has_aborted() {
        let old = |results: Results| {
            let encoded = encode_payload(&results).unwrap();
            let results = vec![StoredResult { encoded, ..StoredResult::default() }];
            Verdict { is_v4: true, readers: Some(Vec::new()), results, ..committed() }
        };
        let written = old(Results::Committed(Vec::new()));
        assert_eq!(delivered(written.done(), READER), Some(PartKeys::Done));
        assert_eq!(delivered(written, READER), Some(PartKeys::Unnamed));
        let aborted = old(Results::Aborted(0, Cause::Outcome(Outcome::NotAnInteger)));
        assert_eq!(delivered(aborted.done(), READER), None);
    }

    #[test]
    fn only_a_committed_part_with_readers_is_kept_longer() {
        assert_eq!(committed().time_for_readers(), READER_LIFETIME);
        for verdict in [
            Verdict { state: PartState::Prepared, ..committed() },
            Verdict { readers: Some(Vec::new()), ..committed() },
            Verdict { readers: None, ..committed() },
        ] {
            assert_eq!(verdict.time_for_readers(), Duration::ZERO);
        }
    }

    #[test]
    fn a_term_in_the_future_has_not_outlived_its_readers() {
        let lock = Lock::new(ID, term(500_000_000));
        let has_outlived =
            |seconds: u64| lock.has_outlived_readers(WallTime::from_micros(seconds * 1_000_000));
        assert_eq!([0, 500, 514, 515].map(has_outlived), [false, false, false, true]);
    }

    #[test]
    fn versions_and_parts_follow_the_states_in_the_payload() {
        let mut page = FeedPage::new(KeyspaceId(3), Bytes::new(), WallTime::default());
        page.states.push(FeedState::default());
        let (_, plain) = page.encode().unwrap();
        assert_eq!(plain, encode_payload(&page.states).unwrap());
        page.versions.push(Timestamp(5));
        page.parts.extend(FeedPart::of(&decision_key(ID), &record(committed()), READER));
        let (json, payload) = page.encode().unwrap();
        assert!(payload.starts_with(&plain));
        assert_eq!(FeedPage::decode(&json, &payload).unwrap(), page);
        assert!(FeedPage::decode(&json, &payload[..payload.len() - 1]).is_err());
    }
}
