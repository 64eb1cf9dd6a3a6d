//! Keeps this node on the cluster's time, from the clock readings in the peers' handshake messages.
//! `protocol::clocks::ClockAnchor` decides whom to ask and what the time is.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::clocks::{are_close, base};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::Introduction;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::Clocks;
use crate::cluster::net::Peers;
use crate::cluster::state::{Cluster, Impairment};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::{Env, PeerClocks};
use crate::telemetry::conditions::Conditions;

/// The interval between repeated handshake messages to all peers.
const INTRODUCE_EVERY: Duration = Duration::from_secs(30);

/// The interval between checks for a jump of the machine's clock. A request may notice a jump sooner.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The minimum pause between clock checks. It limits their cost, because each check examines the readings of all peers.
const CHECK_PAUSE: Duration = Duration::from_millis(5);

/// Compares this node's clock with those of its peers.
pub(crate) struct ClockComparison {
    pub(crate) env: Env,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) conditions: Conditions,
    pub(crate) clocks: Clocks,
}

impl ClockComparison {
    /// Asks the peers for their clocks with `introduce`, periodically and whenever the machine's clock jumps. It does not wait
    /// for a refill or for the disk. Never returns.
    pub(crate) async fn watch<F: Future>(&self, introduce: impl Fn(NodeIndex) -> F) {
        let period = self.introduction_period();
        let mut quiet = BTreeSet::new();
        // Clock requests run concurrently, so that a silent peer does not delay the others. Each ends by its reply timeout.
        let mut questions = FuturesUnordered::new();
        loop {
            // While the clocks differ, the removal of a node can change their majority.
            let is_split = !self.clocks.anchor().is_unanimous();
            let epoch = self.cluster.view().topology.epoch();
            let replies = async {
                while questions.next().await.is_some() {}
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = replies => {}
                _ = self.cluster.later_epoch(epoch), if is_split => self.report(),
                () = self.next_clock_check() => {}
            }
            self.note_returned_peers(&mut quiet);
            self.update();
            let due = self.clocks.anchor().take_due(self.cluster.others(), period, self.env.mono());
            questions.extend(due.into_iter().map(&introduce));
        }
    }

    async fn next_clock_check(&self) {
        let env = &self.env;
        let due = env.mono().after(CHECK_INTERVAL);
        if env.until(due, env.clock_check_requested()).await.is_some() {
            let nodes = self.cluster.view().topology.node_indices().count();
            env.sleep(env.thresholds().batching_pause(nodes).max(CHECK_PAUSE)).await;
        }
    }

    /// Reports the peers that were `quiet` and are heard again, so that their clocks are read again. A machine that was frozen
    /// cannot notice that by itself, and its connections may have survived.
    fn note_returned_peers(&self, quiet: &mut BTreeSet<NodeIndex>) {
        if self.is_large() && seeded_bug(Mutant::LargeClusterMissesFreeze) {
            return;
        }
        let now = self.env.mono();
        let current =
            self.cluster.others().filter(|peer| self.peers.is_quiet(*peer, now)).collect();
        for peer in quiet.difference(&current) {
            self.clocks.anchor().on_return(*peer, now);
        }
        *quiet = current;
    }

    /// The interval between repeated handshake messages to each peer. It is randomized in a large cluster, so that nodes that
    /// started together do not all send theirs at once.
    fn introduction_period(&self) -> Duration {
        if self.is_large() { self.env.jitter(INTRODUCE_EVERY * 2 / 3) } else { INTRODUCE_EVERY }
    }

    /// Records the clock reading in the reply of `peer` to a handshake message sent at `asked`.
    pub(crate) fn note_reply(&self, peer: NodeIndex, theirs: &Introduction, asked: MonoTime) {
        if let Some(name) = self.cluster.view().node_name(peer) {
            self.clocks.note_reply(&self.env, peer, name, theirs.wall, asked);
            self.clocks.anchor().on_boot(peer, theirs.directory.progress.boot);
        }
        // Both calls examine the readings of all peers, so a large cluster leaves them to the periodic checks.
        if !self.is_large() {
            self.update();
            self.report();
        }
    }

    /// Compares the time in a handshake message from `peer` with the last reading of its clock.
    pub(crate) fn note_request(&self, peer: NodeIndex, wall: WallTime) {
        let env = &self.env;
        let mut anchor = self.clocks.anchor();
        let now = env.mono();
        anchor.on_request(peer, wall, now);
        if anchor.has_news(now) {
            env.request_clock_check();
        }
    }

    pub(crate) fn update(&self) {
        let is_compared = self.clocks.has_heard_a_peer()
            || self.is_alone()
            || seeded_bug(Mutant::UncomparedClockErases);
        let mut anchor = self.clocks.anchor();
        let now = self.env.mono();
        let machine = base(self.env.machine_wall(), now);
        // With fewer than three nodes, no majority can outvote a wrong clock, so the node follows its machine's clock.
        let has_majority = self.cluster.view().topology.node_indices().count() >= 3;
        if has_majority {
            anchor.update(machine, now);
        } else {
            anchor.follow(machine, now);
        }
        let is_unguarded =
            seeded_bug(Mutant::ClockStepFollowed) && are_close(machine, anchor.base());
        self.env.go_by((has_majority && !is_unguarded).then(|| anchor.base()));
        let peers = match anchor.spread() {
            Some(bases) => PeerClocks::Spread(bases),
            None if is_compared => PeerClocks::Agreeing,
            None => PeerClocks::Unknown,
        };
        self.env.set_clock_comparison(anchor.checked(), peers);
        let reachable = self
            .cluster
            .others()
            .filter(|peer| self.peers.is_connected(*peer) && !self.peers.is_quiet(*peer, now));
        let is_disputed = anchor.is_disputed() || anchor.may_be_behind(reachable);
        self.cluster.health.update(&[(Impairment::ClockDisputed, is_disputed)]);
    }

    fn is_large(&self) -> bool {
        self.env.thresholds().is_large(&self.cluster.view().topology)
    }

    /// Whether there is no other clock to compare with.
    fn is_alone(&self) -> bool {
        let topology = &self.cluster.view().topology;
        self.cluster
            .others()
            .all(|peer| topology.member(peer).never_came() || topology.is_lost(peer))
    }

    /// Updates the conditions for wrong clocks.
    pub(crate) fn report(&self) {
        let view = self.cluster.view();
        self.clocks.retain(&self.conditions, |node| view.topology.has(node));
        self.clocks.look(&self.env, &self.conditions);
    }
}
