//! Sends one batch to one peer, and decides how long to wait for the answer.
//!
//! Invariant: the time that a batch spends on a slow link to another datacenter does not count against it.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::pubsub::{Batch, Outcome};
use atoll_protocol::wan::{Class, PROBE_INTERVAL, Scope, Traffic};
use atoll_protocol::wire::Method;
use bytes::Bytes;

use super::{Peer, PubSub, State};
use crate::cluster::net::{CallError, InvokeError, PeerMethod};

/// The pause before a batch is offered again to a full connection.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The timeout of a call, long enough to send all batches in flight at 10 kbit/s. Callers give up sooner if it makes no progress.
const CALL_TIMEOUT: Duration = Duration::from_secs(3_600);

/// How often a call checks its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

impl PeerMethod for Batch {
    const NAME: &'static str = <Self as Method>::NAME;
    type Reply = <Self as Method>::Reply;

    fn traffic(&self) -> Option<Traffic> {
        Some(Traffic::new(Class::Replication, Scope::Keyspace(self.origin.keyspace)))
    }
}

impl PubSub {
    /// Calls `to`. The first poll queues the frame, or returns [`Outcome::NotSent`].
    pub(super) async fn send_batch(&self, to: NodeIndex, batch: &Batch, payload: Bytes) -> Outcome {
        let Some(peer) = self.reachable(&self.state.lock(), to) else { return Outcome::Failed };
        // A restarted peer could redeliver batches that its previous process did not confirm. They are discarded when its
        // handshake message arrives.
        if self.deps.peers.boot(to).is_some_and(|boot| boot != peer.boot) {
            return Outcome::NotSent;
        }
        let peers = &self.deps.peers;
        let deadline = self.deps.env.mono().after(CALL_TIMEOUT);
        match peers.invoke(to, batch, deadline).payload(payload).await {
            Ok(missed) => Outcome::Answered(missed),
            Err(InvokeError::Call(CallError::NotSent)) => Outcome::NotSent,
            Err(_) => Outcome::Failed,
        }
    }

    /// The state from the last handshake of `node`, if it is a live member.
    pub(super) fn reachable(&self, state: &State, node: NodeIndex) -> Option<Peer> {
        let is_live = || self.deps.cluster.view().topology.has(node) && self.reaches(node);
        state.peers.get(&node).copied().filter(|_| is_live())
    }

    /// Resolves `timeout` after `node` has received the frames that are queued now, or when it becomes unreachable.
    pub(super) async fn overdue(&self, node: NodeIndex, timeout: Duration) {
        let queued = self.deps.env.mono();
        let mut waited = Duration::ZERO;
        while waited < timeout && self.reaches(node) {
            self.deps.env.sleep(PROGRESS_INTERVAL).await;
            if self.deps.peers.progress(node, Class::Replication).has_received(queued) {
                waited += PROGRESS_INTERVAL;
            }
        }
    }

    /// Resolves when `node` has been silent for `limit` and three round trips, although it was probed.
    pub(super) async fn silent(&self, node: NodeIndex, limit: Duration) {
        let peers = &self.deps.peers;
        // Count the sleep intervals instead of the elapsed time, so that a pause of this process is not taken for the peer's
        // silence.
        let mut silence = Duration::ZERO;
        loop {
            let heard = peers.last_heard(node);
            self.deps.env.sleep(PROBE_INTERVAL).await;
            let is_heard = peers.last_heard(node) > heard;
            silence = if is_heard { Duration::ZERO } else { silence + PROBE_INTERVAL };
            let Some(rtt) = peers.rtt(node).filter(|rtt| silence < limit + *rtt * 3) else {
                return;
            };
            if silence > rtt + PROBE_INTERVAL {
                peers.probe(node);
            }
        }
    }
}
