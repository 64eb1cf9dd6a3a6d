//! One attempt of a group of transactions, as a state machine. The node executes its [effects](Effect), and reports their results.
//!
//! The same machine resolves the attempt of another driver, and finds out what became of a claim.
//!
//! Invariants
//! - No two attempts have the same lock. A group has a new random ID. The locks of a lone transaction wait until the driver's own
//!   replica has promised the attempt's term, which it does only once.
//! - Each lock is sent once, and its finish only after its reply.
//! - Once cells have been offered, only a decision or a resolution unlocks. Without one, the answer is [`Answer::Unknown`].
//! - A key is written, and a member is answered, only after the part in its keyspace has committed.
//! - The cells of a decision are forgotten only after all their keys have acknowledged a finish.

mod staging;
mod locking;
mod deciding;
mod finishing;

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;

use super::chain::{Chain, Reach, Seen};
use super::group::{Group, Hold, Key, Role};
use super::{Address, Answer, Copies, Job, KeyStatus, Placed, ReadAt, Readers};
use crate::ids::KeyspaceId;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{Cell, Claim, Holder, Lock, RoundId, Term, Verdict};
use crate::serial::{Step, StepReply};
use crate::time::WallTime;
use crate::wire::Failure;
use finishing::Finish;
use staging::Staging;
pub use staging::{Guesses, STAGED_BYTES_MAX};

/// How often a finish or a resolution is sent. After that, a node that meets a lock takes over.
const SENDS_MAX: u32 = 4;

/// Where an attempt stores its decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Form {
    /// In the hidden key of its one member's request ID, after a prepare phase beside the locks.
    Lone,
    /// In a new key, without a prepare phase. Request IDs are claimed beside the locks.
    Group,
}

/// What the node must do for an attempt.
#[derive(Debug)]
#[non_exhaustive]
pub enum Effect {
    /// Run the prepare phase of the attempt's [proposal](crate::serial::Proposal::for_attempt). Call [`Driver::on_promised`] as soon as the local
    /// replica has the promise, and [`Driver::on_prepared`] or [`Driver::on_overtaken`] at the end.
    Prepare,
    /// Have a proposer of the key decide the step, and call [`Driver::on_reply`]. The number counts the earlier sendings.
    Send(Ticket, Address, Step, u32),
    /// Reserve this many bytes, read the cells that these rounds have [locked](crate::record::Record::locked_by), and call
    /// [`Driver::on_fetched`].
    Fetch(Vec<(Address, RoundId)>, usize),
    /// Run the job, and call [`Driver::on_computed`].
    Compute(Job),
    /// Have one replica of the decision key in this later keyspace propose the part, once, under a term with the attempt's time and
    /// [without a prepare phase](crate::serial::Proposal::for_group). Call [`Driver::on_stored`].
    Store(KeyspaceId, Arc<Verdict>),
    /// Run the accept phase of the proposal, and call [`Driver::on_decided`] or [`Driver::on_overtaken`].
    Decide(Option<Arc<Verdict>>),
    /// Run an accept phase of the proposal that [stores or removes](crate::serial::Proposal::stage) a staged decision, and call
    /// [`Driver::on_staged`].
    Stage(Option<Arc<Verdict>>),
    /// Send [`Step::Forget`] for this attempt once the backup programs have had the time to read its part in this keyspace.
    ForgetLater(KeyspaceId, Lock),
    /// The attempt has ended for the member with this index. Other effects may follow.
    Answer(usize, Answer),
}

/// Names a step that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ticket(Sent);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sent {
    Lock(usize),
    Finish(usize),
    Resolve(u32),
    /// The probe with this index, with the number of its earlier sendings.
    Probe(usize, u32),
    /// A step of the chain, with the number of its earlier sendings.
    Part(KeyspaceId, u32),
    /// The census repeats it if it is lost.
    Tidy,
}

/// One attempt.
#[derive(Debug)]
#[non_exhaustive]
pub struct Driver {
    holder: Holder,
    form: Form,
    /// The keyspace in which it decides or resolves.
    home: KeyspaceId,
    readers: Readers,
    /// The largest value that a lock returns.
    inline_bytes: u32,
    /// An empty decision key proves an abort under a term up to this time.
    proof_ends: WallTime,
    stage: Stage,
    group: Group,
    staging: Staging,
    /// The step with which it finds or stores the outcome, if its own proposal cannot.
    resolution: Step,
    chain: Chain,
    reach: Reach,
    /// The later keyspaces to which it has sent parts.
    prepared: Vec<KeyspaceId>,
    /// The steps and effects that make the committed parts forget their keys, once all are written.
    forgetting: Vec<Effect>,
    finishes: Vec<Finish>,
    /// The number of locks and finishes that have not ended.
    open: usize,
    effects: VecDeque<Effect>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    /// The locks of a lone transaction wait for the promise.
    Promising,
    Preparing,
    /// It runs the programs on guessed cells.
    Guessing,
    /// It has sent a staged decision, and no lock is known to be unconfirmed.
    Staged,
    /// Its staged decision has committed, which it now stores.
    Committing,
    /// It probes the keys of another driver's staged decision.
    Probing,
    Locking,
    Fetching(Vec<usize>),
    Computing,
    /// It fetches the values of these keys for backups.
    Copying(Vec<usize>),
    /// It waits for this many later parts to be prepared.
    Storing(usize),
    /// It has offered a decision that writes, or resolves one that may.
    Deciding,
    /// It has offered a decision that writes nothing, and unlocks its keys meanwhile.
    Confirming,
    /// It follows the chain of parts.
    Marking,
    Finishing(Fate),
    Done(Fate),
    /// It could not find or store the outcome in some keyspace, and leaves its keys there locked.
    Abandoned,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Committed,
    Aborted,
    /// Its decision may have been purged.
    Unknown,
}

impl Driver {
    /// Begins an attempt of `members`. A holder without a driver has one member, and uses the formats of cluster version 7.
    /// Values above `inline_bytes` are [fetched](Effect::Fetch) after the locks.
    pub fn new(
        holder: Holder,
        form: Form,
        members: Vec<Arc<Placed>>,
        inline_bytes: u32,
        readers: Readers,
    ) -> Self {
        let mut driver = Self::with_members(holder, form, members, inline_bytes, readers);
        if form == Form::Lone {
            driver.effects.push_back(Effect::Prepare);
        }
        if form == Form::Group || seeded_bug(Mutant::LocksBeforePromise) {
            driver.on_promised();
        }
        driver
    }

    /// Resolves the attempt of `lock`, and removes that lock from `keys` of `keyspace`.
    pub fn resolving(
        keyspace: KeyspaceId,
        lock: Lock,
        keys: impl IntoIterator<Item = Bytes>,
    ) -> Self {
        let mut driver = Self::resolver(lock, Form::Group, keyspace, Group::default());
        keys.into_iter().for_each(|key| driver.also_unlock(key));
        driver
    }

    /// Resolves the group that has the `claim` on the ID of `transaction`. It answers with that group's result, or releases the claims.
    pub fn following(keyspace: KeyspaceId, claim: Claim, transaction: Arc<Placed>) -> Self {
        let mut group = Group::new(vec![transaction], Group::claim_of);
        group.keys.iter_mut().for_each(|key| key.hold = Hold::Taken);
        Self {
            proof_ends: claim.kept_until,
            reach: Reach::All,
            ..Self::resolver(claim.holder.lock, Form::Group, keyspace, group)
        }
    }

    /// Only looks for the result of a `transaction` whose ID is too old for another attempt, under a term after `above`.
    pub fn looking_up(transaction: Arc<Placed>, above: Term) -> Self {
        let (lock, home) = (Lock::new(transaction.id, above), transaction.first_keyspace());
        let group = Group::new(vec![transaction], |_| Vec::new());
        Self { proof_ends: WallTime::default(), ..Self::resolver(lock, Form::Lone, home, group) }
    }

    /// The next thing to do. The attempt has ended when there is none, and all effects have reported their results.
    pub fn next_effect(&mut self) -> Option<Effect> {
        let answer = self.group.answers.pop_front();
        answer
            .map(|(member, answer)| Effect::Answer(member, answer))
            .or_else(|| self.effects.pop_front())
    }

    /// Whether the attempt has been decided or given up, so that the next group can lock its keys.
    pub fn is_decided(&self) -> bool {
        matches!(
            self.stage,
            Stage::Committing
                | Stage::Marking
                | Stage::Finishing(_)
                | Stage::Done(_)
                | Stage::Abandoned
        )
    }

    /// Whether it has sent all its locks and finishes, and they have ended.
    pub fn has_ended(&self) -> bool {
        matches!(self.stage, Stage::Done(_) | Stage::Abandoned)
    }

    /// Whether the attempt has ended, and all its finishes were acknowledged.
    pub fn is_complete(&self) -> bool {
        matches!(self.stage, Stage::Done(_)) && self.finishes.iter().all(Finish::is_acknowledged)
    }

    /// Whether a resolver that has ended has unlocked the keys in its own keyspace. The census continues with the others.
    pub fn has_unlocked(&self) -> bool {
        let mut own = self.finishes.iter().filter(|finish| finish.key.keyspace == self.home);
        (matches!(self.stage, Stage::Done(_)) || self.chain.is_final(self.home))
            && own.all(Finish::is_acknowledged)
    }

    /// Whether the finish of `key` was acknowledged.
    pub fn has_finished(&self, key: &Address) -> bool {
        self.finishes.iter().any(|finish| finish.key == *key && finish.is_acknowledged())
    }

    /// The other keyspace in which a resolver has found no majority, although it needs the outcome from there.
    pub fn awaited_keyspace(&self) -> Option<KeyspaceId> {
        let (keyspace, _) = self.chain.next(self.holder.lock.attempt, self.home, self.reach)?;
        (keyspace != self.home).then_some(keyspace)
    }

    /// What a get returns whose quorum read has found this attempt's lock on `key`.
    pub fn status_of(&self, key: &Address, read_at: ReadAt) -> KeyStatus {
        let Some(key) = self.group.position(key).and_then(|index| self.group.keys.get(index))
        else {
            return KeyStatus::Unknown;
        };
        let Some(locked) = &key.locked else {
            return if key.hold == Hold::Asked { KeyStatus::Working } else { KeyStatus::Unknown };
        };
        let (kept, part) = (KeyStatus::Kept(locked.round), self.chain.get(key.name.keyspace));
        match (&self.stage, part, &key.write) {
            (
                Stage::Finishing(Fate::Committed) | Stage::Done(Fate::Committed),
                None,
                Some(cell),
            )
            | (_, Some(Seen::Committed(_)), Some(cell)) => KeyStatus::Written(cell.clone()),
            (Stage::Deciding, _, Some(cell)) if seeded_bug(Mutant::GetSeesOfferedCell) => {
                KeyStatus::Written(cell.clone())
            }
            // Backups need the committed decision before they see its cells.
            (Stage::Staged | Stage::Committing, ..) if read_at == ReadAt::Outcome => {
                KeyStatus::Working
            }
            (Stage::Committing, _, Some(cell)) => KeyStatus::Written(cell.clone()),
            (Stage::Staged, _, Some(cell)) if seeded_bug(Mutant::GetSeesStagedCell) => {
                KeyStatus::Written(cell.clone())
            }
            (Stage::Deciding, ..) if seeded_bug(Mutant::GetOvertakesDecision) => kept,
            (Stage::Marking, ..) if seeded_bug(Mutant::GetOvertakesMark) => kept,
            (Stage::Staged | Stage::Deciding | Stage::Marking, _, Some(_)) => KeyStatus::Working,
            (
                Stage::Finishing(Fate::Unknown) | Stage::Done(Fate::Unknown) | Stage::Abandoned,
                _,
                Some(_),
            )
            | (_, Some(_), Some(_)) => KeyStatus::Unknown,
            _ if self.may_abort() && key.users > 0 && read_at == ReadAt::Outcome => {
                KeyStatus::Working
            }
            _ => kept,
        }
    }

    /// Drops what an attempt that has ended does not need for [`status_of`](Self::status_of), and all keys of the keyspaces that this
    /// node may not keep. Notes in `copies` what it has stored for backups. Returns the bytes that remain.
    pub fn shrink(&mut self, may_keep: &dyn Fn(KeyspaceId) -> bool, copies: &mut Copies) -> usize {
        self.finishes = self.finishes.iter().filter_map(Finish::remainder).collect();
        (self.group.members, self.staging, self.forgetting, self.effects) = Default::default();
        self.chain.shrink();
        self.group.keys.retain(|key| may_keep(key.name.keyspace));
        if self.stage == Stage::Done(Fate::Committed) {
            copies.add(&self.group);
        }
        let bytes = |key: &mut Key| {
            key.locked.iter_mut().for_each(|locked| locked.cell = locked.cell.without_value());
            size_of::<Key>() + key.name.key.len() + key.write.as_ref().map_or(0, Cell::value_bytes)
        };
        size_of::<Self>() + self.group.keys.iter_mut().map(bytes).sum::<usize>()
    }

    /// Takes the result of a step.
    pub fn on_reply(&mut self, Ticket(sent): Ticket, result: Result<StepReply, Failure>) {
        match (sent, result) {
            (Sent::Lock(index), result) => self.on_lock(index, result),
            (Sent::Finish(index), result) => self.on_finish(index, result.ok()),
            (Sent::Resolve(_), Ok(StepReply::Found(found))) => self.on_decided(found),
            (Sent::Resolve(_), Ok(StepReply::Erased)) => self.on_erased(),
            (Sent::Resolve(sends), _) if sends + 1 < SENDS_MAX => self.resolve(sends + 1),
            (Sent::Part(keyspace, _), Ok(StepReply::Found(found))) => {
                self.on_part(keyspace, Seen::of(found, self.holder.lock.attempt))
            }
            (Sent::Part(keyspace, _), Ok(StepReply::Erased)) => {
                self.on_part(keyspace, Seen::Erased)
            }
            (Sent::Part(_, sends), _) if sends + 1 < SENDS_MAX => self.follow_chain(sends + 1),
            (Sent::Resolve(_) | Sent::Part(..), _) => self.abandon(),
            (Sent::Probe(index, sends), result) => self.on_probed(index, sends, result.ok()),
            (Sent::Tidy, _) => {}
        }
        self.advance();
    }

    fn with_members(
        holder: Holder,
        form: Form,
        members: Vec<Arc<Placed>>,
        inline_bytes: u32,
        readers: Readers,
    ) -> Self {
        let home = members.first().expect("a group has a member").first_keyspace();
        let with_claim = |member: &_| [Group::data_of(member), Group::claim_of(member)].concat();
        let group =
            Group::new(members, if form == Form::Lone { Group::data_of } else { with_claim });
        let begun = Self::at(Stage::Promising, holder, form, home, group);
        Self { inline_bytes, readers, reach: Reach::All, ..begun }
    }

    fn at(stage: Stage, holder: Holder, form: Form, home: KeyspaceId, group: Group) -> Self {
        // The next attempt of a lone transaction checks the age of its ID itself.
        let proof_ends = if form == Form::Lone { WallTime::MAX } else { holder.lock.proof_ends() };
        let (inline_bytes, readers, chain, prepared, forgetting, finishes, open, effects) =
            Default::default();
        let reach = Reach::Outcome;
        Self {
            holder,
            form,
            home,
            readers,
            inline_bytes,
            proof_ends,
            stage,
            group,
            staging: Staging::default(),
            resolution: Step::Resolve(holder.lock.attempt),
            chain,
            reach,
            prepared,
            forgetting,
            finishes,
            open,
            effects,
        }
    }

    fn resolver(lock: Lock, form: Form, home: KeyspaceId, group: Group) -> Self {
        let mut driver = Self::at(Stage::Deciding, Holder::new(lock, None), form, home, group);
        driver.resolve(0);
        driver
    }

    /// Whether it has offered no decision in its first keyspace, so that it can abort without a round.
    fn may_abort(&self) -> bool {
        !self.is_decided()
            && !matches!(
                self.stage,
                Stage::Staged | Stage::Probing | Stage::Deciding | Stage::Confirming
            )
    }

    fn advance(&mut self) {
        let is_early = matches!(self.stage, Stage::Promising | Stage::Preparing | Stage::Locking);
        if is_early && self.group.is_empty() {
            self.unlock_all(Fate::Aborted);
        } else if self.stage == Stage::Staged {
            self.advance_staged();
        } else if self.stage == Stage::Locking
            && !self.staging.is_offering()
            && self.group.is_locked()
        {
            self.read_values();
        }
        let is_final = matches!(self.stage, Stage::Finishing(_) | Stage::Done(_));
        let may_unlock = is_final || self.stage == Stage::Confirming;
        for index in mem::take(&mut self.group.unused) {
            let key = self.group.key(index);
            let is_due = match key.role {
                Role::Data(_) => {
                    key.users == 0 || may_unlock || self.chain.is_final(key.name.keyspace)
                }
                Role::Claim(_) if may_unlock && seeded_bug(Mutant::CommitReleasesClaim) => true,
                Role::Claim(_) => key.users == 0 || key.is_evidence && is_final,
            };
            if is_due && key.hold == Hold::Taken {
                let name = key.name.clone();
                self.begin_finish(name, Some(index), self.holder.lock, None);
            }
        }
        if let Stage::Finishing(fate) = self.stage
            && self.open == 0
        {
            self.end(fate);
        }
    }

    /// Ends an attempt that can no longer commit any cells that `finishes` lacks. Members without an answer have had no effect.
    fn unlock_all(&mut self, fate: Fate) {
        self.stage = Stage::Finishing(fate);
        self.fail_unsure();
        self.prepared.extend(self.staging.forget().then_some(self.home));
        self.group.leave_if(&Answer::Lost(None), &|_, _| true);
        self.group.unused.extend(0..self.group.keys.len());
        for keyspace in mem::take(&mut self.prepared).into_iter().filter(|_| fate == Fate::Aborted)
        {
            self.send(
                Sent::Tidy,
                self.hidden(keyspace),
                Step::Discard(self.holder.lock.attempt),
                0,
            );
        }
    }

    fn abandon(&mut self) {
        self.stage = Stage::Abandoned;
        self.answer_all(&Answer::Unknown);
    }

    /// Answers the remaining members, and leaves their claims.
    fn answer_all(&mut self, answer: &Answer) {
        for index in 0..self.group.members.len() {
            if self.group.members.get(index).is_some_and(|member| member.is_active()) {
                self.group.answer(index, answer.clone());
            }
        }
    }

    /// The decision key in `keyspace`.
    fn hidden(&self, keyspace: KeyspaceId) -> Address {
        Address::hidden(keyspace, self.holder.lock.id())
    }

    fn send(&mut self, sent: Sent, key: Address, step: Step, sends: u32) {
        self.effects.push_back(Effect::Send(Ticket(sent), key, step, sends));
    }
}
