//! Orders the operations of one connection.
//!
//! Each key has one request in flight. What arrives meanwhile travels together in the next one, so a pipeline on a hot key is not
//! limited by the round-trip time.
//!
//! With ordered pipelines, a command is held back until no other key has an operation in flight. That includes reads: of two
//! concurrent reads, the second could see an older state than the first. Reading twice rules that out, so consecutive reads
//! run together (`shared_reads.rs`). In a serial database, so do consecutive writes, as one [`Run`]. The parts of one command run
//! concurrently.
//!
//! Invariant: waiting operations share their client and level, because commands that change these wait for all earlier ones.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use atoll_client::window::Window;
use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::redis::{Halt, Operation, Run, Runs, Step};
use atoll_protocol::topology::Right;
use atoll_protocol::transaction::Program;
use atoll_protocol::types::Reply;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::oneshot;

use super::backend::OPERATION_BYTES;
use super::shared_reads::{Backoff, SharedReads};
use super::{Answer, Database, Error, Together};

/// What a read counts for in the window, beside the size of the last reply. It limits the first round trip to 64 reads, whose
/// replies may be large.
const READ_BYTES: usize = 1_536;

/// The bytes that held reads take from memory at once. The next ones wait while the client does not read.
const RELEASE_BYTES: usize = 64 << 10;

/// Reads in one request: with the largest values, their replies fit a frame.
const READS_MAX: usize = 14;

/// The size of one request.
const REQUEST_BYTES_MAX: usize = PAYLOAD_BYTES_MAX / 2;

/// A reply that may not be there yet.
pub(crate) enum Pending {
    Ready(Reply),
    Queued(oneshot::Receiver<Answer>),
    /// Begins when it is first polled.
    Lazy(BoxFuture<'static, Answer>),
}

/// A database number and a key.
type LaneId = (u16, Bytes);

struct Lane {
    /// For the operations in flight, and then for those that wait.
    senders: VecDeque<oneshot::Sender<Answer>>,
    waiting: VecDeque<Operation>,
}

/// An operation that has not entered its lane.
struct Held {
    database: Arc<Database>,
    id: LaneId,
    operation: Operation,
    gate: Gate,
    sender: oneshot::Sender<Answer>,
}

/// What an operation waits for before it enters its lane.
#[derive(Clone, Copy)]
enum Gate {
    Nothing,
    OtherKeys,
    AllKeys,
}

pub(crate) struct Lanes {
    /// In the order of their commands, whose number and size the connection bounds.
    held: VecDeque<Held>,
    lanes: BTreeMap<LaneId, Lane>,
    /// The lanes without a request in flight.
    due: VecDeque<(Arc<Database>, LaneId)>,
    running: FuturesUnordered<BoxFuture<'static, Finished>>,
    window: Window,
    /// While it runs, all other operations are held.
    shared: Option<Box<SharedReads>>,
    backoff: Backoff,
    /// The same.
    run: Option<Running>,
    runs: Runs,
    /// The memory of the operations that were submitted since it was last taken.
    pub(super) submitted_bytes: usize,
}

type Finished = (Arc<Database>, LaneId, Result<Vec<Reply>, Error>);

/// A run in flight.
struct Running {
    commands: Vec<Held>,
    result: BoxFuture<'static, Result<Together, Error>>,
}

impl Future for Pending {
    type Output = Answer;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Answer> {
        match &mut *self {
            Self::Ready(reply) => Poll::Ready(Ok(std::mem::replace(reply, Reply::Null))),
            Self::Queued(reply) => reply.poll_unpin(cx).map(|reply| {
                reply.unwrap_or_else(|_| Err(Error::Unknown("the command has no reply".to_owned())))
            }),
            Self::Lazy(reply) => reply.poll_unpin(cx),
        }
    }
}

impl Pending {
    pub(crate) fn lazy(reply: impl Future<Output = Answer> + Send + 'static) -> Self {
        Self::Lazy(Box::pin(reply))
    }

    /// Combines the replies of `parts`.
    pub(crate) fn all(
        parts: Vec<Self>,
        combine: impl FnOnce(Vec<Answer>) -> Answer + Send + 'static,
    ) -> Self {
        Self::lazy(async move {
            let mut replies = Vec::with_capacity(parts.len());
            for part in parts {
                replies.push(part.await);
            }
            combine(replies)
        })
    }
}

impl Held {
    fn may_share(&self) -> bool {
        matches!(self.gate, Gate::OtherKeys) && self.database.may_share(&self.operation)
    }

    fn may_join(&self) -> bool {
        matches!(self.gate, Gate::OtherKeys) && self.database.may_join(&self.operation)
    }

    /// Answers a command of a run. Only a write can have an unknown outcome.
    fn answer(self, result: Answer) {
        let answer = match result {
            Ok(mut reply) => {
                self.database.share.charge(&mut reply);
                Ok(reply)
            }
            Err(error) if error.may_have_applied() && self.operation.right() == Right::Read => {
                Err(Error::Skipped(Halt::Failed))
            }
            Err(error) => Err(error),
        };
        drop(self.sender.send(answer));
    }
}

impl Lane {
    /// Takes as many waiting operations as fit one request.
    fn take_request(&mut self) -> Vec<Operation> {
        // A single operation always fits, because `Lanes::check_size` has accepted it.
        if self.waiting.len() == 1 {
            return std::mem::take(&mut self.waiting).into();
        }
        let (mut bytes, mut reads) = (0, 0);
        let fits = |operation: &&Operation| {
            bytes += operation.size();
            reads += usize::from(operation.right() == Right::Read);
            bytes <= REQUEST_BYTES_MAX && reads <= READS_MAX
        };
        let count = self.waiting.iter().take(Operation::PER_REQUEST_MAX).take_while(fits).count();
        self.waiting.drain(..count).collect()
    }
}

impl Lanes {
    pub(super) fn new(window: Window) -> Self {
        Self {
            held: VecDeque::new(),
            lanes: BTreeMap::new(),
            due: VecDeque::new(),
            running: FuturesUnordered::new(),
            window,
            shared: None,
            backoff: Backoff::default(),
            run: None,
            runs: Runs::default(),
            submitted_bytes: 0,
        }
    }

    /// Checks that `operation` fits a request.
    pub(crate) fn check_size(operation: &Operation) -> Result<usize, Reply> {
        match operation.size() {
            size @ ..=REQUEST_BYTES_MAX => Ok(size),
            _ => Err(Reply::error("the commands for one key exceed 8 MiB; split them")),
        }
    }

    /// Runs `operation` after the earlier ones on `key`, or after all earlier ones if pipelines are ordered.
    pub(crate) fn submit(
        &mut self,
        database: &Arc<Database>,
        key: Bytes,
        operation: Operation,
    ) -> Pending {
        let gate = if database.is_ordered() { Gate::OtherKeys } else { Gate::Nothing };
        self.enqueue(database, key, operation, gate)
    }

    /// The same for the parts of one command, which do not wait for each other.
    pub(crate) fn submit_parts(
        &mut self,
        database: &Arc<Database>,
        parts: impl IntoIterator<Item = (Bytes, Step)>,
    ) -> Vec<Pending> {
        let database = &database.for_parts();
        let mut gate = if database.is_ordered() { Gate::AllKeys } else { Gate::Nothing };
        let submit = |(key, step)| {
            let reply = self.enqueue(database, key, Operation::Single(step), gate);
            // The other parts follow the first one through the gate.
            if matches!(reply, Pending::Queued(_)) {
                gate = Gate::Nothing;
            }
            reply
        };
        parts.into_iter().map(submit).collect()
    }

    /// Whether commands that have arrived but are unread could join the next run.
    pub(super) fn is_gathering(&self) -> bool {
        self.lanes.is_empty()
            && self.held.len() < Run::KEYS_MAX
            && self.held.back().is_some_and(Held::may_join)
    }

    /// Sends the requests that the order and the window allow. Returns whether a held operation has advanced.
    pub(super) fn launch(&mut self) -> bool {
        let has_released =
            self.release() | self.shared.as_mut().is_some_and(|shared| shared.launch());
        while !self.due.is_empty()
            && self.has_room()
            && let Some((database, id)) = self.due.pop_front()
        {
            let Some(lane) = self.lanes.get_mut(&id) else { continue };
            self.running.push(request(&self.window, database, id, lane.take_request()));
        }
        has_released
    }

    /// Delivers completed replies. Returns whether there were any.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        let before = self.running.len();
        while !self.running.is_empty()
            && let Poll::Ready(Some((database, id, replies))) = self.running.poll_next_unpin(cx)
        {
            let Entry::Occupied(mut entry) = self.lanes.entry(id) else { continue };
            let lane: &mut Lane = entry.get_mut();
            let senders = lane.senders.drain(..lane.senders.len() - lane.waiting.len());
            match replies {
                Ok(replies) => {
                    senders.zip(replies).for_each(|(to, reply)| drop(to.send(Ok(reply))))
                }
                Err(error) => senders.for_each(|to| drop(to.send(Err(error.clone())))),
            }
            if lane.waiting.is_empty() {
                drop(entry.remove())
            } else {
                self.due.push_back((database, entry.key().clone()))
            }
        }
        let has_read = self.shared.as_mut().is_some_and(|shared| shared.poll(cx));
        if let Some(ended) = self.shared.take_if(|shared| shared.is_answered()) {
            self.backoff.note_end(&ended);
        }
        self.poll_run(cx) || has_read || self.running.len() < before
    }

    /// Answers the commands of a run that has ended, or holds them again. Returns whether it has ended.
    fn poll_run(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(run) = &mut self.run else { return false };
        let Poll::Ready(result) = run.result.poll_unpin(cx) else { return false };
        let commands = std::mem::take(&mut run.commands).into_iter();
        self.run = None;
        match result {
            Ok(Together::Done(Reply::Array(replies))) => {
                commands.zip(replies).for_each(|(held, reply)| held.answer(Ok(reply)));
            }
            // It has committed, but the replies are lost. Dropping the commands reports that.
            Ok(Together::Done(_)) => {}
            Ok(Together::Refused(failure)) => {
                self.runs.note_refusal(commands.len(), &failure);
                commands.rev().for_each(|held| self.held.push_front(held));
            }
            Err(error) => commands.for_each(|held| held.answer(Err(error.clone()))),
        }
        true
    }

    fn enqueue(
        &mut self,
        database: &Arc<Database>,
        key: Bytes,
        operation: Operation,
        gate: Gate,
    ) -> Pending {
        match Self::check_size(&operation) {
            Ok(size) => self.submitted_bytes += OPERATION_BYTES + size,
            Err(error) => return Pending::Ready(error),
        }
        let id = (database.open.database.number, key);
        let may_enter = self.held.is_empty() && self.is_open(gate, &id);
        if may_enter && let Some(reply) = self.read_from_memory(database, &id, &operation) {
            return Pending::Ready(reply);
        }
        let (sender, reply) = oneshot::channel();
        let held = Held { database: database.clone(), id, operation, gate, sender };
        // It may wait for the commands that have arrived with it.
        if may_enter && !held.may_share() && !held.may_join() {
            self.enter(held)
        } else {
            self.held.push_back(held)
        }
        Pending::Queued(reply)
    }

    /// Lets held operations pass their gates. Returns whether there were any.
    fn release(&mut self) -> bool {
        let before = self.held.len();
        let mut reply_bytes = 0;
        while reply_bytes < RELEASE_BYTES
            && self.held.front().is_some_and(|next| self.is_open(next.gate, &next.id))
            && !self.begin_run()
            && let Some(next) = self.held.pop_front()
        {
            self.runs.advance(1);
            match self.read_from_memory(&next.database, &next.id, &next.operation) {
                Some(reply) => {
                    reply_bytes += reply.size();
                    drop(next.sender.send(Ok(reply)));
                }
                None => self.enter_or_share(next),
            }
        }
        if self.held.is_empty() {
            self.held = VecDeque::new();
        }
        self.held.len() < before
    }

    /// Sends the first held operations as one transaction, if that pays. Returns whether it did.
    fn begin_run(&mut self) -> bool {
        let Some(first) = self.held.front().filter(|_| self.lanes.is_empty()) else { return false };
        let Some(requests_min) = first.database.run_requests_min else { return false };
        let waiting =
            self.held.iter().take_while(|next| next.id.0 == first.id.0 && next.may_join());
        let commands_max =
            first.database.backend.service.run_commands_max(&first.database.identity);
        let waiting = waiting.take(commands_max).map(|next| (&next.id.1, &next.operation));
        let Some(run) = self.runs.next(waiting, requests_min) else { return false };
        // Alone, the commands would have spread over many round trips, so a rate limit only delays the run.
        let database = first.database.for_parts();
        let commands = self.held.drain(..run.commands()).collect();
        let result =
            async move { database.try_together(Program::Run(Box::new(run)), |_| true).await };
        self.run = Some(Running { commands, result: Box::pin(result) });
        true
    }

    /// Runs `first` together with the reads that follow it, if they have other keys.
    fn enter_or_share(&mut self, first: Held) {
        let may_share = self.backoff.left == 0 && self.lanes.is_empty() && first.may_share();
        self.backoff.left = self.backoff.left.saturating_sub(1);
        let followers = self
            .held
            .iter()
            .take(if may_share { self.backoff.group_max() - 1 } else { 0 })
            .take_while(|next| next.may_share() && next.id.0 == first.id.0);
        if followers.clone().next().is_none_or(|next| next.id == first.id) {
            return self.enter(first);
        }
        let (count, database) = (followers.count(), first.database.clone());
        self.runs.advance(count);
        let all = std::iter::once(first).chain(self.held.drain(..count));
        let (commands, senders) =
            all.map(|held| ((held.id.1, held.operation), held.sender)).unzip();
        self.shared = Some(Box::new(SharedReads::new(database, commands, senders)));
    }

    fn has_room(&self) -> bool {
        self.running.is_empty() || self.window.has_room()
    }

    fn is_open(&self, gate: Gate, id: &LaneId) -> bool {
        match gate {
            _ if self.shared.is_some() || self.run.is_some() => false,
            Gate::Nothing => true,
            Gate::OtherKeys => self.lanes.keys().all(|busy| busy == id),
            Gate::AllKeys => self.lanes.is_empty(),
        }
    }

    /// A read from memory ends at once, and needs no lane.
    fn read_from_memory(
        &self,
        database: &Database,
        id: &LaneId,
        operation: &Operation,
    ) -> Option<Reply> {
        let is_due =
            operation.right() == Right::Read && self.has_room() && !self.lanes.contains_key(id);
        is_due.then(|| database.read_from_memory(&id.1, operation))?
    }

    fn enter(&mut self, Held { database, id, operation, sender, .. }: Held) {
        let vacant = match self.lanes.entry(id) {
            Entry::Vacant(vacant) => vacant,
            Entry::Occupied(mut lane) => {
                lane.get_mut().senders.push_back(sender);
                return lane.get_mut().waiting.push_back(operation);
            }
        };
        let id: LaneId = vacant.key().clone();
        let lane: &mut Lane =
            vacant.insert(Lane { senders: [sender].into(), waiting: VecDeque::new() });
        // A first read leaves at once, unless other keys would have to wait for two requests instead of one.
        if !database.is_ordered() && operation.right() == Right::Read && self.window.has_room() {
            self.running.push(request(&self.window, database, id, vec![operation]));
        } else {
            lane.waiting = [operation].into();
            self.due.push_back((database, id));
        }
    }
}

fn request(
    window: &Window,
    database: Arc<Database>,
    id: LaneId,
    operations: Vec<Operation>,
) -> BoxFuture<'static, Finished> {
    let bytes = |operation: &Operation| {
        if operation.right() == Right::Read {
            READ_BYTES
        } else {
            database.window_bytes(operation.size())
        }
    };
    let mut slot = window.enter(operations.iter().map(bytes).sum());
    Box::pin(async move {
        let replies = database.execute(&mut slot, &id.1, &operations).await;
        (database, id, replies)
    })
}
