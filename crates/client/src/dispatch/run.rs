//! The retry loop: runs a job until it succeeds, fails permanently or times out.
//!
//! [`Dispatch`] chooses each node and decides on retries. This module dials, waits and builds the
//! errors. A failed dial sends nothing, so it is not an attempt. A node of another cluster counts as a failed dial.
//!
//! The usual path is a single future, because each nested one copies its arguments and its result.
//! Rare branches are boxed, because a future is as large as its largest branch.
//!
//! # Cancellation
//! Dropping the future abandons the request. A node that has received it still executes it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use atoll_protocol::dispatch::{Access, AttemptError, Dispatch, NodeHealth, Reach, shows_old_view};
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::wire::{ClusterMismatch, Request};
use tokio::sync::watch;
use tokio::time::timeout_at;

use super::attempt::{self, Unanswered};
use super::discovery::NO_ANSWER;
use super::view::View;
use super::{Aim, Answer, Dispatcher, Job, Limits};
use crate::cluster::Snapshot;
use crate::error::{Error, Operation, Outcome};
use crate::link::{Link, Peer, RequestSlot};
use crate::runtime;

/// The longest wait for a move to a rebuilt cluster, which takes the refresher's pause and five round trips of up to 300 ms.
const MOVE_WAIT: Duration = Duration::from_secs(2);

/// The state of a running job.
struct Run<'a> {
    dispatcher: &'a Dispatcher,
    job: &'a Job,
    dispatch: Dispatch,
    /// Dials that failed in this pass.
    dials: Vec<Error>,
    last: Option<Box<Error>>,
    /// Set once a node of another cluster has answered.
    moved: Option<watch::Receiver<()>>,
}

impl Dispatcher {
    /// Runs `job` to its answer.
    pub(crate) async fn run(&self, job: &Job) -> Result<Answer, Error> {
        let mut run = Run::new(self, job);
        loop {
            if self.is_closed() {
                return Err(Error::Closed);
            }
            let mut now: Instant = runtime::now();
            if now >= job.limits.deadline {
                return Err(run.late(Outcome::NotApplied));
            }
            let snapshot: Arc<Snapshot> = self.snapshot();
            let Some(node) = run.choose(&snapshot, now) else {
                Box::pin(run.next_pass()).await?;
                continue;
            };
            let Some(peer) = snapshot.peer(node) else { continue };
            let mut link: Option<Arc<Link>> = peer.usable_link(now);
            if !link.as_ref().is_some_and(|link| link.is_verified(snapshot.claim())) {
                link = Box::pin(run.connect(&snapshot, peer)).await;
                now = runtime::now();
            }
            let Some(link) = &link else { continue };
            link.add_to_burst(now);
            let mut slot: Option<RequestSlot<'_>> = link.try_slot(job.payload.len());
            if slot.is_none() {
                slot = Box::pin(link.slot(job.payload.len(), job.limits.deadline)).await;
                now = runtime::now();
            }
            if slot.is_none() {
                return Err(run.late(Outcome::NotApplied));
            }
            if let Some(timeout) = run.probe_timeout(&snapshot, link, now) {
                if !Box::pin(link.probe(timeout)).await {
                    run.dispatch.on_probe_failed();
                    continue;
                }
                now = runtime::now();
            }
            let timeout: Duration = run.begin_attempt(now);
            let until: Instant = now + timeout;
            let unanswered: Unanswered = match attempt::send(link, job, snapshot.epoch(), timeout) {
                Ok(ref mut sent) => match timeout_at(until.into(), sent.ticket.reply()).await {
                    Ok(Some(frame)) => {
                        run.compare(&snapshot, frame.epoch);
                        match attempt::read(link, job, frame) {
                            Ok(answer) => return Ok(answer),
                            Err(unanswered) => *unanswered,
                        }
                    }
                    Ok(None) => Unanswered::Lost(link.end_reason()),
                    Err(_) => Unanswered::TimedOut(link.on_timeout()),
                },
                Err(unanswered) => *unanswered,
            };
            run.prepare_retry(unanswered, &snapshot, link)?;
        }
    }
}

impl<'a> Run<'a> {
    fn new(dispatcher: &'a Dispatcher, job: &'a Job) -> Self {
        dispatcher.budget.earn();
        dispatcher.counts.requests.fetch_add(1, Ordering::Relaxed);
        Self {
            dispatcher,
            job,
            dispatch: dispatch_of(job),
            dials: Vec::new(),
            last: None,
            moved: None,
        }
    }

    fn choose(&mut self, snapshot: &Snapshot, now: Instant) -> Option<NodeIndex> {
        self.dispatch.choose(&self.view(snapshot, now), self.dispatcher.prng.bits())
    }

    /// The timeout of the probe that must precede a write, if any.
    fn probe_timeout(&self, snapshot: &Snapshot, link: &Link, now: Instant) -> Option<Duration> {
        if self.job.access() == Access::Read {
            return None;
        }
        // A copy, because the view takes the same lock.
        let health: NodeHealth = *link.health();
        self.dispatch.probe_timeout(
            &self.view(snapshot, now),
            &health,
            link.age(now),
            self.left(now),
        )
    }

    /// Counts an attempt and returns its timeout.
    fn begin_attempt(&mut self, now: Instant) -> Duration {
        if self.dispatch.attempts() > 0 {
            self.dispatcher.counts.retries.fetch_add(1, Ordering::Relaxed);
        }
        self.dispatch.begin_attempt(&self.dispatcher.budget, self.left(now))
    }

    fn left(&self, now: Instant) -> Duration {
        self.job.limits.deadline.saturating_duration_since(now)
    }

    /// Records a failed attempt. Returns the job's error if it is not retried.
    #[cold]
    fn prepare_retry(
        &mut self,
        unanswered: Unanswered,
        snapshot: &Snapshot,
        link: &Link,
    ) -> Result<(), Error> {
        let operation = self.job.operation;
        let node = || link.node().clone();
        let (is_retried, error) = match unanswered {
            Unanswered::Hopeless(error) => return Err(error),
            Unanswered::TimedOut(silence) => {
                let mut outcome = Outcome::Unknown;
                if operation == Operation::Read {
                    outcome = Outcome::NotApplied;
                    self.last = Some(Box::new(Error::Lost {
                        node: node(),
                        operation,
                        reason: "it took too long".to_owned(),
                    }));
                }
                let is_retried = self.should_retry(snapshot, AttemptError::TimedOut(silence));
                return if is_retried { Ok(()) } else { Err(self.late(outcome)) };
            }
            Unanswered::NotSent(reason) => (
                self.should_retry(snapshot, AttemptError::NotSent),
                Error::Backlog { node: node(), reason },
            ),
            Unanswered::Lost(reason) => {
                let reason = format!("the connection broke, {reason}");
                (
                    self.should_retry(snapshot, AttemptError::Lost),
                    Error::Lost { node: node(), operation, reason },
                )
            }
            Unanswered::Failed { failure, is_impaired } => {
                if shows_old_view(&failure) {
                    self.dispatcher.stale.notify_one();
                }
                let error = if is_impaired {
                    AttemptError::Impaired(&failure)
                } else {
                    AttemptError::Failed(&failure)
                };
                (
                    self.should_retry(snapshot, error),
                    Error::Failed { node: node(), operation, failure },
                )
            }
        };
        if !is_retried {
            return Err(error);
        }
        tracing::debug!(%error, attempts = self.dispatch.attempts(), "asking another node");
        self.last = Some(Box::new(error));
        Ok(())
    }

    fn should_retry(&mut self, snapshot: &Snapshot, error: AttemptError<'_>) -> bool {
        let view = self.view(snapshot, runtime::now());
        self.dispatch.should_retry(&view, &self.dispatcher.budget, error, self.job.limits.left())
    }

    fn view<'s>(&self, snapshot: &'s Snapshot, now: Instant) -> View<'s>
    where
        'a: 's,
    {
        View { snapshot, dialer: &self.dispatcher.dialer, job: self.job, now }
    }

    /// A verified link to a chosen node; `None` when there is none in time, which is noted.
    async fn connect(&mut self, snapshot: &Snapshot, peer: &Arc<Peer>) -> Option<Arc<Link>> {
        let connected = self.dial_and_verify(snapshot, peer).await;
        connected.map_err(|error| self.dials.push(error)).ok()
    }

    async fn dial_and_verify(
        &mut self,
        snapshot: &Snapshot,
        peer: &Arc<Peer>,
    ) -> Result<Arc<Link>, Error> {
        let name = peer.target().node.as_str();
        let dialed = timeout_at(self.dial_deadline(), peer.link(&self.dispatcher.dialer)).await;
        let link = dialed
            .map_err(|_| Error::unreachable(name, &"still connecting when time ran out"))??;
        let Ok(verdict) = timeout_at(self.dial_deadline(), link.verify(snapshot.claim())).await
        else {
            link.on_timeout();
            return Err(Error::unreachable(name, &NO_ANSWER));
        };
        let Err(mismatch) = verdict? else { return Ok(link) };
        // A refresh must neither trigger nor wait for another one.
        if mismatch == ClusterMismatch::OtherCluster && self.job.request != Request::Cluster {
            self.moved.get_or_insert_with(|| self.dispatcher.moved.subscribe());
            self.dispatcher.stale.notify_one();
        }
        let error = Error::unreachable(name, &mismatch);
        peer.reject(&link, error.clone());
        Err(error)
    }

    /// The deadline of one step of connecting.
    fn dial_deadline(&self) -> tokio::time::Instant {
        let Limits { deadline, dial_timeout, .. } = self.job.limits;
        match &self.job.aim {
            Aim::Node(_) => deadline.into(),
            Aim::Key { .. } | Aim::Anyone => deadline.min(runtime::now() + dial_timeout).into(),
        }
    }

    /// Every node was asked: ends, or pauses and begins anew.
    async fn next_pass(&mut self) -> Result<(), Error> {
        // If the cluster was rebuilt, the refresher is about to find out.
        if let Some(mut moved) = self.moved.take()
            && self.dispatch.attempts() == 0
            && tokio::time::timeout(MOVE_WAIT.min(self.job.limits.left() / 2), moved.changed())
                .await
                .is_ok()
        {
            self.dispatch = dispatch_of(self.job);
            self.dials.clear();
            return Ok(());
        }
        let Some(wanted) =
            self.dispatch.next_pass(self.last.as_deref().and_then(Error::retry_after))
        else {
            let last = self.last.take();
            return Err(last.map_or_else(|| self.unreachable(), |last| *last));
        };
        if wanted >= self.job.limits.left() {
            let last = self.last.take();
            return Err(last.map_or_else(|| self.late(Outcome::NotApplied), |last| *last));
        }
        tokio::time::sleep(wanted).await;

        self.dials.clear();
        Ok(())
    }

    /// Asks for a refresh when a node is ahead of `snapshot`.
    fn compare(&self, snapshot: &Snapshot, epoch: Epoch) {
        if epoch > snapshot.epoch() {
            self.dispatcher.stale.notify_one();
        }
    }

    /// The error for an expired deadline. A node's error or a dial failure is preferred as more
    /// specific.
    fn late(&mut self, outcome: Outcome) -> Error {
        if outcome == Outcome::NotApplied
            && let Some(last) = self.last.take_if(|last| matches!(**last, Error::Failed { .. }))
        {
            return *last;
        }
        if self.dispatch.attempts() == 0 && !self.dials.is_empty() {
            return self.unreachable();
        }
        let last = self.last.take();
        let allowed = self.job.limits.allowed;
        let attempts = self.dispatch.attempts();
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

fn dispatch_of(job: &Job) -> Dispatch {
    let Limits { allowed, attempt_timeout, attempts_max, .. } = job.limits;
    Dispatch::new(job.access(), allowed, attempt_timeout, attempts_max)
}
