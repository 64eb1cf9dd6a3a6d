//! The topology for nodes and clients that ask, and changes of it.

use std::sync::Arc;

use atoll_protocol::ballot::BallotRequest;
use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Edit, Topology};
use atoll_protocol::wire::{
    Failure, Feature, Invalid, MoveRequest, PeerReply, Reply, ScaleRequest,
};
use bytes::Bytes;

use super::Service;
use super::reply::ReplyTo;
use crate::epochs::ChangeError;

impl Service {
    /// Answers another node that asks for a vote on the next epoch, or for this one.
    pub(super) async fn answer_on_epochs(
        &self,
        ballot: Option<BallotRequest>,
    ) -> (PeerReply, Bytes) {
        if let Some(ballot) = ballot {
            return (PeerReply::Ballot(self.parts.epochs.vote(ballot).await), Bytes::new());
        }
        match Form::Whole.of(&self.parts.deps.cluster.view().topology) {
            Ok(document) => (PeerReply::Topology, document),
            Err(failure) => (PeerReply::Failed(failure), Bytes::new()),
        }
    }

    /// Answers another node about partitions that change their owners.
    pub(super) async fn answer_on_moves(&self, request: MoveRequest) -> PeerReply {
        PeerReply::Moves(self.parts.moves.answer(request).await)
    }

    /// Answers another node about scaling.
    pub(super) async fn answer_on_scaling(&self, request: ScaleRequest) -> PeerReply {
        PeerReply::Scale(self.parts.scaling.answer(request).await)
    }

    /// Has the voters decide on `edits`, if there are any, and answers with what comes of it.
    pub(super) fn change_topology(
        &self,
        edits: Vec<Edit>,
        deadline: MonoTime,
        (reply_to, form): (ReplyTo, Form),
    ) {
        if edits.is_empty() {
            return form.answer(&self.parts.deps.cluster.view().topology, reply_to);
        }
        let needed = [
            (edits.iter().any(Edit::changes_keyspace), Feature::Keyspaces),
            (edits.iter().any(Edit::scales), Feature::Scaling),
            (edits.iter().any(Edit::moves_data), Feature::Moves),
            (true, Feature::Epochs),
        ];
        let mut needed = needed.into_iter().filter(|(is_needed, _)| *is_needed);
        let gone = edits.iter().filter_map(|edit| match edit {
            Edit::Lose { node } | Edit::Remove { node } => Some(node),
            _ => None,
        });
        let gone: Vec<&Name> = gone.collect();
        let checked = needed
            .try_for_each(|(_, feature)| self.check_versions_without(&gone, feature))
            .and_then(|()| self.check_factors(&edits));
        if let Err(failure) = checked {
            return reply_to.fail(failure);
        }
        tracing::warn!(client = %reply_to.client(), ?edits, "the topology is to be changed");
        let epochs = self.parts.epochs.clone();
        self.answer_with((reply_to, form), async move { epochs.change(edits, deadline).await });
    }

    /// Has other nodes vote in place of `lost` ones.
    pub(super) fn replace_voters(&self, lost: Vec<Name>, deadline: MonoTime, reply_to: ReplyTo) {
        tracing::warn!(client = %reply_to.client(), ?lost, "voters are to be replaced without a vote");
        let epochs = self.parts.epochs.clone();
        let change = async move { epochs.replace_voters(&lost, deadline).await };
        self.answer_with((reply_to, Form::Nodes), change);
    }

    /// Answers with the topology that a change leads to.
    fn answer_with(
        &self,
        (reply_to, form): (ReplyTo, Form),
        change: impl Future<Output = Result<Arc<Topology>, ChangeError>> + Send + 'static,
    ) {
        self.parts.deps.tasks.spawn("topology-change", async move {
            match change.await {
                Ok(topology) => form.answer(&topology, reply_to),
                Err(error) => reply_to.fail(error.into()),
            }
        });
    }

    /// Checks that every keyspace has enough nodes afterwards.
    fn check_factors(&self, edits: &[Edit]) -> Result<(), Failure> {
        let view = self.parts.deps.cluster.view();
        // What cannot be made at all is refused later, with its reason.
        let Ok(next) = view.topology.edited(edits) else { return Ok(()) };
        for keyspace in view.keyspaces.iter() {
            let wanted = keyspace.next_pairs(&view.topology);
            for (dc, factor) in keyspace.pairs(&view.topology).chain(wanted) {
                let (before, left) =
                    (view.topology.candidates(dc).len(), next.candidates(dc).len());
                if left < before && left < usize::from(factor) {
                    let dc = view.dc_name(dc).map_or("?", Name::as_str);
                    let name = view.topology.name_of(keyspace.id).unwrap_or(&keyspace.name);
                    let fix = match view.topology.is_in_use(keyspace.id) {
                        true => "add another node first".to_owned(),
                        false => format!(
                            "it was dropped, and can be restored: give its data up with `atoll keyspace erase {name}` first"
                        ),
                    };
                    let detail = format!(
                        "datacenter `{dc}` would have {left} nodes with data, and keyspace `{name}` has {factor} replicas there; \
                         {fix}"
                    );
                    return Err(Invalid::Message { detail }.into());
                }
            }
        }
        Ok(())
    }

    /// Checks that every node understands later epochs, and `feature` in them.
    pub(super) fn check_versions(&self, feature: Feature) -> Result<(), Failure> {
        self.check_versions_without(&[], feature)
    }

    /// The same, but for nodes that are lost, or `gone` after this change, if this one has never met them: it came after their end.
    fn check_versions_without(&self, gone: &[&Name], feature: Feature) -> Result<(), Failure> {
        let (cluster, directory) = (&self.parts.deps.cluster, &self.parts.directory);
        if cluster.all_know(feature) {
            return Ok(());
        }
        let view = cluster.view();
        let others = view.topology.node_indices().filter(|node| *node != cluster.own());
        let is_gone = |node| {
            view.topology.is_lost(node) || view.node_name(node).is_some_and(|of| gone.contains(&of))
        };
        // Who was added and never came cannot join with a release that does not read the topology.
        let may_come = |node: &NodeIndex| {
            let is_founder = view.topology.member(*node).added.is_none();
            directory.has_met(*node) || (is_founder && !is_gone(*node))
        };
        let older = others.filter(may_come).filter(|&node| !directory.knows(node, feature));
        let names: Vec<&str> =
            older.filter_map(|node| view.node_name(node)).map(|name| name.as_str()).collect();
        if names.is_empty() {
            return Ok(());
        }
        let detail = format!(
            "this is not possible while nodes run a release that does not know it, or were never connected: {}; upgrade or \
             start them first",
            names.join(", ")
        );
        Err(Invalid::Message { detail }.into())
    }
}

/// How much of a topology is answered.
#[derive(Clone, Copy, Debug)]
pub(super) enum Form {
    Whole,
    /// What operators read: all but what has changed about keyspaces.
    WithScaling,
    /// What clients of releases read whose datacenters never scale.
    WithoutScaling,
    /// What clients of releases read that never move data.
    Nodes,
}

impl Form {
    fn of(self, topology: &Topology) -> Result<Bytes, Failure> {
        let document = match self {
            Self::Whole => topology.to_document(),
            Self::WithScaling => topology.to_operator_document(),
            Self::WithoutScaling => topology.to_client_document(),
            Self::Nodes => topology.to_document_of_nodes(),
        };
        document.map_err(|error| Failure::Internal { detail: error.to_string() })
    }

    fn answer(self, topology: &Topology, reply_to: ReplyTo) {
        match self.of(topology) {
            Ok(document) => reply_to.send(&Reply::Topology, document),
            Err(failure) => reply_to.fail(failure),
        }
    }
}
