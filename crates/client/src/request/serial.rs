//! Writes to serial keyspaces, patches, and additions without a request ID.
//!
//! Invariant: a change with an unknown outcome is never retried. An addition could count twice, and
//! a precondition could fail because of the first attempt.

use atoll_protocol::serial::{Action, Change, Outcome};
use atoll_protocol::time::ExpiryBound;
use atoll_protocol::wire::{Reply, Request, SerialRequest};
use bytes::Bytes;

use super::{Limits, Target};
use crate::dispatch::Answer;
use crate::error::{Error, Operation};
use crate::versions::Written;

impl Target {
    /// Applies `change`. Returns the write and the sum of an addition (0 for other changes).
    pub(super) fn change(
        &self,
        change: Change,
        value: Bytes,
        limits: Limits,
    ) -> impl Future<Output = Result<(Written, i64), Error>> {
        self.change_with(change, value, ExpiryBound::Exact, limits)
    }

    /// Like [`Self::change`], and says what the expiry time of a put means.
    pub(super) async fn change_with(
        &self,
        change: Change,
        value: Bytes,
        expiry_bound: ExpiryBound,
        limits: Limits,
    ) -> Result<(Written, i64), Error> {
        let (outcome, written, answer) =
            self.send_change(change, value, expiry_bound, limits).await?;
        match outcome {
            Outcome::Applied(_) if !matches!(change.action, Action::Add(_)) => Ok((written, 0)),
            Outcome::Sum(_, sum) => Ok((written, sum)),
            _ => Err(answer.error_of(outcome)),
        }
    }

    /// Sends `change`, and notes its context in the session even if it was not applied.
    pub(super) async fn send_change(
        &self,
        change: Change,
        value: Bytes,
        expiry_bound: ExpiryBound,
        limits: Limits,
    ) -> Result<(Outcome, Written, Answer), Error> {
        let (keyspace, key, level) = (self.name()?, self.key.clone(), self.level);
        let session = self.session_of_edit(&keyspace)?;
        let request =
            Request::Serial(SerialRequest { keyspace, key, level, change, trace: self.trace });
        let mut job = self.job(request, value, (Operation::Write, level), limits)?;
        job.extensions.session = session;
        job.extensions.expiry_bound = expiry_bound;
        let answer = self.keyspace.dispatcher.run(&job).await?;
        let Reply::Serial(reply) = &answer.reply else { return Err(answer.unexpected()) };
        let written = Written::new(reply.acknowledged.clone());
        self.note(written.context(), &answer, &limits).await?;
        Ok((reply.outcome, written, answer))
    }
}

impl Answer {
    /// The error of a change that was not applied.
    pub(super) fn error_of(&self, outcome: Outcome) -> Error {
        match outcome {
            Outcome::ConditionFailed(current) => Error::ConditionFailed { current },
            Outcome::OutOfBounds(current) => Error::OutOfBounds { current },
            Outcome::NotAnInteger => Error::NotAnInteger,
            Outcome::PatchFailed(rejection) => Error::PatchFailed(rejection),
            Outcome::Applied(_) | Outcome::Sum(..) => self.unexpected(),
        }
    }
}
