//! Continues a get individually when its batch cannot answer it. The get's state machine is started as of the time when the batch
//! began, and takes over the reads that the batch has already sent.

use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::get::GetInput;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::record::Record;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Known;

use super::running_get::{GetState, RunningGet, stored_digest};
use super::timeline::CallKind;
use crate::cluster::net::ReadCall;

/// The reads that a batch has made for a get.
pub(super) struct FromBatch {
    pub(super) own: Option<Record>,
    /// The peers whose answers have not reached the machine.
    peers: VecMap<NodeIndex, BatchedRead>,
}

pub(super) struct BatchedRead {
    _call: Option<Arc<SharedCall>>,
    /// The record that the coordinator already has. If the peer is read again, a reply of `Same` refers to this record.
    known: Option<Record>,
}

/// A read for several gets. It is cancelled when the last of them drops it.
pub(super) struct SharedCall(Option<ReadCall>);

impl SharedCall {
    pub(super) fn new(call: ReadCall) -> Arc<Self> {
        Arc::new(Self(Some(call)))
    }
}

impl Drop for SharedCall {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(ReadCall::call_off);
    }
}

impl FromBatch {
    /// Whether the batch has asked `peer`. If so, `known` is kept in case the peer has to be read again.
    pub(super) fn has_asked(&mut self, peer: NodeIndex, known: Option<&Record>) -> bool {
        self.peers.get_mut(&peer).map(|read| read.known = known.cloned()).is_some()
    }
}

impl GetState {
    pub(super) fn take_batched(&mut self, peer: NodeIndex) -> Option<BatchedRead> {
        self.batch.as_mut()?.peers.remove(&peer)
    }
}

impl RunningGet {
    /// Starts the state machine of a get that has left its batch. At time `began`, the batch had read the local record `own` and
    /// sent reads to `peers`.
    pub(super) fn resume(
        self: &Arc<Self>,
        began: MonoTime,
        own: Option<Record>,
        peers: &[(NodeIndex, Option<Arc<SharedCall>>)],
    ) {
        let reads = peers
            .iter()
            .map(|(node, call)| (*node, BatchedRead { _call: call.clone(), known: None }));
        let mut run = self.lock();
        run.state.batch = Some(Box::new(FromBatch { own, peers: reads.collect() }));
        run.state.replacements = Some(self.coordinator.inner.operations.replacements());
        self.handle_at(&mut run, GetInput::Start, || began);
    }

    /// Handles a peer's answer to the batch. If `record` is `None`, reads from that peer again.
    pub(super) fn take_batch_answer(self: &Arc<Self>, from: NodeIndex, record: Option<Record>) {
        let mut run = self.lock();
        let Some(BatchedRead { known, .. }) = run.state.take_batched(from) else { return };
        let input = record.map(|record| GetInput::Record { from, record }).or_else(|| {
            run.state.reads.retain(|read| read.node != from);
            let stored_digest = known.as_ref().and_then(stored_digest);
            let known =
                known.map(|known| Known { digest: known.digest(), version: known.version() });
            self.read_peer(&mut run, from, CallKind::Read, known, stored_digest)
        });
        if let Some(input) = input {
            self.take_counted(&mut run, input);
        }
    }
}
