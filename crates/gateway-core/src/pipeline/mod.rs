//! What the Redis and memcached gateways share: connections with pipelined commands.
//!
//! ```text
//! socket ─▶ Protocol::next ─operations─▶ lanes ─▶ backend ─▶ node
//!    ▲            └─ responses, in order ◀─┘
//!    └─ Protocol::encode ◀─┘
//! ```
//!
//! Invariants
//! - Replies keep the order of their commands, and so do the operations of one connection on one key.
//! - In a database with ordered pipelines, all commands of a connection take effect in order.
//! - No reply makes a client's own retry apply a write twice ([`Flow`](atoll_protocol::redis::Flow)).
//! - A command that has begun is answered before its connection closes, unless the client does not read.

mod connection;
mod exchange;
mod context;
mod lanes;
mod shared_reads;
mod database;
mod backend;
mod key_counts;
mod error;

use std::task::{self, Poll};

use atoll_node::request::service::Closed;
use atoll_protocol::types::Reply;
use bytes::BytesMut;

pub(crate) use backend::Backend;
pub(crate) use connection::serve;
pub(crate) use context::Context;
pub(crate) use database::{Database, Together};
pub(crate) use error::{Answer, Error};
pub use exchange::Stream;
pub(crate) use key_counts::KeyCount;
pub(crate) use lanes::{Lanes, Pending};

/// The state of one connection in one protocol.
pub(crate) trait Protocol: Send {
    /// How a reply is encoded.
    type Format: Send;

    /// Whether client libraries send a whole pipeline again after `TRYAGAIN`.
    const REPEATS_PIPELINES: bool;

    /// Takes the next command off `input` and begins it; `None` if it is incomplete.
    fn next(
        &mut self,
        input: &mut BytesMut,
        context: &mut Context,
    ) -> Option<Response<Self::Format>>;

    /// The next message that answers no command.
    fn poll_push(&mut self, _: &mut task::Context<'_>) -> Poll<(Self::Format, Reply)> {
        Poll::Pending
    }

    /// Resolves once, with the reason, if the connection must close because its pushes have ended.
    fn poll_closed(&mut self, _: &mut task::Context<'_>) -> Poll<Closed> {
        Poll::Pending
    }

    /// The memory of commands that have not begun.
    fn held_bytes(&self) -> usize;

    /// The format of an error that answers no command.
    fn error_format(&self) -> Self::Format;

    fn encode(format: &Self::Format, reply: &Reply, output: &mut BytesMut);
}

/// A command that has begun.
pub(crate) struct Response<F> {
    /// Its label in metrics.
    pub(crate) name: &'static str,
    pub(crate) format: F,
    /// It is polled only after all earlier replies.
    pub(crate) reply: Pending,
    pub(crate) then: Then,
}

/// When the next command begins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Then {
    Continue,
    /// After the reply.
    Wait,
    Close,
}
