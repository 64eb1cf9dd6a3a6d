//! A single attempt: sends a request to one node and decodes its reply.
//!
//! Invariants
//! - The node's time budget expires before the client's, so that its timeout error arrives in time.
//! - `NotSent` means that the node has not received the request and never will.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use atoll_protocol::dispatch::budget_for;
use atoll_protocol::feed::CancelFeed;
use atoll_protocol::frame::Frame;
use atoll_protocol::ids::Epoch;
use atoll_protocol::wire::{self, Call, Envelope, Extended, Failure, Kind, Reply, Request};
use bytes::Bytes;
use tokio::sync::SemaphorePermit;

use super::{Answer, Job};
use crate::error::{Error, Operation};
use crate::link::{Link, Ticket};
use crate::runtime;

/// A request in flight. Dropping it abandons the request, and cancels a long poll on the node.
pub(super) struct Sent<'a> {
    pub(super) ticket: Ticket<'a>,
    link: &'a Link,
    long_poll: Option<SemaphorePermit<'a>>,
}

impl Drop for Sent<'_> {
    fn drop(&mut self) {
        if self.long_poll.is_some()
            && let Some(request) = self.ticket.unanswered()
        {
            cancel(self.link, request);
        }
    }
}

/// Why an attempt has no answer.
#[derive(Debug)]
pub(super) enum Unanswered {
    /// The node says that it failed.
    Failed { failure: Failure, is_impaired: bool },
    /// It was not sent, and why.
    NotSent(String),
    /// The connection broke after it was sent.
    Lost(String),
    /// No answer came in time.
    TimedOut,
    /// The answer makes no sense, or the request cannot be framed.
    Hopeless(Error),
}

/// Makes one attempt on `link`, without routing or retries.
pub(super) async fn once(
    link: &Link,
    job: &Job,
    epoch: Epoch,
    until: Instant,
) -> Result<Answer, Unanswered> {
    let left = until.saturating_duration_since(runtime::now());
    let mut sent: Sent<'_> = send(link, job, epoch, left, None).map_err(|boxed| *boxed)?;
    match tokio::time::timeout_at(until.into(), sent.ticket.reply()).await {
        Ok(Some(frame)) => read(link, job, frame).map_err(|boxed| *boxed),
        Ok(None) => Err(Unanswered::Lost(link.end_reason())),
        Err(_) => {
            link.on_timeout();
            Err(Unanswered::TimedOut)
        }
    }
}

/// Sends `job` to the node of `link`, which has `timeout` to reply.
pub(super) fn send<'a>(
    link: &'a Link,
    job: &Job,
    epoch: Epoch,
    timeout: Duration,
    shed: Option<NonZeroU32>,
) -> Result<Sent<'a>, Box<Unanswered>> {
    let long_poll: Option<SemaphorePermit<'a>> = job
        .limits
        .is_long_poll
        .then(|| link.long_poll())
        .transpose()
        .map_err(Unanswered::NotSent)?;
    let envelope = Envelope { request: 0, epoch, budget: Some(budget_for(timeout, link.rtt())) };
    let frame: Frame = job
        .to_frame(envelope, shed)
        .map_err(|error| Unanswered::Hopeless(Error::message(&error)))?;
    Ok(Sent { ticket: link.send(frame).map_err(Unanswered::NotSent)?, link, long_poll })
}

/// Decodes the reply to `job`.
pub(super) fn read(link: &Link, job: &Job, frame: Frame) -> Result<Answer, Box<Unanswered>> {
    let operation: Operation = job.operation;
    let malformed = |detail: String| {
        Box::new(Unanswered::Hopeless(Error::Malformed {
            node: link.node().clone(),
            operation,
            detail,
        }))
    };
    if Kind::from_byte(frame.kind) != Some(Kind::Reply) {
        return Err(malformed(format!("frame kind {}", frame.kind)));
    }
    match wire::from_extended_frame(&frame).and_then(Extended::refuse_critical) {
        Ok(Extended { message: Reply::Failed(failure), extensions, .. }) => {
            link.on_reply(&extensions, Some(&failure));
            let failure = match extensions.error_code {
                Some(code) => failure.with_code(code),
                None => failure,
            };
            let is_impaired = extensions.is_impaired;
            Err(Unanswered::Failed { failure, is_impaired }.into())
        }
        Ok(Extended { message: reply, ref extensions, .. }) => {
            link.on_reply(extensions, None);
            let (reply, payload) = wire::large::unpack(reply, frame.payload)
                .map_err(|error| malformed(error.to_string()))?;
            Ok(Answer {
                node: link.node().clone(),
                operation,
                reply,
                payload,
                version_max: extensions.version_max,
            })
        }
        Err(error) => Err(malformed(error.to_string())),
    }
}

/// Asks the node to end a long poll. If that fails, the poll keeps its slot there until its wait ends.
#[cold]
fn cancel(link: &Link, request: u64) {
    let cancel = Request::Call(Call::new(&CancelFeed::new(request)));
    let envelope = Envelope { request: 0, epoch: Epoch(0), budget: None };
    if let Ok(frame) = wire::to_frame(&cancel, Bytes::new(), envelope) {
        drop(link.send(frame));
    }
}
