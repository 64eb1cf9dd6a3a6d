//! Answers a client's poll: probes the nodes, and adds up the progress of the leaders.

use std::sync::Arc;

use atoll_protocol::ids::{DcIndex, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::methods::SyncProgress;

use super::lead::{Lead, LeaderProgress};
use super::plan::{Obstacles, Plan, Runs};
use super::probe::Probe;
use super::{OTHER_TOPOLOGY, Syncs};
use crate::cluster::state::View;
use crate::runtime::join::join_all;

/// The reason reported for a node that is ready but still blocks the sync.
const FACTORS_CHANGE: &str = "it is completing a change of replication factors";

/// The results of probing all nodes.
#[derive(Default)]
struct Survey {
    ready: Runs,
    unready: Obstacles,
    /// The source's nodes that may have a keyspace that this node does not know.
    doubts: Obstacles,
}

impl Syncs {
    /// Continues the sync `id`, and reports its progress.
    pub(crate) async fn poll(
        self: &Arc<Self>,
        view: &Arc<View>,
        id: u64,
        source: DcIndex,
        targets: &[DcIndex],
        deadline: MonoTime,
    ) -> SyncProgress {
        let Survey { ready, unready, mut doubts } = self.survey(view, source, deadline).await;
        let lead =
            Lead { id, source, epoch: view.topology.epoch(), keyspaces: view.sets_digest(), ready };
        let mut progress = SyncProgress::default();
        let mut obstacles = Obstacles::new();
        let mut leaders: Vec<NodeIndex> = Vec::new();
        for &target in targets {
            leaders.extend(
                view.topology.holders_in(target).filter(|node| lead.ready.contains_key(node)),
            );
            let plan = Plan { view: view.clone(), source, target, ready: lead.ready.clone() };
            let count = view.topology.partitions().count();
            let (trees, awaited) = self.deps.env.walk(count, move || plan.summary()).await;
            progress.partitions += trees;
            obstacles.extend(awaited.into_iter().map(|node| {
                (node, unready.get(&node).map_or(FACTORS_CHANGE, String::as_str).to_owned())
            }));
        }
        let answers: Vec<Result<LeaderProgress, String>> =
            join_all(leaders.iter().map(|node| self.ask_leader(*node, &lead, deadline))).await;
        for (leader, answer) in leaders.into_iter().zip(answers) {
            match answer {
                Ok(led) => {
                    progress.synchronized += led.finished;
                    let name = view.node_name(leader).map_or("a peer", |name| name.as_str());
                    obstacles.extend(
                        led.obstacles
                            .into_iter()
                            .map(|(node, reason)| (node, format!("{reason} (reported by {name})"))),
                    );
                }
                Err(reason) => drop(obstacles.insert(leader, reason)),
            }
        }
        if progress.synchronized < progress.partitions {
            doubts.extend(obstacles);
        }
        progress.blocked_by = doubts
            .into_iter()
            .filter_map(|(node, reason)| Some((view.node_name(node)?.clone(), reason)))
            .collect();
        progress
    }

    async fn survey(&self, view: &View, source: DcIndex, deadline: MonoTime) -> Survey {
        let probe = Probe { planned: view.topology.epoch(), repaired: None };
        let deadline = self.halfway_to(deadline);
        let answers =
            join_all(view.topology.holders().map(|node| self.probe(node, &probe, deadline))).await;
        let sources: Vec<NodeIndex> = view.topology.holders_in(source).collect();
        let mut survey = Survey::default();
        for (node, answer) in view.topology.holders().zip(answers) {
            match answer {
                _ if view.topology.is_lost(node) => {
                    drop(survey.unready.insert(node, "it was declared lost".to_owned()))
                }
                Ok(ready) => {
                    survey.ready.insert(node, ready.run);
                    if ready.keyspaces != view.sets_digest() {
                        survey.doubts.insert(node, OTHER_TOPOLOGY.to_owned());
                    }
                }
                Err(reason) => drop(survey.unready.insert(node, reason)),
            }
        }
        if !sources.iter().any(|node| survey.ready.contains_key(node)) {
            survey.doubts.clone_from(&survey.unready);
        }
        survey.doubts.retain(|node, _| sources.contains(node));
        survey
    }

    async fn ask_leader(
        self: &Arc<Self>,
        node: NodeIndex,
        lead: &Lead,
        deadline: MonoTime,
    ) -> Result<LeaderProgress, String> {
        if node == self.deps.cluster.own() {
            self.lead(lead).await
        } else {
            self.call_peer(node, lead, self.halfway_to(deadline)).await
        }
    }

    /// The deadline of one step, which leaves time to report a node that does not answer.
    fn halfway_to(&self, deadline: MonoTime) -> MonoTime {
        let now = self.deps.env.mono();
        now.after(deadline.since(now) / 2)
    }
}
