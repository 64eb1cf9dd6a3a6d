//! Reports audit records that were lost with a node or a data directory.
//!
//! The topology lists removed nodes, and a directory's generation shows that it was replaced. Neither has a time, so each node stores
//! when it first noticed the loss. The lost records are older than that.
//!
//! Invariant: a loss is reported unless the query is known to start after it.

use std::cmp::Reverse;

use atoll_protocol::collections::{VecMap, VecSet, sort};
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{Node, Topology};
use atoll_protocol::wire::NodeReply;
use atoll_protocol::wire::methods::{AuditFilter, AuditPage};

use crate::deps::Deps;
use crate::healing::data_dir::Directory;
use crate::store::meta::AuditGap;
use crate::telemetry::audit::format_time;

/// The maximum number of removed nodes that one reply lists by name. For those removed earlier, it gives only their number.
const REMOVED_MAX: usize = 32;

/// The time at which each loss was detected, if known.
#[derive(Default)]
pub(super) struct Gaps(VecMap<AuditGap, WallTime>);

/// Starts a task that records the time of new losses of audit records at every topology change, so that these times do not depend
/// on when the log is read.
pub(super) fn start_watching(deps: &Deps, directory: &Directory) {
    let (deps, directory) = (deps.clone(), directory.clone());
    deps.tasks.clone().spawn_until_stopped("audit-gaps", async move {
        loop {
            let epoch = deps.cluster.view().topology.epoch();
            Gaps::update(&deps, &directory).await;
            deps.cluster.later_epoch(epoch).await;
        }
    });
}

impl Gaps {
    /// Reads the stored times, and adds those of new losses.
    pub(super) async fn update(deps: &Deps, directory: &Directory) -> Self {
        let view = deps.cluster.view();
        let mut gaps = VecSet::from_iter(refill(directory));
        for (epoch, _) in removed_nodes(&view.topology).into_iter().take(REMOVED_MAX) {
            gaps.insert(AuditGap::Removal(epoch));
        }
        if gaps.is_empty() {
            return Self::default();
        }
        let (meta, now) = (deps.meta.clone(), deps.env.wall());
        let dated = deps.env.blocking(move || meta.date_audit_gaps(&gaps, now)).await;
        dated.map(Self).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot store when audit records were lost");
            Self::default()
        })
    }

    /// The problem to report if this node has lost records that could match `filter`.
    pub(super) fn of_directory(
        &self,
        deps: &Deps,
        directory: &Directory,
        filter: &AuditFilter,
    ) -> Option<String> {
        let when = match deps.replica.standing() {
            ServingState::Filling => String::new(),
            _ => self.time_clause(refill(directory)?, filter)?,
        };
        Some(format!(
            "its data directory was replaced or restored{when}, and audit files are not replicated"
        ))
    }

    /// An error for each removed node whose records could match `filter`.
    pub(super) fn of_removed_nodes(
        &self,
        topology: &Topology,
        filter: &AuditFilter,
    ) -> Vec<NodeReply<AuditPage>> {
        let removed = removed_nodes(topology);
        let unnamed = removed.len().saturating_sub(REMOVED_MAX);
        let replies = (1..=REMOVED_MAX).zip(removed).filter_map(|(position, (epoch, node))| {
            let when = self.time_clause(AuditGap::Removal(epoch), filter)?;
            let mut detail = format!(
                "it was removed from the cluster{when}, and audit files are not replicated"
            );
            if position == REMOVED_MAX && unnamed > 0 {
                detail.push_str(&format!("; other removed nodes: {unnamed}"));
            }
            Some(NodeReply::new(node.name.clone(), topology.dc(node.dc)?.name.clone(), Err(detail)))
        });
        replies.collect()
    }

    /// Returns the text ` before TIME` for a message about `gap`, or an empty string if its time is unknown. Returns `None` if
    /// `filter` starts after the loss.
    fn time_clause(&self, gap: AuditGap, filter: &AuditFilter) -> Option<String> {
        let Some(time) = self.0.get(&gap).copied().map(format_time) else {
            return Some(String::new());
        };
        filter.since.as_ref().is_none_or(|since| *since < time).then(|| format!(" before {time}"))
    }
}

fn refill(directory: &Directory) -> Option<AuditGap> {
    let generation = directory.own().generation;
    (generation > 0).then_some(AuditGap::Refill(generation))
}

/// The removed nodes that may have run, with the epochs of their removal, newest first.
fn removed_nodes(topology: &Topology) -> Vec<(Epoch, &Node)> {
    let nodes = topology.nodes().iter().zip((0..).map(NodeIndex));
    let mut removed: Vec<_> = nodes
        .filter_map(|(node, index)| {
            let member = topology.member(index);
            // A large topology forgets the address and data directory of a removed node. Assume that such a node has run.
            let may_have_run = !member.never_came() || node.address.is_none();
            may_have_run.then_some((member.removed?, node))
        })
        .collect();
    sort::by_key(&mut removed, |(epoch, _)| Reverse(*epoch));
    removed
}
