//! The retry loop: runs a job until it succeeds, fails permanently or times out.
//!
//! 1. Choose the best untried node, reserve capacity on its link and send the request.
//! 2. If the dial fails, try the next node. Nothing was sent, so this is not an attempt.
//! 3. [`retry::decide`] handles other failures. A retry uses an attempt, and a budget token unless
//!    the node is dead.
//! 4. After trying every node, back off (for as long as an overloaded node requests) and start
//!    over.
//!
//! Invariants
//! - A write that may have been applied ends the run.
//! - Every pass over the nodes makes an attempt or ends the run, so the run is bounded even without
//!   its deadline.
//!
//! Rare branches are boxed, because every request allocates and copies a future as large as its
//! largest branch.
//!
//! # Cancellation
//! Dropping the future abandons the request. A node that has received it still executes it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use atoll_protocol::ids::{DcIndex, Epoch, Name, NodeIndex};
use atoll_protocol::wire::{Failure, Request};
use smallvec::SmallVec;

use super::attempt::{Attempt, attempt};
use super::{Aim, Answer, Dispatcher, Job};
use crate::cluster::Snapshot;
use crate::error::{Error, Operation, Outcome};
use crate::link::{Condition, Link, Peer, Silence};
use crate::retry::{self, Asked, AttemptError, KeyspaceHere, Verdict};
use crate::routing::{self, Candidate, Reach};
use crate::runtime;

/// Pause before all nodes are asked again; doubles each time.
const PAUSE_FIRST: Duration = Duration::from_millis(10);

/// The retry state of a job.
struct Run<'a> {
    dispatcher: &'a Dispatcher,
    job: &'a Job,
    /// Nodes asked in this pass.
    asked: SmallVec<[Name; 1]>,
    /// Datacenters that cannot serve it.
    avoided: Vec<DcIndex>,
    /// Dials that failed in this pass.
    dials: Vec<Error>,
    attempts: u32,
    /// Attempts when this pass began.
    attempts_before: u32,
    passes: u32,
    last: Option<Error>,
}

impl Dispatcher {
    /// Runs `job` to its answer.
    pub(crate) async fn run(&self, job: &Job) -> Result<Answer, Error> {
        self.budget.earn();
        self.counts.requests.fetch_add(1, Ordering::Relaxed);
        let mut run = Run {
            dispatcher: self,
            job,
            asked: SmallVec::new(),
            avoided: Vec::new(),
            dials: Vec::new(),
            attempts: 0,
            attempts_before: 0,
            passes: 0,
            last: None,
        };
        loop {
            if self.is_closed() {
                return Err(Error::Closed);
            }
            if let Some(end) = run.step().await {
                return end;
            }
        }
    }
}

impl Run<'_> {
    /// Asks one more node; `None` to go on.
    async fn step(&mut self) -> Option<Result<Answer, Error>> {
        let (job, mut now) = (self.job, runtime::now());
        if now >= job.limits.deadline {
            return Some(Err(self.late(Outcome::NotApplied)));
        }
        let snapshot = self.dispatcher.snapshot();
        let Some(node) = self.choose(&snapshot, now) else {
            return Box::pin(self.next_pass()).await;
        };
        let peer = snapshot.peer(node)?;
        self.asked.push(peer.target().node.clone());
        let link = match peer.usable_link(now) {
            Some(link) => link,
            None => Box::pin(self.dial(peer)).await.inspect(|_| now = runtime::now())?,
        };
        link.add_to_burst(now);
        let Some(_slot) = link.slot(job.payload.len(), &mut now, job.limits.deadline).await else {
            return Some(Err(self.late(Outcome::NotApplied)));
        };
        self.attempts += 1;
        if self.attempts > 1 {
            self.dispatcher.counts.retries.fetch_add(1, Ordering::Relaxed);
        }
        let until = self.attempt_until(now);
        let (verdict, error) = match attempt(&link, job, snapshot.epoch(), now, until).await {
            Attempt::Answered(answer, epoch) => {
                self.compare(&snapshot, epoch);
                return Some(Ok(answer));
            }
            Attempt::Hopeless(error) => return Some(Err(error)),
            Attempt::TimedOut(silence) => return self.time_out(&link, silence),
            Attempt::NotSent(reason) => {
                let error = Error::Backlog { node: link.node().clone(), reason };
                (self.decide(&snapshot, AttemptError::NotSent), error)
            }
            Attempt::Lost(reason) => {
                let (node, operation) = (link.node().clone(), job.operation);
                let reason = format!("the connection broke, {reason}");
                let error = Error::Lost { node, operation, reason };
                (self.decide(&snapshot, AttemptError::NoAnswer), error)
            }
            Attempt::Failed(failure, epoch) => {
                self.compare(&snapshot, epoch);
                let verdict = self.judge(&snapshot, &failure);
                let (node, operation) = (link.node().clone(), job.operation);
                (verdict, Error::Failed { node, operation, failure })
            }
        };
        self.follow(verdict, &snapshot, node, error)
    }

    /// Ends with `error`, or notes it and goes on as `verdict` says.
    fn follow(
        &mut self,
        verdict: Verdict,
        snapshot: &Snapshot,
        node: NodeIndex,
        error: Error,
    ) -> Option<Result<Answer, Error>> {
        if verdict == Verdict::Stop || !self.may_retry() {
            return Some(Err(error));
        }
        if verdict == Verdict::OtherDc {
            self.avoided.extend(snapshot.dc_of(node));
            if self.choose(snapshot, runtime::now()).is_none() {
                return Some(Err(error));
            }
        }
        // A node that stops refuses all requests at once, and is gone in a moment. Like a node that cannot be reached, it
        // costs nothing.
        let is_free = matches!(error.failure(), Some(Failure::NotServing { .. }));
        let asked = if matches!(error, Error::Lost { .. }) { Asked::Gone } else { Asked::Alive };
        if !is_free && !self.dispatcher.budget.allows(asked) {
            return Some(Err(error));
        }
        tracing::debug!(%error, attempts = self.attempts, "asking another node");
        self.last = Some(error);
        None
    }

    /// The best node that was not asked yet.
    fn choose(&self, snapshot: &Snapshot, now: Instant) -> Option<NodeIndex> {
        let only = match &self.job.aim {
            Aim::Node(name) => Some(name),
            Aim::Key { .. } | Aim::Anyone => self.dispatcher.dialer.fixed_node(),
        };
        if let Some(name) = only {
            let (node, _) = snapshot.peer_by_name(name)?;
            return (!self.was_asked(snapshot, node)).then_some(node);
        }
        let random = self.dispatcher.prng.bits();
        let key = self.job.aim.key();
        if let Some(key) = key {
            let mut near = routing::own_replicas(snapshot, key, now);
            self.warm(snapshot, &near);
            near.retain(|candidate| !self.is_excluded(snapshot, candidate.node));
            if routing::has_healthy(&near) {
                // The keys of a batch share their first replica.
                if matches!(self.job.request, Request::Contexts(_) | Request::Puts(_))
                    || self.job.operation == Operation::Write && snapshot.is_serial(key.keyspace)
                {
                    return routing::first(&near);
                }
                return routing::choose(&near, random);
            }
        }
        let mut all = routing::everyone(snapshot, key, self.job.aim.reach(), now);
        all.retain(|candidate| !self.is_excluded(snapshot, candidate.node));
        routing::choose(&all, random)
    }

    /// Begins to connect to replicas that no request has used yet, or that were lost, so that load can spread to them.
    fn warm(&self, snapshot: &Snapshot, replicas: &[Candidate]) {
        let is_unused = |of: &&Candidate| matches!(of.condition, Condition::Idle | Condition::Away);
        for candidate in replicas.iter().filter(is_unused) {
            if let Some(peer) = snapshot.peer(candidate.node) {
                peer.warm(&self.dispatcher.dialer);
            }
        }
    }

    /// A new link to a chosen node; `None` when there is none in time, which is noted.
    async fn dial(&mut self, peer: &Arc<Peer>) -> Option<Arc<Link>> {
        let name = &peer.target().node;
        let limits = &self.job.limits;
        let until = match &self.job.aim {
            Aim::Node(_) => limits.deadline,
            Aim::Key { .. } | Aim::Anyone => {
                limits.deadline.min(runtime::now() + limits.dial_timeout)
            }
        };
        let dialed =
            tokio::time::timeout_at(until.into(), peer.link(&self.dispatcher.dialer)).await;
        let error = match dialed {
            Ok(Ok(link)) => return Some(link),
            Ok(Err(error)) => error,
            Err(_) => Error::unreachable(name.as_str(), &"still connecting when time ran out"),
        };
        self.dials.push(error);
        None
    }

    /// Every node was asked: ends, or pauses and begins anew.
    async fn next_pass(&mut self) -> Option<Result<Answer, Error>> {
        if self.attempts == self.attempts_before {
            let last = self.last.take();
            return Some(Err(last.unwrap_or_else(|| self.unreachable())));
        }
        let pause = PAUSE_FIRST * 2u32.pow(self.passes.min(16));
        let wanted = self.last.as_ref().and_then(Error::retry_after).unwrap_or(pause);
        if wanted >= self.job.limits.left() {
            let last = self.last.take();
            return Some(Err(last.unwrap_or_else(|| self.late(Outcome::NotApplied))));
        }
        tokio::time::sleep(wanted).await;
        self.passes += 1;
        self.attempts_before = self.attempts;
        self.asked.clear();
        self.dials.clear();
        None
    }

    /// No answer in time: whether a write was applied is unknown; a read may ask another node if there is time.
    fn time_out(&mut self, link: &Link, silence: Silence) -> Option<Result<Answer, Error>> {
        if self.job.operation == Operation::Write {
            return Some(Err(self.late(Outcome::Unknown)));
        }
        let reason = "it took too long".to_owned();
        let (node, operation) = (link.node().clone(), self.job.operation);
        let error = Error::Lost { node, operation, reason };
        let is_late = self.job.limits.left().is_zero();
        self.last = Some(error);
        let asked = if silence == Silence::Lasts { Asked::Gone } else { Asked::Alive };
        if is_late || !self.may_retry() || !self.dispatcher.budget.allows(asked) {
            return Some(Err(self.late(Outcome::NotApplied)));
        }
        None
    }

    /// When the attempt that begins now ends. The last one gets all the time there is.
    fn attempt_until(&self, now: Instant) -> Instant {
        let limits = &self.job.limits;
        let is_last = !self.may_retry() || !self.dispatcher.budget.can_spend();
        match self.job.operation {
            Operation::Read if !is_last => limits.deadline.min(now + limits.attempt_timeout),
            Operation::Read | Operation::Write => limits.deadline,
        }
    }

    fn may_retry(&self) -> bool {
        self.attempts < self.job.limits.attempts_max
    }

    fn judge(&self, snapshot: &Snapshot, failure: &Failure) -> Verdict {
        if retry::shows_old_view(failure) {
            self.dispatcher.stale.notify_one();
        }
        self.decide(snapshot, AttemptError::Failed(failure))
    }

    fn decide(&self, snapshot: &Snapshot, trouble: AttemptError<'_>) -> Verdict {
        let known = self.job.aim.key().and_then(|key| snapshot.conflict(key.keyspace));
        let keyspace = known.map_or(KeyspaceHere::Unknown, |_| KeyspaceHere::Known);
        retry::decide(trouble, self.job.operation, keyspace)
    }

    /// Asks for a refresh when a node is ahead of `snapshot`.
    fn compare(&self, snapshot: &Snapshot, epoch: Epoch) {
        if epoch > snapshot.epoch() {
            self.dispatcher.stale.notify_one();
        }
    }

    fn is_excluded(&self, snapshot: &Snapshot, node: NodeIndex) -> bool {
        let avoided = snapshot.dc_of(node).is_some_and(|dc| self.avoided.contains(&dc));
        avoided || self.was_asked(snapshot, node)
    }

    fn was_asked(&self, snapshot: &Snapshot, node: NodeIndex) -> bool {
        snapshot.topology().node(node).is_some_and(|node| self.asked.contains(&node.name))
    }

    /// The error for an expired deadline. A node's error or a dial failure is preferred as more
    /// specific.
    fn late(&mut self, outcome: Outcome) -> Error {
        if outcome == Outcome::NotApplied && matches!(self.last, Some(Error::Failed { .. })) {
            return self.last.take().unwrap_or(Error::Closed);
        }
        if self.attempts == 0 && !self.dials.is_empty() {
            return self.unreachable();
        }
        let last = self.last.take().map(Box::new);
        let (allowed, attempts) = (self.job.limits.allowed, self.attempts);
        Error::Deadline { allowed, attempts, outcome, last }
    }

    /// The error for a pass in which no node could be reached; says why no other was asked.
    fn unreachable(&mut self) -> Error {
        if self.job.aim.key().is_some() {
            // Perhaps all nodes have moved; the refresher asks the seeds.
            self.dispatcher.stale.notify_one();
        }
        let hint = (self.job.aim.reach() == Reach::OwnDc).then(|| {
            let dc = &self.dispatcher.own_dc;
            format!(" in dc \"{dc}\", and a LOCAL level stays there (DcFailover::Never)")
        });
        Error::from_dials(std::mem::take(&mut self.dials), hint)
    }
}
