//! The last steps of an attempt: it removes its locks, writes the committed cells, and then removes them from its parts.

use bytes::Bytes;

use super::{Driver, Effect, Fate, SENDS_MAX, Sent, Stage, Ticket};
use crate::ids::KeyspaceId;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Lock, PartState, Verdict};
use crate::serial::{Needs, Step, StepReply};
use crate::transaction::group::{Hold, Key, Role};
use crate::transaction::{Address, transaction_of};

#[derive(Debug)]
pub(super) struct Finish {
    pub(super) key: Address,
    /// The key's index in the group, if the lock is that of this attempt.
    own: Option<usize>,
    lock: Lock,
    cell: Option<Cell>,
    sends: u32,
    is_acknowledged: bool,
}

impl Finish {
    pub(super) fn is_acknowledged(&self) -> bool {
        self.is_acknowledged
    }

    /// What an attempt that has ended keeps of it: only that it was not acknowledged.
    pub(super) fn remainder(&self) -> Option<Self> {
        let key = Address::new(self.key.keyspace, Bytes::new());
        (!self.is_acknowledged).then_some(Self { key, own: None, cell: None, ..*self })
    }
}

impl Driver {
    /// Makes a resolver remove its lock from `key` too, or the confirmation from its claim. Call it before reporting the result of an effect.
    pub fn also_unlock(&mut self, key: Bytes) {
        let key = Address::new(self.home, key);
        // A second finish, without the cell, could overtake the one that writes it.
        if !self.finishes.iter().any(|finish| finish.key == key && finish.lock == self.holder.lock)
        {
            self.group.unused.push(self.group.keys.len());
            let role = transaction_of(&key.key).map_or(Role::Data(Needs::Version), Role::Claim);
            let key = Key::new(key, role, Hold::Taken);
            self.group.keys.push(Key { users: 1, is_evidence: true, ..key });
        }
    }

    /// Finishes the keys of the winner of `verdict`, which has committed in `keyspace`.
    pub(super) fn write_cells(&mut self, keyspace: KeyspaceId, verdict: &Verdict) {
        let own = self.holder.lock;
        let winner = Lock { attempt: verdict.attempt, ..own };
        if verdict.state != PartState::Done {
            let step = Step::Forget(winner.attempt);
            self.forgetting.push(
                if verdict.has_readers() && !seeded_bug(Mutant::PartIgnoresReaders) {
                    Effect::ForgetLater(keyspace, winner)
                } else {
                    Effect::Send(Ticket(Sent::Tidy), self.hidden(keyspace), step, 0)
                },
            );
        }
        if seeded_bug(Mutant::ForgetBeforeFinish) {
            self.effects.extend(self.forgetting.drain(..));
        }
        let lock = if seeded_bug(Mutant::OtherAttemptApplied) { own } else { winner };
        let written = verdict.cells.iter().map(|(key, cell)| (key, Some(cell.clone())));
        for (key, cell) in written.chain(verdict.checked.iter().map(|read| (&read.key, None))) {
            self.finish(Address::new(keyspace, key.clone()), lock, cell);
        }
    }

    pub(super) fn finish(&mut self, key: Address, lock: Lock, cell: Option<Cell>) {
        // The keys of a resolver are not in order.
        let unsorted = || self.group.keys.iter().position(|own| own.name == key);
        let own = self.group.position(&key).or_else(unsorted).filter(|_| lock == self.holder.lock);
        self.begin_finish(key, own, lock, cell);
    }

    pub(super) fn begin_finish(
        &mut self,
        key: Address,
        own: Option<usize>,
        lock: Lock,
        cell: Option<Cell>,
    ) {
        own.into_iter().for_each(|index| self.group.key(index).hold = Hold::Finishing);
        self.open += 1;
        self.finishes.push(Finish { key, own, lock, cell, sends: 0, is_acknowledged: false });
        self.send_finish(self.finishes.len() - 1);
    }

    pub(super) fn on_finish(&mut self, index: usize, reply: Option<StepReply>) {
        let finish = self.finishes.get_mut(index).expect("a ticket names a finish");
        if reply.is_none() && finish.sends < SENDS_MAX {
            return self.send_finish(index);
        }
        finish.is_acknowledged = reply.is_some();
        self.open -= 1;
        if let Some(key) = finish.own {
            self.group.free(key);
        }
        if self.open == 0 && self.stage == Stage::Marking && seeded_bug(Mutant::ForgetBeforeMarks) {
            self.effects.extend(self.forgetting.drain(..));
        }
    }

    pub(super) fn end(&mut self, fate: Fate) {
        self.stage = Stage::Done(fate);
        let mut writes = self.finishes.iter().filter(|finish| finish.cell.is_some());
        if writes.all(Finish::is_acknowledged) {
            self.effects.extend(self.forgetting.drain(..));
        }
    }

    fn send_finish(&mut self, index: usize) {
        let finish = self.finishes.get_mut(index).expect("it was added");
        let own = finish.own.and_then(|index| self.group.keys.get(index));
        let step = if own.is_some_and(Key::keeps_claim) && !seeded_bug(Mutant::CommitReleasesClaim)
        {
            Step::Keep(finish.lock)
        } else {
            Step::Finish(finish.lock, finish.cell.clone())
        };
        let (key, sends) = (finish.key.clone(), finish.sends);
        finish.sends += 1;
        self.send(Sent::Finish(index), key, step, sends);
    }
}
