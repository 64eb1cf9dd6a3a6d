//! The purge barrier: waits until a node has delivered every hint and queued write that it has now.
//!
//! Every write has a stamp, which is an increasing timestamp (`stamps.rs`). The node's first reply gives its current stamp. The
//! barrier has passed once all writes up to that stamp are delivered, so new writes do not delay it. The wait ends early if the
//! node restarts or makes no progress.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::{
    Call, Effect, Failure, Feature, HintsWaiting, Method, PeerReply, PeerRequest, Rule, from_json,
    to_json,
};
use serde::{Deserialize, Serialize};

use super::Handoff;

/// The name of the call. Only peers make it.
pub(crate) const BARRIER_METHOD: &str = "hints.barrier";

/// The pause between polls: about one round trip between regions.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The number of polls without progress after which the purge round gives up. Together they take longer than a put needs to store
/// its hints and start their delivery.
const IDLE_POLLS_MAX: u32 = 25;

#[derive(Serialize, Deserialize)]
struct GetUndelivered {
    /// Only writes up to this stamp (a write time, see `stamps.rs`) are reported. It is `None` in the first call, and the
    /// receiver then uses its current stamp.
    until: Option<WallTime>,
}

#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Undelivered {
    /// A random ID of the replying process, by which the caller detects a restart.
    process: u64,
    until: WallTime,
    /// For each node that still lacks a write made up to `until`, the time of the oldest such write.
    oldest: BTreeMap<NodeIndex, WallTime>,
    /// The name and hint backlog of each node in `oldest`, used to tell the operator what blocks the purge.
    waiting: Vec<HintsWaiting>,
}

impl Method for GetUndelivered {
    const NAME: &'static str = BARRIER_METHOD;
    const EFFECT: Effect = Effect::Report;
    type Reply = Undelivered;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("purging")
    }
}

impl Handoff {
    /// Waits until `holder` has delivered the writes that it has now, and returns the targets that still lack some. If the
    /// cluster has older releases, it does not wait, and returns all targets for which `holder` has hints.
    pub(crate) async fn barrier(
        &self,
        holder: NodeIndex,
        timeout: Duration,
    ) -> Result<Vec<HintsWaiting>, String> {
        if !self.inner.cluster.all_know(Feature::Wan) {
            return self.waiting_at(holder, timeout).await;
        }
        let mut last = self.undelivered_at(holder, None, timeout).await?;
        let mut idle_polls = 0;
        while !last.oldest.is_empty() && idle_polls < IDLE_POLLS_MAX {
            self.inner.env.sleep(POLL_INTERVAL).await;
            let next = self.undelivered_at(holder, Some(last.until), timeout).await?;
            if next.process != last.process {
                return Err("it was restarted meanwhile".to_owned());
            }
            idle_polls = if next.oldest == last.oldest { idle_polls + 1 } else { 0 };
            last = next;
        }
        Ok(last.waiting)
    }

    pub(crate) fn answer_barrier(&self, call: &Call) -> PeerReply {
        match from_json(&call.params) {
            Ok(GetUndelivered { until }) => PeerReply::Call(to_json(&self.undelivered(until))),
            Err(error) => PeerReply::Failed(Failure::unsupported(error.to_string())),
        }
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
        let request = PeerRequest::Call(Call::new(&GetUndelivered { until }));
        let read = |reply| match reply {
            PeerReply::Call(json) => from_json(&json).ok(),
            _ => None,
        };
        self.inner.peers.query(holder, &request, self.inner.env.mono().after(timeout), read).await
    }

    fn undelivered(&self, until: Option<WallTime>) -> Undelivered {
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
        let mut oldest = BTreeMap::<NodeIndex, WallTime>::new();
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
