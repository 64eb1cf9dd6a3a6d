//! Reduces a traced message to its plain form and a trace context, so that a node handles one form of each message.
//!
//! Traced messages are separate variants on the wire because released nodes refuse unknown fields.

use super::{PeerNotice, PeerRequest, Request};
use crate::trace::TraceContext;

impl Request {
    /// The untraced form of this request, and its trace context.
    pub fn split_trace(self) -> (Self, Option<TraceContext>) {
        match self {
            Self::TracedGet(trace, get) => (Self::Get(get), Some(trace)),
            Self::Serial(mut request) => {
                let trace = request.trace.take();
                (Self::Serial(request), trace)
            }
            Self::TracedPut(trace, put) => (Self::Put(put), Some(trace)),
            plain => (plain, None),
        }
    }
}

impl PeerRequest {
    /// The untraced form of this request, and its trace context.
    pub fn split_trace(self) -> (Self, Option<TraceContext>) {
        match self {
            Self::TracedRead { trace, keyspace, key, known } => {
                (Self::Read { keyspace, key, known }, Some(trace))
            }
            Self::Propose { mut request, keyspace, hops } => {
                let trace = request.trace.take();
                (Self::Propose { request, keyspace, hops }, trace)
            }
            Self::TracedForward { trace, request, local } => {
                (Self::Forward { request, local }, Some(trace))
            }
            plain => (plain, None),
        }
    }
}

impl PeerNotice {
    /// The untraced form of this notice, and its trace context.
    pub fn split_trace(self) -> (Self, Option<TraceContext>) {
        match self {
            Self::TracedApply { trace, operation, coordinator, keyspace, key, relay_to } => {
                (Self::Apply { operation, coordinator, keyspace, key, relay_to }, Some(trace))
            }
            plain => (plain, None),
        }
    }
}
