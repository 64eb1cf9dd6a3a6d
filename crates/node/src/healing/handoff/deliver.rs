//! The worker that delivers the hints for one target, oldest first.
//!
//! A pass reads the hints in pages. If the target is in another datacenter, several pages are in flight, and each also serves its
//! neighbours (the key's other replicas there). Repair waits until the hints from an outage are delivered, because it would send
//! the same records again. It waits for later hints only while they are [`OVERDUE`] in another datacenter.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::time::WallTime;

use atoll_protocol::wire::RECORDS_MAX;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::sync::Semaphore;

use super::backlog::Backlog;
use super::page::{Delivery, Page};
use super::stall::StallWatch;
use super::store::Hint;
use super::writer::{HintEnd, Sharing};
use super::{Handoff, POLL_INTERVAL};
use crate::cluster::net::OutageBacklog;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};

/// The delay before a new hint is delivered, because the original write may still be on its way to the target.
const STRAGGLE: Duration = Duration::from_millis(500);

/// The pauses after failed passes.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// How long each delivered page of hints postpones anti-entropy with the target.
const REPAIR_WAITS: Duration = Duration::from_secs(5);

/// The ages of the oldest hint at which repair leaves a congested link to the hints. The upper limit lets repair continue on a link
/// that never drains.
pub(super) const OVERDUE: Range<Duration> = Duration::from_secs(30)..Duration::from_mins(5);

/// The delay before offering hints again while another node is delivering the same records.
const COMING: Duration = Duration::from_millis(250);

/// The maximum number of hint pages in flight to one target in another datacenter. A page takes about three round trips, so with
/// 1 KiB values and a round trip of 150 ms this allows 110 Mbit/s.
const PAGES_PER_TARGET: usize = 24;

/// The maximum number of hint pages in flight to all targets in other datacenters. They take about 32 MiB.
pub(super) const PAGES_MAX: usize = 64;

/// A pass ends after this many pages, so that hints which it had to keep are retried.
const PAGES_PER_PASS: usize = 512;

/// A pass starts with this many pages in flight.
const PAGES_MIN: usize = 2;

/// More pages are put in flight only while a page takes less than this time plus its round trips. On a slow link, hints then stay
/// on disk, where later writes of a key merge and any connection can still take them.
const PAGE_TIME: Duration = Duration::from_secs(1);

/// The pause after a page without deliverable hints.
const PAUSE: Duration = Duration::from_millis(20);

/// The longest sleep while the target is connected and has no hints. A hint or a change of its links ends it.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);

/// The worker that delivers this node's hints to one target node.
pub(super) struct Deliverer {
    handoff: Handoff,
    target: NodeIndex,
    /// The pause after the next failed pass.
    pause: Duration,
    /// The number of failed delivery passes since the backlog was last empty. Each failure selects the next relay.
    failures: usize,
    /// When the target connected; `None` while it is disconnected. Hints from before this time are the backlog of an outage.
    connected_since: Option<WallTime>,
    /// Whether the last step found the target connected and without hints.
    is_idle: bool,
    stall: StallWatch,
}

impl Deliverer {
    pub(super) fn new(handoff: Handoff, target: NodeIndex) -> Self {
        Self {
            handoff,
            target,
            pause: BACKOFF.first(),
            failures: 0,
            connected_since: None,
            is_idle: false,
            stall: StallWatch::default(),
        }
    }

    /// Delivers the hints that exist now, until a page fails. Returns the worst result of a page.
    async fn pass(&self, report: &Report) -> Delivery {
        let Self { handoff, target, .. } = self;
        let until = handoff.stamp();
        let has_failed = &AtomicBool::new(false);
        let inner = &handoff.inner;
        let window = &Semaphore::new(PAGES_MIN);
        let pages = stream::unfold(None, |after| async move {
            window.acquire().await.ok()?.forget();
            if has_failed.load(Ordering::Relaxed) {
                return None;
            }
            let permit =
                if handoff.is_remote(*target) { inner.pages.acquire().await.ok() } else { None };
            let (page, last) = self.next_page(after, until).await?;
            let shipment = async move {
                let _permit = permit;
                let began = inner.env.mono();
                (handoff.ship_page(*target, page).await, inner.env.mono().since(began))
            };
            Some((shipment.boxed(), Some(last)))
        });
        let depth_max = if handoff.is_remote(*target) { PAGES_PER_TARGET } else { 1 };
        let mut results = pages.take(PAGES_PER_PASS).buffer_unordered(depth_max).boxed();
        let mut depth = PAGES_MIN;
        let mut worst = None;
        while let Some((delivery, took)) = results.next().await {
            let is_fast = took < PAGE_TIME + inner.peers.rtt(*target).unwrap_or_default() * 4;
            let next_depth =
                if is_fast { depth + 4 } else { depth - 1 }.clamp(PAGES_MIN, PAGES_PER_TARGET);
            window.add_permits(next_depth + 1 - std::mem::replace(&mut depth, next_depth));
            worst = worst.max(Some(delivery));
            if delivery == Delivery::Ended {
                self.stall.reset(handoff, *target);
            }
            has_failed.store(worst == Some(Delivery::Failed), Ordering::Relaxed);
            report.pending(handoff.waiting_for(*target));
            if delivery != Delivery::Failed && self.connected_since.is_some() {
                self.announce(OutageBacklog::Delivering);
            }
        }
        worst.unwrap_or(Delivery::Coming)
    }

    /// Reserves and reads the next hints, for writes made up to the time `until`. Returns the page, and the position for the next
    /// one.
    async fn next_page(&self, mut after: Option<Hint>, until: WallTime) -> Option<(Page, Hint)> {
        let Self { handoff, target, .. } = self;
        let inner = &handoff.inner;
        loop {
            let mut hints = handoff.hints_after(*target, after).await?;
            hints.retain(|hint| hint.since <= until);
            let last = hints.last()?.clone();
            hints = handoff.pass_on(*target, hints).await;
            if !handoff.is_alive(*target) {
                hints.retain(|hint| !handoff.relays(*target, &hint.key, &[]).is_empty());
            }
            if hints.is_empty() {
                inner.env.sleep(PAUSE).await;
            }
            let claims = handoff.claim(*target, hints, Sharing::WithNeighbours).await;
            if claims.is_empty() {
                after = Some(handoff.is_reachable(*target).then_some(last)?);
                continue;
            }
            let reader = handoff.clone();
            let Self { target, failures, .. } = *self;
            let read = move || reader.read_page(target, claims, failures);
            let (mut page, worked) = inner.env.blocking(inner.env.timed(read)).await;
            inner.env.sleep(handoff.rest_after(worked)).await;
            if !page.surplus.is_empty() {
                handoff.settle(std::mem::take(&mut page.surplus)).await;
            }
            let last = page.last.take().unwrap_or(last);
            return Some((page, last));
        }
    }

    /// Announces whether hints from the target's outage or overdue ones remain, so that anti-entropy on all nodes can wait for them.
    fn announce(&self, state: OutageBacklog) {
        let inner = &self.handoff.inner;
        // Hints may themselves wait for a comparison: a replica that has handed over its keys refuses them until the change ends.
        let is_stuck = self.stall.is_stalled(inner.env.mono());
        let state = if is_stuck { OutageBacklog::Waiting } else { state };
        let oldest = self.handoff.waits_since(self.target);
        let remains =
            oldest.is_some_and(|oldest| self.connected_since.is_none_or(|since| oldest <= since));
        if self.handoff.is_remote(self.target) {
            let is_overdue =
                oldest.is_some_and(|oldest| OVERDUE.contains(&self.handoff.age(oldest)));
            inner
                .peers
                .wan
                .announcements
                .set_backlog(self.target, (remains || is_overdue).then_some(state));
        } else {
            let waits = remains && state == OutageBacklog::Delivering;
            inner.repair.defer(
                self.target,
                inner.env.mono().after(if waits { REPAIR_WAITS } else { Duration::ZERO }),
            );
        }
    }
}

impl Worker for Deliverer {
    async fn step(&mut self, report: &Report) -> Next {
        let handoff = self.handoff.clone();
        let inner = &handoff.inner;
        let target = self.target;
        if !inner.cluster.view().topology.has(target) {
            inner.peers.wan.announcements.set_backlog(target, None);
            self.stall.reset(&handoff, target);
            return Next::End;
        }
        handoff.expire(target, inner.backlogs.of(target)).await;
        let waiting = handoff.waiting_for(target);
        report.pending(waiting);
        let is_reachable = handoff.is_reachable(target);
        self.connected_since = handoff
            .is_alive(target)
            .then(|| self.connected_since.unwrap_or_else(|| handoff.stamp()));
        let pause = std::mem::replace(&mut self.pause, BACKOFF.first());
        self.is_idle = waiting == 0 && self.connected_since.is_some();
        if waiting == 0 || self.connected_since.is_none() {
            self.stall.reset(&handoff, target);
        } else {
            self.stall.check(&handoff, target);
        }
        if waiting == 0 || !is_reachable {
            self.failures = 0;
            self.announce(OutageBacklog::Waiting);
            if waiting > 0 {
                handoff.pass_on_oldest(target).await;
            }
            let interval = if self.is_idle { IDLE_INTERVAL } else { POLL_INTERVAL };
            return Next::Wait(inner.env.jitter(interval));
        }
        let is_promising = pause == BACKOFF.first() && handoff.is_alive(target);
        self.announce(if is_promising {
            OutageBacklog::Delivering
        } else {
            OutageBacklog::Waiting
        });
        match self.pass(report).await {
            Delivery::Ended => Next::Step,
            Delivery::Coming => Next::Rest(inner.env.jitter(COMING)),
            Delivery::Failed => {
                let view = inner.cluster.view();
                let name = view.node_name(target).map_or("?", Name::as_str);
                report.error(format!("{name} took none of its hints"));
                self.announce(OutageBacklog::Waiting);
                self.failures += 1;
                self.pause = BACKOFF.after(pause);
                Next::Wait(inner.env.jitter(pause))
            }
        }
    }

    /// Waits until a hint is added, an operator requests a delivery, or the target's connection changes.
    async fn woken(&mut self) -> Duration {
        let inner = &self.handoff.inner;
        let awaits_hints = self.is_idle || self.handoff.is_reachable(self.target);
        tokio::select! {
            biased;
            // Wait one round trip, so that the handshake on a new connection can finish.
            () = inner.peers.changed(self.target) => inner.peers.rtt(self.target).unwrap_or_default(),
            () = inner.backlogs.of(self.target).woken(), if awaits_hints => STRAGGLE,
        }
    }
}

impl Handoff {
    /// Drops expired hints. Their partitions are repaired by anti-entropy instead.
    pub(super) async fn expire(&self, target: NodeIndex, backlog: &Backlog) {
        let is_old = |since| self.age(since) > self.inner.limits.age_max;
        while backlog.waiting().oldest.is_some_and(is_old) {
            let mut hints = self.hints_after(target, None).await.unwrap_or_default();
            hints.retain(|hint| is_old(hint.since));
            let claims = self.claim(target, hints, Sharing::Alone).await;
            let ends: Vec<_> = claims
                .into_iter()
                .map(|claim| (target, claim.hint.key, HintEnd::Expired))
                .collect();
            if ends.is_empty() || !self.settle(ends).await {
                return;
            }
        }
    }

    /// A page of the hints for `target`, from the oldest or from `after`. Damaged hints are dropped, and replaced by a comparison.
    pub(super) async fn hints_after(
        &self,
        target: NodeIndex,
        after: Option<Hint>,
    ) -> Option<Vec<Hint>> {
        let store = self.inner.store.clone();
        let oldest = self.inner.backlogs.of(target).waiting().oldest.unwrap_or_default();
        match self
            .inner
            .env
            .blocking(move || store.page(target, oldest, after.as_ref(), RECORDS_MAX))
            .await
        {
            Ok(hints) => Some(hints),
            // The disk may recover. If it has a bad sector, a later read reports damage.
            Err(error) if error.is_failed_read() && !seeded_bug(Mutant::ReadErrorDropsHints) => {
                None
            }
            Err(error) => {
                tracing::error!(target = %self.inner.cluster.view().label(target), %error, "hints cannot be read and are dropped");
                self.drop_all(target).await;
                None
            }
        }
    }
}
