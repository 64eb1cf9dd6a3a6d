//! Keeps this node on the cluster's time, from the clock readings in the peers' handshake messages.
//! `protocol::clocks::ClockAnchor` decides whom to ask and what the time is.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::clocks::{are_close, base};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::Introduction;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::features::is_absent;
use super::{Directory, INTRODUCE_EVERY};
use crate::cluster::state::Impairment;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::PeerClocks;

/// The interval between checks for a jump of the machine's clock. A request may notice a jump sooner.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The minimum pause between clock checks. It limits their cost, because each check examines the readings of all peers.
const CHECK_PAUSE: Duration = Duration::from_millis(5);

impl Directory {
    /// Compares this node's clock with those of its peers, periodically and whenever the machine's clock jumps. It does not wait
    /// for a refill or for the disk. Never returns.
    pub(super) async fn watch_clock(self) {
        let deps = &self.inner.deps;
        let period = self.introduction_period();
        let mut quiet = BTreeSet::new();
        // Clock requests run concurrently, so that a silent peer does not delay the others. Each ends by its reply timeout.
        let mut questions = FuturesUnordered::new();
        loop {
            let replies = async {
                while questions.next().await.is_some() {}
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = replies => {}
                () = self.next_clock_check() => {}
            }
            self.note_returned_peers(&mut quiet);
            self.update_clock();
            let due = self.inner.clocks.anchor().take_due(self.peers(), period, deps.env.mono());
            for peer in due {
                questions.push(self.introduce_again_to(peer));
            }
        }
    }

    async fn next_clock_check(&self) {
        let env = &self.inner.deps.env;
        let due = env.mono().after(CHECK_INTERVAL);
        if env.until(due, env.clock_check_requested()).await.is_some() {
            env.sleep(self.batching_pause().max(CHECK_PAUSE)).await;
        }
    }

    /// Reports the peers that were `quiet` and are heard again, so that their clocks are read again. A large cluster skips this,
    /// because under overload the traffic would be quadratic. It relies on the handshakes on new connections instead.
    fn note_returned_peers(&self, quiet: &mut BTreeSet<NodeIndex>) {
        if self.is_large() {
            return;
        }
        let deps = &self.inner.deps;
        let now = deps.env.mono();
        let current = self.peers().filter(|peer| deps.peers.is_quiet(*peer, now)).collect();
        for peer in quiet.difference(&current) {
            self.inner.clocks.anchor().on_return(*peer, now);
        }
        *quiet = current;
    }

    /// The interval between repeated handshake messages to each peer. It is randomized in a large cluster, so that nodes that
    /// started together do not all send theirs at once.
    fn introduction_period(&self) -> Duration {
        if self.is_large() {
            self.inner.deps.env.jitter(INTRODUCE_EVERY * 2 / 3)
        } else {
            INTRODUCE_EVERY
        }
    }

    /// Records the clock reading in the reply of `peer` to a handshake message sent at `asked`.
    pub(super) fn note_clock(&self, peer: NodeIndex, theirs: &Introduction, asked: MonoTime) {
        let deps = &self.inner.deps;
        if let Some(name) = deps.cluster.view().node_name(peer) {
            self.inner.clocks.note_reply(&deps.env, peer, name, theirs.wall, asked);
            self.inner.clocks.anchor().on_boot(peer, theirs.directory.progress.boot);
        }
        // Both calls examine the readings of all peers, so a large cluster leaves them to the periodic checks.
        if !self.is_large() {
            self.update_clock();
            self.report_clocks();
        }
    }

    /// Compares the time in a handshake message from `peer` with the last reading of its clock.
    pub(super) fn note_announced_clock(&self, peer: NodeIndex, wall: WallTime) {
        let env = &self.inner.deps.env;
        let mut anchor = self.inner.clocks.anchor();
        let now = env.mono();
        anchor.on_request(peer, wall, now);
        if anchor.has_news(now) {
            env.request_clock_check();
        }
    }

    pub(super) fn update_clock(&self) {
        let deps = &self.inner.deps;
        let is_compared = self.inner.clocks.has_heard_a_peer()
            || self.is_alone()
            || seeded_bug(Mutant::UncomparedClockErases);
        let mut anchor = self.inner.clocks.anchor();
        let now = deps.env.mono();
        let machine = base(deps.env.machine_wall(), now);
        // With fewer than three nodes, no majority can outvote a wrong clock, so the node follows its machine's clock.
        let has_majority = deps.cluster.view().topology.node_indices().count() >= 3;
        if has_majority {
            anchor.update(machine, now);
        } else {
            anchor.follow(machine, now);
        }
        let is_unguarded =
            seeded_bug(Mutant::ClockStepFollowed) && are_close(machine, anchor.base());
        deps.env.go_by((has_majority && !is_unguarded).then(|| anchor.base()));
        let peers = match anchor.spread() {
            Some(bases) => PeerClocks::Spread(bases),
            None if is_compared => PeerClocks::Agreeing,
            None => PeerClocks::Unknown,
        };
        deps.env.set_clock_comparison(anchor.checked(), peers);
        let reachable =
            self.peers().filter(|peer| deps.lives(*peer) && !deps.peers.is_quiet(*peer, now));
        let is_disputed = anchor.is_disputed() || anchor.may_be_behind(reachable);
        deps.cluster.health.update(&[(Impairment::ClockDisputed, is_disputed)]);
    }

    /// Whether there is no other clock to compare with.
    fn is_alone(&self) -> bool {
        let topology = &self.inner.deps.cluster.view().topology;
        self.peers().all(|peer| is_absent(topology, peer))
    }

    /// Updates the conditions for wrong clocks.
    pub(super) fn report_clocks(&self) {
        let deps = &self.inner.deps;
        let view = deps.cluster.view();
        self.inner.clocks.retain(&deps.conditions, |node| view.topology.has(node));
        self.inner.clocks.look(&deps.env, &deps.conditions);
    }
}
