//! Keeps this node on the cluster's time ([`ClockAnchor`]), from the clock readings in introductions.

use std::pin::pin;
use std::time::Duration;

use atoll_protocol::clocks::{ClockAnchor, are_close, base};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::{MonoTime, WallTime};

use super::{Directory, INTRODUCE_EVERY};
use crate::cluster::state::Impairment;
use crate::mutants::{Mutant, seeded_bug};

/// How soon the peers are asked to confirm a step of the machine's clock. Until they do, the step is ignored.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The pause between introductions while the clocks are disputed, so that a correction is noticed.
const DISPUTE_INTERVAL: Duration = Duration::from_secs(2);

/// Slower replies are too imprecise to report a clock as wrong.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(1);

impl Directory {
    /// Compares clocks periodically and after each step. It does not wait for a refill or for the disk. Never returns.
    pub(super) async fn watch_clock(self) {
        let env = &self.inner.deps.env;
        let mut compared = env.mono();
        let mut period = self.introduction_period();
        loop {
            env.sleep(CHECK_INTERVAL).await;
            self.update_clock();
            let is_due = {
                let anchor = self.inner.anchor.lock();
                let interval = if anchor.is_disputed() { DISPUTE_INTERVAL } else { period };
                anchor.stepped_at() > compared || env.mono().since(compared) > interval
            };
            if is_due {
                compared = env.mono();
                period = self.introduction_period();
                let mut round = pin!(self.introduce_again());
                // A reading is fresh for a shorter time than a silent peer delays the round.
                while env.until(env.mono().after(CHECK_INTERVAL), &mut round).await.is_none() {
                    self.update_clock();
                }
                self.update_clock();
                self.report_clocks();
            }
        }
    }

    /// Random in a large cluster, whose nodes would otherwise all introduce themselves at once after starting together.
    fn introduction_period(&self) -> Duration {
        if self.is_large() {
            self.inner.deps.env.jitter(INTRODUCE_EVERY * 2 / 3)
        } else {
            INTRODUCE_EVERY
        }
    }

    /// Records the clock reading in the reply of `peer` to an introduction sent at `asked`.
    pub(super) fn note_clock(&self, peer: NodeIndex, wall: WallTime, asked: MonoTime) {
        let deps = &self.inner.deps;
        let now = deps.env.mono();
        self.inner.anchor.lock().on_reading(peer, wall, asked, now);
        if now.since(asked) < REPORT_DELAY_MAX
            && let Some(name) = deps.cluster.view().node_name(peer)
        {
            self.inner.clocks.note(&deps.env, (peer, name), wall);
        }
        // Both visit every clock, so a large cluster leaves them to the periodic checks.
        if !self.is_large() {
            self.update_clock();
            self.report_clocks();
        }
    }

    pub(super) fn update_clock(&self) {
        let deps = &self.inner.deps;
        let mut anchor = self.inner.anchor.lock();
        let now = deps.env.mono();
        let machine = base(deps.env.machine_wall(), now);
        // Fewer than three clocks have no majority.
        let has_majority = deps.cluster.view().topology.node_indices().count() >= 3;
        if has_majority {
            anchor.update(machine, now);
        } else {
            *anchor = ClockAnchor::new(machine);
        }
        let is_unguarded =
            seeded_bug(Mutant::ClockStepFollowed) && are_close(machine, anchor.base());
        deps.env.go_by((has_majority && !is_unguarded).then(|| anchor.base()));
        deps.cluster.health.update(&[(Impairment::ClockDisputed, anchor.is_disputed())]);
    }

    /// Updates the conditions for wrong clocks.
    pub(super) fn report_clocks(&self) {
        let deps = &self.inner.deps;
        let view = deps.cluster.view();
        self.inner.clocks.retain(&deps.conditions, |node| view.topology.has(node));
        self.inner.clocks.look(&deps.env, &deps.conditions);
    }
}
