//! Trace context propagation.
//!
//! Older nodes reject traced messages, so the client fetches a node's features before the first
//! traced request on a connection. It sends the request untraced if the node lacks support or does
//! not reply in time.

use std::time::Instant;

use atoll_protocol::ids::Epoch;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::wire::{self, Envelope, Failure, Feature, Features, Kind, Reply, Request};
use bytes::Bytes;

use super::Job;
use crate::link::Link;
use crate::runtime;

/// The request of `job` as a part of its trace; `None` if it goes without.
pub(super) async fn traced(
    link: &Link,
    job: &Job,
    epoch: Epoch,
    until: Instant,
) -> Option<Request> {
    let trace = job.trace.filter(|trace| trace.is_sampled())?;
    let request = with_trace(&job.request, trace)?;
    // The request itself needs the other half.
    let patience = until.saturating_duration_since(runtime::now()) / 2;
    let asked = link.features().get_or_try_init(|| ask(link, epoch));
    let features = tokio::time::timeout(patience, asked).await.ok()?.ok()?;
    features.has(Feature::Traces).then_some(request)
}

fn with_trace(request: &Request, trace: TraceContext) -> Option<Request> {
    match request {
        Request::Get(get) => Some(Request::TracedGet(trace, get.clone())),
        Request::Put(put) => Some(Request::TracedPut(trace, put.clone())),
        _ => None,
    }
}

/// What the node at the other end understands. An error if that is not known yet: the next request asks again.
async fn ask(link: &Link, epoch: Epoch) -> Result<Features, ()> {
    let envelope = Envelope { request: 0, epoch, budget: None };
    let frame = wire::to_frame(&Request::Features, Bytes::new(), envelope).map_err(|_| ())?;
    let frame = link.call(frame).await.map_err(|_| ())?;
    if Kind::from_byte(frame.kind) != Some(Kind::Reply) {
        return Err(());
    }
    match wire::from_frame(&frame) {
        Ok(Reply::Features(features)) => Ok(features),
        Ok(Reply::Failed(Failure::Invalid(_))) => Ok(Features::NONE),
        _ => Err(()),
    }
}
