//! When the commands of one connection may start, and by when they are answered. A *pipeline* is all that arrives until the gateway
//! has answered everything.
//!
//! Client libraries send a pipeline again by themselves, after a timeout or after `TRYAGAIN`. These rules keep that from applying a
//! write twice.
//!
//! Invariants
//! - After a failure, no further command of an ordered pipeline starts (I86).
//! - Only a pipeline's single request invites a retry (I87).
//! - A write is answered within [`WRITE_TIMEOUT`] of its start, even if it is first tried in a transaction.

use std::time::Duration;

use crate::mutants::{Mutant, seeded_bug};
use crate::outcome::Failure;
use crate::time::MonoTime;
use crate::topology::Right;

/// The timeout of a read. redis-py waits for 5 s, and an answer is better than a retry.
pub const READ_TIMEOUT: Duration = Duration::from_secs(4);

/// The timeout of a write. go-redis and Redisson send it again after 3 s.
pub const WRITE_TIMEOUT: Duration = Duration::from_millis(2_500);

/// The least time with which a request starts: three round trips of 250 ms. With less, its outcome would often be unknown.
const START_MIN: Duration = Duration::from_millis(750);

/// The same for the first command of a refused transaction: two round trips. A driver gives up with a quarter of its time left.
const RESUME_MIN: Duration = Duration::from_millis(500);

/// How long commands still start after their replies have become undeliverable. The client may be writing newer values by now.
const ABANDONED_MAX: Duration = Duration::from_secs(1);

/// Why a command does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Halt {
    /// The failed command may still take effect, or be retried, so this one would overtake it.
    #[error("another command of this ordered pipeline failed")]
    Failed,
    /// During an outage, each command would wait for its own timeout.
    #[error("the earlier commands of this pipeline kept failing")]
    Stalled,
    /// The reply would come too late.
    #[error(
        "the client would soon time out and repeat its pipeline; send shorter pipelines, or use a database with `--pipelines concurrent`"
    )]
    Late,
    /// Replies cannot be sent.
    #[error("its client has left")]
    Abandoned,
}

/// The progress of one connection.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Flow {
    /// Whether the client's timeout covers a whole pipeline, instead of each reply.
    times_pipelines: bool,
    abandoned_at: Option<MonoTime>,
    pipeline: Progress,
}

#[derive(Debug, Default)]
struct Progress {
    arrived_at: Option<MonoTime>,
    /// The commands that were not answered at once.
    requests: usize,
    has_write: bool,
    halt: Option<Halt>,
    /// When the halt of a concurrent pipeline ends. A stream of commands may never pause.
    stalled_until: Option<MonoTime>,
    /// The deadline of a refused transaction, whose commands now run apart.
    resume_by: Option<MonoTime>,
}

impl Flow {
    /// Notes the client's library, as `CLIENT SETINFO` names it.
    pub fn note_library(&mut self, name: &[u8]) {
        self.times_pipelines =
            name.starts_with(b"go-redis") && !seeded_bug(Mutant::PipelineTimedPerCommand);
    }

    /// Notes a command that cannot be answered at once.
    pub fn note_request(&mut self, now: MonoTime) {
        self.pipeline.arrived_at.get_or_insert(now);
        self.pipeline.requests += 1;
    }

    /// Notes that replies cannot be sent any more.
    pub fn note_abandoned(&mut self, now: MonoTime) {
        self.abandoned_at.get_or_insert(now);
    }

    /// Notes that all commands are answered.
    pub fn end_pipeline(&mut self) {
        self.pipeline = Progress::default();
    }

    /// Refuses the rest of the pipeline.
    pub fn halt(&mut self, cause: Halt) {
        self.pipeline.halt.get_or_insert(cause);
    }

    /// Refuses the commands of the pipeline for one timeout.
    pub fn stall(&mut self, now: MonoTime) {
        self.pipeline.stalled_until = Some(now.after(READ_TIMEOUT));
    }

    /// Whether the rest of the pipeline is refused.
    pub fn is_halted(&self) -> bool {
        self.pipeline.halt.is_some()
    }

    /// Whether commands have been refused, so that the pipeline must not end while a part of it is unread.
    pub fn has_refused(&self) -> bool {
        self.is_halted() || self.pipeline.stalled_until.is_some()
    }

    /// Whether the client may repeat the whole pipeline after its last command has failed without an effect.
    ///
    /// With several requests, more of the pipeline may be on its way, and would run before the client reads the refusal.
    pub fn may_repeat(&self) -> bool {
        self.pipeline.requests == 1 || seeded_bug(Mutant::PipelineInvitesRetry)
    }

    /// Starts a request, and returns its deadline. With [`Right::Read`], it must be safe to repeat.
    ///
    /// # Errors
    /// It must not start.
    pub fn start(&mut self, right: Right, now: MonoTime) -> Result<MonoTime, Halt> {
        self.check(now)?;
        let pipeline = &mut self.pipeline;
        pipeline.has_write |= right > Right::Read;
        let own = now.after(if right > Right::Read { WRITE_TIMEOUT } else { READ_TIMEOUT });
        let own = pipeline.resume_by.map_or(own, |earlier| earlier.min(own));
        let arrived_at = pipeline.arrived_at.filter(|_| self.times_pipelines);
        match arrived_at.map(|at| at.after(WRITE_TIMEOUT)) {
            // This bounds a read too, because a write may follow it.
            Some(end) if end.since(now) >= START_MIN => Ok(own.min(end)),
            Some(_) if pipeline.has_write => Err(*pipeline.halt.insert(Halt::Late)),
            _ => Ok(own),
        }
    }

    /// Notes the end of a request.
    pub fn finish(&mut self) {
        self.pipeline.resume_by = None;
    }

    /// Whether the commands of a transaction that has ended with `failure` may run apart. They then inherit its `deadline`.
    pub fn resume(&mut self, failure: &Failure, deadline: MonoTime, now: MonoTime) -> bool {
        let is_unapplied = !failure.may_have_applied() || seeded_bug(Mutant::UnknownRunRepeated);
        let resumes = is_unapplied && deadline.since(now) >= RESUME_MIN;
        self.pipeline.resume_by =
            (resumes && !seeded_bug(Mutant::RefusedRunRestartsTimeout)).then_some(deadline);
        resumes
    }

    fn check(&self, now: MonoTime) -> Result<(), Halt> {
        let is_abandoned = self.abandoned_at.is_some_and(|at| now.since(at) > ABANDONED_MAX);
        if is_abandoned && !seeded_bug(Mutant::AbandonedPipelineRuns) {
            return Err(Halt::Abandoned);
        }
        match self.pipeline.halt {
            Some(halt) if !seeded_bug(Mutant::HaltIgnored) => Err(halt),
            _ if self.pipeline.stalled_until.is_some_and(|until| now < until) => Err(Halt::Stalled),
            _ => Ok(()),
        }
    }
}
