//! Converts between a `Traced…` variant and the plain message with a trace context.
//!
//! These variants are sent only to nodes without extensions.

use super::{PeerNotice, PeerRequest, Request};
use crate::trace::TraceContext;

impl Request {
    pub(super) fn join_trace(self, trace: TraceContext) -> Self {
        match self {
            Self::Get(get) => Self::TracedGet(trace, get),
            Self::Put(put) => Self::TracedPut(trace, put),
            other => other,
        }
    }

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
    pub(super) fn join_trace(self, trace: TraceContext) -> Self {
        match self {
            Self::Read { keyspace, key, known } => Self::TracedRead { trace, keyspace, key, known },
            Self::Forward { request, local } => Self::TracedForward { trace, request, local },
            other => other,
        }
    }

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
    pub(super) fn join_trace(self, trace: TraceContext) -> Self {
        match self {
            Self::Apply { operation, coordinator, keyspace, key, relay_to } => {
                Self::TracedApply { trace, operation, coordinator, keyspace, key, relay_to }
            }
            other => other,
        }
    }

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
