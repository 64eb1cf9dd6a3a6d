//! A target node's part of a poll: it counts the finished trees that it leads, and starts a pass over the others.

use std::sync::Arc;

use atoll_protocol::ids::{DcIndex, Epoch};
use serde::{Deserialize, Serialize};

use super::copy::Pass;
use super::jobs::SharedJob;
use super::plan::{Obstacles, PlacedTree, Plan, Runs};
use super::{OTHER_TOPOLOGY, Syncs};
use crate::cluster::net::PeerMethod;
use crate::deps::Deps;

/// A peer-only call that asks a target node to sync the trees that it leads. All nodes that accept it compute the same leaders.
#[derive(Serialize, Deserialize)]
pub(crate) struct Lead {
    pub(super) id: u64,
    pub(super) source: DcIndex,
    pub(super) epoch: Epoch,
    /// A digest of the caller's keyspaces and their placement (`View::sets_digest`).
    pub(super) keyspaces: u64,
    pub(super) ready: Runs,
}

/// The progress of one leader.
#[derive(Serialize, Deserialize)]
pub(crate) struct LeaderProgress {
    pub(super) finished: u64,
    pub(super) obstacles: Obstacles,
}

impl PeerMethod for Lead {
    const NAME: &'static str = "repair.sync_lead";
    type Reply = Result<LeaderProgress, String>;
}

impl Syncs {
    pub(crate) async fn lead(self: &Arc<Self>, lead: &Lead) -> Result<LeaderProgress, String> {
        let Deps { env, cluster, tasks, .. } = &self.deps;
        let view = cluster.view();
        if view.topology.epoch() != lead.epoch || view.sets_digest() != lead.keyspaces {
            return Err(OTHER_TOPOLOGY.to_owned());
        }
        let plan =
            Plan { view, source: lead.source, target: cluster.own_dc(), ready: lead.ready.clone() };
        let own = cluster.own();
        let led = env.walk(plan.view.topology.partitions().count(), move || {
            let trees: Vec<PlacedTree> =
                plan.trees().filter(|tree| plan.leader(tree) == Some(own)).collect();
            (plan, trees)
        });
        let (plan, mut trees) = led.await;
        if cluster.view().regroupings() != plan.view.regroupings() {
            return Err(OTHER_TOPOLOGY.to_owned());
        }
        let total = trees.len();

        let shared: SharedJob = self.jobs.poll(lead.id, lead.source, env.mono())?;
        let mut job = shared.lock();
        if job.regroupings != plan.view.regroupings() {
            job.regroupings = plan.view.regroupings();
            job.copied.clear();
        }
        trees.retain(|tree| {
            job.copied.get(&tree.id).is_none_or(|nodes| !plan.is_majority(tree, plan.target, nodes))
        });
        let finished = (total - trees.len()) as u64;
        trees.retain(|tree| plan.awaited(tree).is_empty());
        if trees.is_empty() {
            return Ok(LeaderProgress { finished, obstacles: Obstacles::new() });
        }
        if !std::mem::replace(&mut job.is_copying, true) {
            let syncs: Arc<Self> = self.clone();
            let job: SharedJob = shared.clone();
            tasks.spawn_until_stopped("repair-sync", async move {
                Pass { syncs: &syncs, plan, job }.run(&trees).await
            });
        }
        Ok(LeaderProgress { finished, obstacles: job.obstacles.clone() })
    }
}
