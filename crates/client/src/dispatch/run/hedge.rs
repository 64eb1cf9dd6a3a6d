//! Hedges: the remaining attempts run beside an overdue one, and the first success ends both.
//!
//! Invariant: a hedged write fails as not applied only if all its attempts have.

use std::pin::pin;
use std::time::{Duration, Instant};

use atoll_protocol::dispatch::Silence;
use futures_util::future::{BoxFuture, Either, select};
use tokio::time::timeout_at;

use super::{Attempt, Attempted, Run};
use crate::dispatch::attempt::{Sent, Unanswered};
use crate::error::{Error, ErrorKind, Operation};
use crate::runtime;

/// An attempt without a reply, which is hedged after `waited`.
pub(super) struct Overdue<'s, 'l> {
    pub(super) attempt: Attempt<'s>,
    pub(super) sent: &'s mut Sent<'l>,
    pub(super) waited: Duration,
}

impl Overdue<'_, '_> {
    async fn result(mut self) -> Attempted {
        let deadline: Instant = self.attempt.job.limits.deadline;
        match timeout_at(deadline.into(), self.sent.ticket.reply()).await {
            Ok(frame) => self.attempt.on_reply(frame),
            Err(_) => self.attempt.on_deadline(),
        }
    }
}

impl Run<'_> {
    /// Waits for `overdue`, and hedges it at `due`. A watched one is hedged earlier if its node falls silent.
    pub(super) fn watch<'s, 'l: 's>(
        &'s mut self,
        mut overdue: Overdue<'s, 'l>,
        due: Instant,
    ) -> BoxFuture<'s, Attempted> {
        Box::pin(async move {
            let silence_max = self.dispatch.silence_max(&self.dispatcher.budget);
            while let Some(limit) = silence_max {
                let now = runtime::now();
                let Some(pause) = overdue.attempt.link.watch(now, limit) else {
                    overdue.waited = limit;
                    return self.hedge(overdue).await;
                };
                let until = now.checked_add(pause).map_or(due, |until| until.min(due));
                if let Ok(frame) = timeout_at(until.into(), overdue.sent.ticket.reply()).await {
                    return overdue.attempt.on_reply(frame);
                }
                if until == due {
                    break;
                }
            }
            if due >= self.job.limits.deadline {
                return overdue.attempt.on_deadline();
            }
            self.hedge(overdue).await
        })
    }

    /// Waits for `overdue` until the deadline, with a hedge if one is allowed.
    fn hedge<'s, 'l: 's>(&'s mut self, overdue: Overdue<'s, 'l>) -> BoxFuture<'s, Attempted> {
        let Attempt { dispatcher, snapshot, link, .. } = overdue.attempt;
        let now: Instant = runtime::now();
        let silence: Silence = link.on_overdue(now, overdue.waited);
        let view = self.view(snapshot, now);
        let Some(hedge) = self.dispatch.begin_hedge(&view, &dispatcher.budget, silence) else {
            return Box::pin(overdue.result());
        };
        // The failure of one attempt of a write says nothing about the other.
        let is_read = self.job.operation == Operation::Read;
        Box::pin(async move {
            let first = pin!(async {
                overdue.result().await.inspect(|_| hedge.on_needless(&dispatcher.budget))
            });
            let (first, second): (Box<Unanswered>, Error) =
                match select(first, pin!(self.attempts())).await {
                    Either::Left((Err(first), second)) if !(is_read && is_final(&first)) => {
                        match second.await {
                            Ok(answer) => return Ok(answer),
                            Err(second) => (first, second),
                        }
                    }
                    Either::Left((result, _)) => return result,
                    Either::Right((Ok(answer), _)) => {
                        link.on_timeout();
                        return Ok(answer);
                    }
                    Either::Right((Err(second), _)) if is_read && is_about_request(&second) => {
                        return Err(Unanswered::Hopeless(second).into());
                    }
                    Either::Right((Err(second), first)) => match first.await {
                        Ok(answer) => return Ok(answer),
                        Err(first) => (first, second),
                    },
                };
            self.dispatch.end_hedge(&hedge);
            Err(match (&*first, &second) {
                _ if second.may_have_applied() => Unanswered::Hopeless(second).into(),
                // A node's error says more than a missing reply.
                (Unanswered::TimedOut | Unanswered::Lost(_), Error::Failed { .. }) if is_read => {
                    Unanswered::Hopeless(second).into()
                }
                _ => first,
            })
        })
    }
}

/// Whether the hedge would fail in the same way.
fn is_final(first: &Unanswered) -> bool {
    matches!(first, Unanswered::Failed { failure, .. } if !failure.is_retryable())
}

/// Whether the overdue attempt would fail in the same way.
fn is_about_request(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Denied) && !error.is_not_understood()
}
