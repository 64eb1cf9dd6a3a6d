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

mod hedge;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use atoll_protocol::admission;
use atoll_protocol::dispatch::{
    Access, AttemptError, Condition, Dispatch, Feedback, NodeHealth, Reach, shows_old_view,
};
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::wire::{ClusterMismatch, Request};
use tokio::sync::watch;
use tokio::time::timeout_at;

use super::attempt::{self, Unanswered};
use super::discovery::NO_ANSWER;
use super::view::View;
use super::{Aim, Answer, Dispatcher, Job, Limits};
use crate::cluster::Snapshot;
use crate::error::{Error, Operation, Outcome};
use crate::link::{Admitted, Link, Peer, RequestSlot};
use crate::runtime;
use crate::window::feedback_of_error;
use hedge::Overdue;

/// The longest wait for a move to a rebuilt cluster, which takes the refresher's pause and five round trips of up to 300 ms.
const MOVE_WAIT: Duration = Duration::from_secs(2);

/// The longest delay of a refusal: what overloaded nodes usually ask for.
const REFUSAL_PAUSE_MAX: Duration = Duration::from_millis(100);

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

/// An admitted attempt at one node.
struct Attempt<'a> {
    dispatcher: &'a Dispatcher,
    job: &'a Job,
    snapshot: &'a Snapshot,
    link: &'a Link,
    admitted: Admitted<'a>,
}

type Attempted = Result<Answer, Box<Unanswered>>;

impl Dispatcher {
    /// Runs `job` to its answer.
    pub(crate) async fn run(&self, job: &Job) -> Result<Answer, Error> {
        let error: Error = match Run::new(self, job).attempts().await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        if let Some(pause) = refusal_pause(&error, job.limits.left()) {
            Box::pin(tokio::time::sleep(pause)).await;
        }
        Err(error)
    }
}

/// How long a refusal by an overloaded node is withheld from the caller. Callers in a loop would otherwise send their next request
/// at once, and refusals would take the CPU time of the admitted requests.
fn refusal_pause(error: &Error, left: Duration) -> Option<Duration> {
    let wanted: Duration =
        error.retry_after().filter(|_| feedback_of_error(error) == Feedback::Refused)?;
    Some(wanted.min(REFUSAL_PAUSE_MAX).min(left / 4))
}

impl Attempt<'_> {
    /// Ends with a reply, or with `None` if the connection broke.
    fn on_reply(&mut self, frame: Option<Frame>) -> Attempted {
        let frame: Frame = frame.ok_or_else(|| Unanswered::Lost(self.link.end_reason()))?;
        self.admitted.finish(admission::Outcome::Served);
        if frame.epoch > self.snapshot.epoch() {
            self.dispatcher.stale.notify_one();
        }
        attempt::read(self.link, self.job, frame)
    }

    fn on_deadline(&mut self) -> Attempted {
        self.admitted.finish(admission::Outcome::TimedOut);
        self.link.on_timeout();
        Err(Unanswered::TimedOut.into())
    }
}

impl<'a> Run<'a> {
    /// Makes the remaining attempts.
    async fn attempts(&mut self) -> Result<Answer, Error> {
        let (dispatcher, job) = (self.dispatcher, self.job);
        loop {
            let mut now: Instant = runtime::now();
            self.check_open(now)?;
            let snapshot: &Snapshot = &dispatcher.snapshot();
            let Some(node) = self.choose(snapshot, now) else {
                Box::pin(self.next_pass()).await?;
                continue;
            };
            let Some(peer) = snapshot.peer(node) else { continue };
            let mut link: Option<Arc<Link>> = peer.usable_link(now);
            if !link.as_ref().is_some_and(|link| link.is_verified(snapshot.claim())) {
                link = Box::pin(self.connect(snapshot, peer)).await;
                now = runtime::now();
            }
            let Some(link) = link.as_deref() else { continue };
            let Some(mut attempt) = self.admit(snapshot, link, now)? else { continue };
            link.add_to_burst(now);
            let mut slot: Option<RequestSlot<'_>> = link.try_slot(job.payload.len());
            // A renewal does not queue: it uses the margin below the node's limit.
            if slot.is_none() && !job.extensions.is_renewal {
                slot = Box::pin(link.slot(job.payload.len(), job.limits.deadline)).await;
                now = if slot.is_some() { runtime::now() } else { job.limits.deadline };
            }
            if let Some(timeout) = self.probe_timeout(snapshot, link, now) {
                if !Box::pin(link.probe(timeout)).await {
                    self.dispatch.on_probe_failed();
                    continue;
                }
                now = runtime::now();
            }
            let left: Duration = self.left(now);
            if left.is_zero() {
                attempt.admitted.finish(admission::Outcome::TimedOut);
                return Err(self.late(Outcome::NotApplied));
            }
            let wait: Duration = self.begin_attempt(now);
            let shed = attempt.admitted.shed();
            let attempted: Attempted = match attempt::send(link, job, snapshot.epoch(), left, shed)
            {
                Ok(ref mut sent) => {
                    let silence_max = self.dispatch.silence_max(&dispatcher.budget);
                    let first = silence_max.map_or(wait, |limit| wait.min(limit / 2));
                    match timeout_at((now + first).into(), sent.ticket.reply()).await {
                        Ok(frame) => attempt.on_reply(frame),
                        Err(_) => {
                            self.watch(Overdue { attempt, sent, waited: wait }, now + wait).await
                        }
                    }
                }
                Err(unanswered) => Err(unanswered),
            };
            match attempted {
                Ok(answer) => return Ok(answer),
                Err(unanswered) => self.prepare_retry(*unanswered, snapshot, link)?,
            }
        }
    }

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

    /// Fails if the client is closed or the deadline has passed.
    fn check_open(&mut self, now: Instant) -> Result<(), Error> {
        if self.dispatcher.is_closed() {
            return Err(Error::Closed);
        }
        if now >= self.job.limits.deadline {
            return Err(self.late(Outcome::NotApplied));
        }
        Ok(())
    }

    /// Passes the gate of `link`. Its refusal counts like one of the node, and gives `None` if it is retried.
    #[inline]
    fn admit<'s>(
        &mut self,
        snapshot: &'s Snapshot,
        link: &'s Link,
        now: Instant,
    ) -> Result<Option<Attempt<'s>>, Error>
    where
        'a: 's,
    {
        let (dispatcher, job) = (self.dispatcher, self.job);
        match link.admit(&job.request, &job.extensions, job.payload.len(), now, job.limits.allowed)
        {
            Ok(admitted) => Ok(Some(Attempt { dispatcher, job, snapshot, link, admitted })),
            Err(failure) => {
                self.begin_attempt(now);
                let refusal = Unanswered::Failed { failure, is_impaired: false };
                self.prepare_retry(refusal, snapshot, link).map(|()| None)
            }
        }
    }

    fn choose(&mut self, snapshot: &Snapshot, now: Instant) -> Option<NodeIndex> {
        self.dispatch.choose(&self.view(snapshot, now), self.dispatcher.prng.bits())
    }

    /// The timeout of the probe that must precede a write, if any.
    fn probe_timeout(&self, snapshot: &Snapshot, link: &Link, now: Instant) -> Option<Duration> {
        if self.job.access() == Access::Read || now >= self.job.limits.deadline {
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

    /// Counts an attempt and returns the time after which it is overdue.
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
            Unanswered::TimedOut if operation == Operation::Write => {
                return Err(self.late(Outcome::Unknown));
            }
            Unanswered::TimedOut => {
                let reason = "it took too long".to_owned();
                self.last = Some(Box::new(Error::Lost { node: node(), operation, reason }));
                return Err(self.late(Outcome::NotApplied));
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
        let deadline =
            if self.may_go_abroad(snapshot) { runtime::now().into() } else { self.dial_deadline() };
        let dialed = timeout_at(deadline, peer.link(&self.dispatcher.dialer)).await;
        let link = dialed
            .map_err(|_| Error::unreachable(name, &"still connecting when time ran out"))??;
        let Ok(verdict) = timeout_at(self.dial_deadline(), link.verify(snapshot.claim())).await
        else {
            link.on_timeout();
            return Err(Error::unreachable(name, &NO_ANSWER));
        };
        if let Err(error @ Error::OlderRelease { .. }) = &verdict {
            peer.reject(&link, error.clone());
        }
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

    /// Whether a dial has failed, and a connected node of another datacenter can take the request. Waiting for each node of a
    /// datacenter that is down would use up the deadline.
    fn may_go_abroad(&self, snapshot: &Snapshot) -> bool {
        let now = runtime::now();
        let is_up = |peer: &Arc<Peer>| matches!(peer.condition(now), Condition::Up { .. });
        let is_abroad = |node: &NodeIndex| {
            snapshot.topology().node(*node).is_some_and(|node| Some(node.dc) != snapshot.own_dc())
        };
        !self.dials.is_empty()
            && self.dispatch.attempts() == 0
            && self.job.aim.reach() == Reach::AllDcs
            && snapshot.nodes().filter(is_abroad).filter_map(|node| snapshot.peer(node)).any(is_up)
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
    let Limits { allowed, attempt_timeout, silence_max, attempts_max, .. } = job.limits;
    Dispatch::new(job.access(), allowed, attempt_timeout, attempts_max).watched(silence_max)
}

#[cfg(test)]
mod tests {
    use atoll_protocol::limits::Limit;
    use atoll_protocol::wire::Failure;

    use super::*;

    #[test]
    fn only_an_overload_slows_the_caller_and_never_beyond_its_deadline() {
        let pause = |what, left_ms| {
            let failure = Failure::Overloaded { what, retry_after: Duration::from_secs(1) };
            let error =
                Error::Failed { node: "n1".parse().unwrap(), operation: Operation::Write, failure };
            refusal_pause(&error, Duration::from_millis(left_ms)).map(|pause| pause.as_millis())
        };
        assert_eq!(pause(Limit::OperationsInflight, 1_000), Some(100));
        assert_eq!(pause(Limit::OperationsInflight, 40), Some(10));
        assert_eq!(pause(Limit::ClientRate, 1_000), None);
    }
}
