//! Derives what a merge must and must not show from the history of writes, which the merge cannot see.
//!
//! The key is a hash with two fields. The nth addition or assignment of a field has the amount ±4^n, so a sum reveals how often it
//! counts each one.

use std::ops::BitOr;

use super::*;
use crate::record::Field;
use crate::types::tallied::Tallied;

pub(super) const FIELDS: [&str; 2] = ["a", "b"];

/// The oracle treats the key's expiry as an extra field with this index.
pub(super) const EXPIRY: usize = FIELDS.len();

/// A set of writes or effects, with a bit for each number.
pub(super) type Bits = u128;

/// One change that a write makes: an addition to a field, an assignment of a field, or a new expiry.
#[derive(Clone, Copy)]
pub(super) struct Effect {
    pub(super) field: usize,
    /// The amount in fixed point, or the expiry in microseconds.
    pub(super) amount: i128,
}

#[derive(Debug)]
pub(super) struct Write {
    /// The write's dot. Its counter is the write's index in `Oracle::writes` plus one.
    pub(super) dot: Dot,
    /// The set that contains this write and all writes in its causal past.
    pub(super) history: Bits,
    pub(super) effects: Bits,
    pub(super) must_remove: Bits,
    pub(super) may_remove: Bits,
    pub(super) shown: Bits,
    pub(super) created: WallTime,
    /// The writer's clock, from cluster version 8.
    pub(super) clock: Option<WallTime>,
    pub(super) timestamp: Timestamp,
    /// The effects that had expired for this write. Only a concurrent renewal may restore them.
    pub(super) expired: Bits,
    /// The expiry that this write found passed, and what the key showed until then.
    pub(super) carried: Option<(WallTime, Bits)>,
    /// The effects that this write has seen and may remove despite any renewal.
    pub(super) erased: Bits,
    /// The new expiry, if this write has extended one.
    pub(super) renewal: Option<WallTime>,
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) effects: Vec<Effect>,
    by_field: [Bits; EXPIRY + 1],
    /// The effects that assign a field.
    pub(super) assignments: Bits,
    pub(super) writes: Vec<Write>,
    /// The writes that all replicas have lost at some point. No quorum has acknowledged them.
    pub(super) lost: Bits,
    /// The effects that were purged.
    pub(super) purged: Bits,
}

pub(super) fn union(sets: impl Iterator<Item = Bits>) -> Bits {
    sets.fold(0, Bits::bitor)
}

impl Oracle {
    /// Records a change of `field`, and returns its index. If `amount` is `None`, the field's nth change gets ±4^n.
    pub(super) fn push(&mut self, field: usize, amount: Option<i128>) -> usize {
        let number = self.of_field(field).count_ones();
        let next = || 4_i128.pow(number) * if number.is_multiple_of(3) { -1 } else { 1 };
        self.by_field[field] |= 1 << self.effects.len();
        self.effects.push(Effect { field, amount: amount.unwrap_or_else(next) });
        self.effects.len() - 1
    }

    pub(super) fn of_field(&self, field: usize) -> Bits {
        self.by_field[field]
    }

    pub(super) fn history(&self, record: &Record) -> Bits {
        union(record.cells().map(|(dot, _)| self.write(dot).history))
    }

    pub(super) fn select(&self, writes: Bits) -> impl Iterator<Item = &Write> {
        self.writes.iter().filter(move |write| writes >> (write.dot.counter - 1) & 1 == 1)
    }

    pub(super) fn effects_of(&self, writes: Bits) -> Bits {
        union(self.select(writes).map(|write| write.effects))
    }

    /// The set of additions, assignments and expiries that `merged` contains, including assignments hidden by newer ones.
    pub(super) fn shown(&self, merged: &Tallied) -> Bits {
        let expiries = merged.ledger.expiries.iter().map(|(dot, _)| self.write(*dot).effects);
        let mut shown: Bits = union(expiries) & self.of_field(EXPIRY);
        let data: Bytes = merged.cell.body.value().cloned().unwrap_or_default();
        let elements: Vec<Bytes> = elements_of(data).unwrap();
        let hidden = merged.fields.origins.hidden.iter().map(|(name, value, _)| (name, value));
        for (name, value) in elements.chunks(2).map(|pair| (&pair[0], &pair[1])).chain(hidden) {
            let wanted = FIELDS.iter().position(|field| name == field).unwrap();
            let mut rest = number::scaled(value).unwrap();
            for (number, &Effect { field, amount }) in self.effects.iter().enumerate() {
                if field == wanted && rest % (4 * amount) != 0 {
                    rest -= amount;
                    assert_eq!(rest % (4 * amount), 0, "an addition counts twice");
                    shown |= 1 << number;
                }
            }
            assert_eq!(rest, 0, "the sum has an unknown part");
        }
        shown
    }

    /// Checks the merge of `record` at `now` against the history. Returns the merge, and the changes that it is allowed to drop because
    /// the key expired and was created again, or other writes have outlasted its expiry.
    pub(super) fn check(
        &self,
        record: &Record,
        now: WallTime,
        latest_clock: WallTime,
    ) -> (Tallied, Bits) {
        let (merged, history) = (Tallied::new(record, now), self.history(record));
        let (shown, written) = (self.shown(&merged), self.effects_of(history));
        let values = || record.values(at(0));
        let created = values().map(|(dot, _)| self.write(dot).created).max().unwrap_or_default();
        let is_renewed = self.select(history).any(|write| write.renewal.is_some());
        let is_outlasted = merged.ledger.created > created;
        let lost: Bits = if is_outlasted { 0 } else { self.renewed(record, created) & !shown };
        assert_eq!(
            lost,
            0,
            "a renewal has lost contents: {:?}",
            self.select(history).collect::<Vec<_>>()
        );
        let outlasted = self.check_late_writes(record, created, now, &merged);
        let created = if is_renewed { created.min(merged.ledger.created) } else { created };
        let created = outlasted.map_or(created, |(expiry, _)| expiry);
        assert!(merged.cell.body.is_deletion() || merged.ledger.created == created);
        for write in self.select(history & !self.lost).filter(|write| write.expired & shown != 0) {
            let unseen: Bits = self.effects_of(history & !write.history) & self.of_field(EXPIRY);
            assert!(is_renewed && unseen != 0, "an expired window has returned");
        }
        let alive: Bits = union(record.values(created).map(|(dot, _)| self.write(dot).shown));
        let expiring_by =
            |time: u64| self.matching(|write| write.field == EXPIRY && write.amount <= time.into());
        let ended: Bits = union(values().map(|(dot, _)| self.write(dot).shown)) & !alive
            | written & expiring_by(created.as_micros())
            | outlasted.map_or(0, |(_, spared)| written & !spared);
        let gone: Bits = union(self.select(history & !self.lost).map(|write| write.must_remove));
        let may_go =
            ended | self.purged | union(self.select(history).map(|write| write.may_remove));
        assert_eq!(shown & !written, 0, "something is shown that was never written");
        assert_eq!(shown & gone, 0, "something removed is shown");
        assert_eq!(self.effects_of(history & !self.lost) & !may_go & !shown, 0, "a write is lost");

        // An expired addition still counts if it is in the same per-writer total or compacted sum as an unexpired one.
        for (field, name) in FIELDS
            .into_iter()
            .enumerate()
            .filter(|_| ended & shown != 0 && !merged.ledger.is_renewed)
        {
            let account = merged.ledger.accounts.get(&Field::new(ValueType::Hash, &name.into()));
            let of_field: Bits = self.of_field(field);
            let writers = |effects: Bits| {
                let writes = self
                    .select(history)
                    .filter(move |write| write.effects & effects & of_field != 0);
                writes.map(|write| write.dot.incarnation)
            };
            assert!(
                account.is_some_and(|account| account.account().folded.is_some())
                    || writers(ended & shown)
                        .all(|actor| writers(alive).any(|writer| writer == actor)),
                "an earlier lifetime is counted"
            );
        }
        if !merged.cell.body.is_deletion() {
            let (end, expiries) = (merged.cell.end(), shown & self.of_field(EXPIRY));
            let is_latest = expiries & !expiring_by(end.as_micros()) == 0
                && expiries & !expiring_by(end.as_micros() - 1) != 0;
            assert!(expiries == 0 || is_latest, "an EXPIRE is lost");
            assert!(values().any(|(_, cell)| cell.end() >= end), "a merge has removed the TTL");
            assert!(end > created, "an earlier lifetime ends this one");
            assert!(end <= latest_clock || shown & self.purged == 0, "something purged is shown");
        }
        (merged, ended)
    }

    /// Checks that the writes which were made after an unseen expiry outlast it once it has passed, and no others. If there are
    /// any, returns that expiry and the effects that it may spare.
    fn check_late_writes(
        &self,
        record: &Record,
        created: WallTime,
        now: WallTime,
        merged: &Tallied,
    ) -> Option<(WallTime, Bits)> {
        let expiry: WallTime =
            self.latest_expiry(record).filter(|at| *at > created && *at <= now)?;
        let shown_by = |test: &dyn Fn(&Cell, &Write) -> bool| {
            let siblings = record.values(at(0)).map(|(dot, cell)| (cell, self.write(dot)));
            union(siblings.filter(|(cell, write)| test(cell, write)).map(|(_, write)| write.shown))
        };
        let is_late =
            |cell: &Cell, write: &Write| cell.end() > expiry && write.clock >= Some(expiry);
        let is_bounded =
            |cell: &Cell, write: &Write| is_late(cell, write) && cell.expires_at.is_some();
        let later = self.writes.iter().filter(|write| write.timestamp.0 >= expiry.as_micros());
        let assigned: Bits = union(later.map(|write| write.effects))
            & shown_by(&is_late)
            & !shown_by(&|cell, _| cell.end() <= expiry);
        let added: Bits =
            shown_by(&is_bounded) & !shown_by(&|cell, write| !is_bounded(cell, write));
        let spared: Bits =
            (assigned & self.assignments | added & !self.assignments) & !self.of_field(EXPIRY);

        let history: Bits = self.history(record);
        let removed: Bits = union(self.select(history).map(|write| write.may_remove));
        let due: Bits = spared & self.effects_of(history & !self.lost) & !removed & !self.purged;
        let is_outlasted = !merged.cell.body.is_deletion() && merged.cell.end() > expiry;
        assert!(is_outlasted || due == 0, "an expiry has erased a later write");
        if is_outlasted {
            assert_eq!(self.shown(merged) & !spared, 0, "an earlier write outlasts an expiry");
            let has_assignments = self.shown(merged) & self.assignments != 0;
            assert!(has_assignments || merged.cell.expires_at.is_some(), "a counter is permanent");
        }
        is_outlasted.then_some((expiry, spared))
    }

    /// The latest expiry that a client has set and no sibling has replaced.
    fn latest_expiry(&self, record: &Record) -> Option<WallTime> {
        let siblings = || record.cells().map(|(dot, _)| self.write(dot));
        let replaced = union(siblings().map(|write| self.effects_of(write.history) & !write.shown));
        let left: Bits =
            union(siblings().map(|write| write.shown)) & !replaced & self.of_field(EXPIRY);
        let effects = self.effects.iter().enumerate().filter(|(bit, _)| left >> bit & 1 == 1);
        effects.map(|(_, effect)| WallTime::from_micros(effect.amount.try_into().unwrap())).max()
    }

    /// What must be shown because a sibling renewed the key beyond `created`, while concurrent writes saw one expiry pass.
    fn renewed(&self, record: &Record, created: WallTime) -> Bits {
        let history: Bits = self.history(record);
        let erased: Bits = union(self.select(history).map(|write| write.erased));
        let siblings = record.cells().map(|(dot, _)| self.write(dot));
        let kept = siblings.filter(|write| write.renewal > Some(created)).map(|renewal| {
            let carried =
                || self.select(history & !renewal.history).filter_map(|write| write.carried);
            let Some((end, _)) = carried().next() else { return 0 };
            let is_covered = end > renewal.created && carried().all(|(expiry, _)| expiry == end);
            // A renewal does not restore what had expired before its own lifetime.
            let over: Bits =
                union(self.select(renewal.history).map(|write| write.expired)) & !renewal.shown;
            if is_covered { union(carried().map(|(_, shown)| shown)) & !over } else { 0 }
        });
        union(kept)
            & self.effects_of(history & !self.lost)
            & !(erased | self.purged | self.of_field(EXPIRY))
    }

    pub(super) fn write(&self, dot: Dot) -> &Write {
        &self.writes[usize::try_from(dot.counter - 1).unwrap()]
    }

    fn matching(&self, test: impl Fn(&Effect) -> bool) -> Bits {
        union(self.effects.iter().zip(0..).map(|(effect, bit)| Bits::from(test(effect)) << bit))
    }
}
