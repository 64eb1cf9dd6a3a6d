//! The retry loop: runs a job until it succeeds, fails permanently or times out.
//!
//! [`Dispatch`] chooses each node and decides on retries. This module dials, waits and builds the
//! errors. A failed dial sends nothing, so it is not an attempt.
//!
//! Rare branches are boxed, because every request allocates and copies a future as large as its
//! largest branch.
//!
//! # Cancellation
//! Dropping the future abandons the request. A node that has received it still executes it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use atoll_protocol::dispatch::{AttemptError, Dispatch, Reach, shows_old_view};
use atoll_protocol::ids::Epoch;

use super::attempt::{Attempt, attempt};
use super::view::View;
use super::{Aim, Answer, Dispatcher, Job, Limits};
use crate::cluster::Snapshot;
use crate::error::{Error, Operation, Outcome};
use crate::link::{Link, Peer};
use crate::runtime;

/// The state of a running job.
struct Run<'a> {
    dispatcher: &'a Dispatcher,
    job: &'a Job,
    dispatch: Dispatch,
    /// Dials that failed in this pass.
    dials: Vec<Error>,
    last: Option<Error>,
}

impl Dispatcher {
    /// Runs `job` to its answer.
    pub(crate) async fn run(&self, job: &Job) -> Result<Answer, Error> {
        self.budget.earn();
        self.counts.requests.fetch_add(1, Ordering::Relaxed);
        let Limits { allowed, attempt_timeout, attempts_max, .. } = job.limits;
        let dispatch = Dispatch::new(job.access(), allowed, attempt_timeout, attempts_max);
        let mut run = Run { dispatcher: self, job, dispatch, dials: Vec::new(), last: None };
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

impl<'a> Run<'a> {
    /// Asks one more node; `None` to go on.
    async fn step(&mut self) -> Option<Result<Answer, Error>> {
        let (job, mut now) = (self.job, runtime::now());
        if now >= job.limits.deadline {
            return Some(Err(self.late(Outcome::NotApplied)));
        }
        let snapshot = self.dispatcher.snapshot();
        let view = self.view(&snapshot, now);
        let Some(node) = self.dispatch.choose(&view, self.dispatcher.prng.bits()) else {
            return Box::pin(self.next_pass()).await;
        };
        let peer = snapshot.peer(node)?;

        let link = match peer.usable_link(now) {
            Some(link) => link,
            None => Box::pin(self.dial(peer)).await.inspect(|_| now = runtime::now())?,
        };
        link.add_to_burst(now);
        let Some(_slot) = link.slot(job.payload.len(), &mut now, job.limits.deadline).await else {
            return Some(Err(self.late(Outcome::NotApplied)));
        };
        let left = |now| job.limits.deadline.saturating_duration_since(now);
        let health = *link.health();
        if let Some(timeout) = self.dispatch.probe_timeout(&view, &health, link.age(now), left(now))
        {
            if !Box::pin(link.probe(timeout)).await {
                self.dispatch.on_probe_failed();
                return None;
            }
            now = runtime::now();
        }
        let until = now + self.dispatch.begin_attempt(&self.dispatcher.budget, left(now));
        if self.dispatch.attempts() > 1 {
            self.dispatcher.counts.retries.fetch_add(1, Ordering::Relaxed);
        }
        let result = attempt(&link, job, snapshot.epoch(), now, until).await;
        self.conclude(result, &snapshot, &link)
    }

    /// Ends the job with `result`, or returns `None` to retry it.
    fn conclude(
        &mut self,
        result: Attempt,
        snapshot: &Snapshot,
        link: &Link,
    ) -> Option<Result<Answer, Error>> {
        let operation = self.job.operation;
        let node = || link.node().clone();
        let (is_retried, error) = match result {
            Attempt::Answered(answer, epoch) => {
                self.compare(snapshot, epoch);
                return Some(Ok(answer));
            }
            Attempt::Hopeless(error) => return Some(Err(error)),
            Attempt::TimedOut(silence) => {
                let mut outcome = Outcome::Unknown;
                if operation == Operation::Read {
                    outcome = Outcome::NotApplied;
                    self.last = Some(Error::Lost {
                        node: node(),
                        operation,
                        reason: "it took too long".to_owned(),
                    });
                }
                let is_retried = self.should_retry(snapshot, AttemptError::TimedOut(silence));
                return (!is_retried).then(|| Err(self.late(outcome)));
            }
            Attempt::NotSent(reason) => (
                self.should_retry(snapshot, AttemptError::NotSent),
                Error::Backlog { node: node(), reason },
            ),
            Attempt::Lost(reason) => {
                let reason = format!("the connection broke, {reason}");
                (
                    self.should_retry(snapshot, AttemptError::Lost),
                    Error::Lost { node: node(), operation, reason },
                )
            }
            Attempt::Failed { failure, epoch, is_impaired } => {
                self.compare(snapshot, epoch);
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
            return Some(Err(error));
        }
        tracing::debug!(%error, attempts = self.dispatch.attempts(), "asking another node");
        self.last = Some(error);
        None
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
        let Some(wanted) = self.dispatch.next_pass(self.last.as_ref().and_then(Error::retry_after))
        else {
            let last = self.last.take();
            return Some(Err(last.unwrap_or_else(|| self.unreachable())));
        };
        if wanted >= self.job.limits.left() {
            let last = self.last.take();
            return Some(Err(last.unwrap_or_else(|| self.late(Outcome::NotApplied))));
        }
        tokio::time::sleep(wanted).await;

        self.dials.clear();
        None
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
        if outcome == Outcome::NotApplied && matches!(self.last, Some(Error::Failed { .. })) {
            return self.last.take().unwrap_or(Error::Closed);
        }
        if self.dispatch.attempts() == 0 && !self.dials.is_empty() {
            return self.unreachable();
        }
        let last = self.last.take().map(Box::new);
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
