//! Checks whether a node that is about to be declared lost is still reachable from this node or others.

use std::time::Duration;

use atoll_protocol::change::{Reason, Rejection};
use atoll_protocol::collections::sort;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{PeerReply, PeerRequest};
use futures_util::future::join;

use super::{Changes, names};
use crate::cluster::state::View;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;

/// The maximum wait for a probe: a round trip of 300 ms, and as much again for a busy machine.
const PROBE_TIMEOUT: Duration = Duration::from_millis(600);

/// The maximum number of other nodes asked to probe, in case only this node's link is down.
const WITNESSES_MAX: usize = 8;

impl Changes {
    /// Whether `node` is currently reachable from this node.
    pub async fn reaches(&self, node: NodeIndex) -> bool {
        let Deps { env, cluster, peers, .. } = &self.deps;
        let deadline = env.mono().after(PROBE_TIMEOUT);
        node == cluster.own()
            || (cluster.view().topology.has(node)
                && peers.invoke(node, &PeerRequest::Probe, deadline).await.is_ok())
    }

    /// Checks that none of the `lost` nodes answers.
    pub(super) async fn check_silent(
        &self,
        view: &View,
        lost: &[NodeIndex],
        deadline: MonoTime,
    ) -> Result<(), Rejection> {
        let answers =
            join_all(lost.iter().map(|node| self.answers(view, *node, lost, deadline))).await;
        let running: Vec<NodeIndex> = lost
            .iter()
            .zip(answers)
            .filter_map(|(node, answers)| answers.then_some(*node))
            .collect();
        if running.is_empty() || seeded_bug(Mutant::RunningNodeLost) {
            return Ok(());
        }
        let detail = format!(
            "these nodes answer, so they are not lost: {}. Check the name. To take a running node out, use `atoll topology remove`, \
             `replace` or `remove-dc` without --lost, which hand its data over; or stop it first",
            names(view, &running)
        );
        Err(Rejection::new(Reason::NodeAnswers, detail))
    }

    async fn answers(
        &self,
        view: &View,
        node: NodeIndex,
        lost: &[NodeIndex],
        deadline: MonoTime,
    ) -> bool {
        let Deps { env, cluster, peers, .. } = &self.deps;
        let can_probe = |other: &NodeIndex| {
            *other != cluster.own() && !lost.contains(other) && self.deps.lives(*other)
        };
        let mut witnesses: Vec<NodeIndex> =
            view.topology.node_indices().filter(can_probe).collect();
        let dc_of = |node| view.topology.node(node).map(|node| node.dc);
        sort::by_key(&mut witnesses, |witness| dc_of(*witness) != dc_of(node));
        let (request, until) =
            (PeerRequest::Reach(node), deadline.min(env.mono().after(PROBE_TIMEOUT * 2)));
        let asked = witnesses
            .iter()
            .take(WITNESSES_MAX)
            .map(|witness| peers.invoke(*witness, &request, until).into_future());
        let (directly, told) = join(self.reaches(node), join_all(asked)).await;
        directly || told.iter().any(|told| matches!(told, Ok((PeerReply::Reached(true), _))))
    }
}
