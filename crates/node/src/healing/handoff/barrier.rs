//! The purge barrier: waits until a node has delivered every hint and queued write that it has now.
//!
//! Every write has a stamp, which is an increasing timestamp (`stamps.rs`). The node's first reply gives its current stamp. The
//! barrier has passed once all writes up to that stamp are delivered, so new writes do not delay it. The wait ends early if the
//! node restarts or makes no progress.

use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::HintsWaiting;
use serde::{Deserialize, Serialize};

use super::Handoff;
use super::deliver::OVERDUE;
use crate::cluster::net::PeerMethod;

/// The pause between polls: about one round trip between regions.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The sum of the pauses without progress after which the purge round gives up. It is longer than a put needs to store its hints
/// and start their delivery.
const IDLE_MAX: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
pub(crate) struct GetUndelivered {
    /// Only writes up to this stamp (a write time, see `stamps.rs`) are reported. It is `None` in the first call, and the
    /// receiver then uses its current stamp.
    pub(crate) until: Option<WallTime>,
}

#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Undelivered {
    /// A random ID of the replying process, by which the caller detects a restart.
    process: u64,
    until: WallTime,
    /// For each node that still lacks a write made up to `until`, the time of the oldest such write.
    oldest: VecMap<NodeIndex, WallTime>,
    /// The name and hint backlog of each node in `oldest`, used to tell the operator what blocks the purge.
    waiting: Vec<HintsWaiting>,
}

impl PeerMethod for GetUndelivered {
    const NAME: &'static str = "hints.barrier";
    type Reply = Undelivered;
}

impl Handoff {
    /// Waits until `holder` has delivered the writes that it has now, and returns the targets that still lack some.
    pub(crate) async fn barrier(
        &self,
        holder: NodeIndex,
        timeout: Duration,
    ) -> Result<Vec<HintsWaiting>, String> {
        let mut last = self.undelivered_at(holder, None, timeout).await?;
        let mut idle = Duration::ZERO;
        while !last.oldest.is_empty() && idle < IDLE_MAX {
            // The replies share the link with the backlog, so frequent polls by all nodes would slow it down.
            let is_overdue = last.waiting.iter().any(|hints| hints.oldest >= OVERDUE.start);
            let pause = if is_overdue { IDLE_MAX } else { POLL_INTERVAL };
            self.inner.env.sleep(pause).await;
            let next = self.undelivered_at(holder, Some(last.until), timeout).await?;
            if next.process != last.process {
                return Err("it was restarted meanwhile".to_owned());
            }
            idle = if next.oldest == last.oldest { idle + pause } else { Duration::ZERO };
            last = next;
        }
        Ok(last.waiting)
    }

    /// Registers a callback that lists the puts in flight: each replica that has yet to acknowledge one, with that put's write
    /// time.
    pub(crate) fn watch_puts(
        &self,
        puts: impl Fn() -> Vec<(NodeIndex, WallTime)> + Send + Sync + 'static,
    ) {
        self.inner.puts.get_or_init(|| Box::new(puts));
    }

    async fn undelivered_at(
        &self,
        holder: NodeIndex,
        until: Option<WallTime>,
        timeout: Duration,
    ) -> Result<Undelivered, String> {
        if holder == self.inner.cluster.own() {
            return Ok(self.undelivered(until));
        }
        let deadline = self.inner.env.mono().after(timeout);
        Ok(self.inner.peers.invoke(holder, &GetUndelivered { until }, deadline).await?)
    }

    pub(crate) fn undelivered(&self, until: Option<WallTime>) -> Undelivered {
        drop(self.inner.admitting.write());
        let until = until.unwrap_or_else(|| self.stamp());
        let view = self.inner.cluster.view();
        // Check puts before hints: a put that completes in between has already recorded its hints.
        let mut writes = self.inner.puts.get().map(|puts| puts()).unwrap_or_default();
        writes.extend(
            self.inner
                .backlogs
                .all()
                .filter_map(|(target, backlog)| Some((target, backlog.oldest()?))),
        );
        let mut oldest = VecMap::<NodeIndex, WallTime>::new();
        for (target, stamp) in writes.into_iter().filter(|(_, stamp)| *stamp <= until) {
            oldest.entry(target).and_modify(|known| *known = stamp.min(*known)).or_insert(stamp);
        }
        let waiting = oldest.iter().filter_map(|(target, stamp)| {
            let stored = self.inner.backlogs.of(*target).waiting();
            let target = view.node_name(*target)?.clone();
            Some(HintsWaiting {
                target,
                hints: stored.hints.max(1),
                bytes: stored.bytes,
                oldest: self.age(*stamp),
            })
        });
        Undelivered { process: self.inner.process, until, waiting: waiting.collect(), oldest }
    }
}
