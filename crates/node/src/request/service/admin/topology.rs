//! Reads and changes the topology for a client.

use std::sync::Arc;

use atoll_protocol::change::Change;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::Name;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Edit, KeyspaceEdit, Topology};
use atoll_protocol::wire::{ChangeReport, Failure, Reply};
use bytes::Bytes;

use super::AdminService;
use crate::control::topology::ChangeError;
use crate::request::service::grants::visible_to;
use crate::request::service::reply::ReplyTo;

impl AdminService {
    /// Answers with the topology, once it has `edits`.
    pub(super) fn edit_topology(
        self: &Arc<Self>,
        edits: Vec<Edit>,
        form: Form,
        deadline: MonoTime,
        reply_to: ReplyTo,
    ) {
        if edits.is_empty() {
            let topology = self.parts.deps.cluster.view().topology.clone();
            return form.answer(Ok((ChangeReport::default(), topology)), reply_to);
        }
        self.change(Change::Edits(edits), form, deadline, reply_to);
    }

    /// Carries out an operator's command.
    pub(super) fn change(
        self: &Arc<Self>,
        change: Change,
        form: Form,
        deadline: MonoTime,
        reply_to: ReplyTo,
    ) {
        let (service, client) = (self.clone(), reply_to.client().clone());
        reply_to.in_turn(move |reply_to| async move {
            let changed = match &change {
                Change::Keyspace { keyspace, edits, factors } => {
                    service.change_keyspace(&client, keyspace, edits, factors, deadline).await
                }
                Change::DropKeyspace { keyspace, keep } => {
                    let drop = KeyspaceEdit::Drop(service.parts.deps.env.wall().after(*keep));
                    service.change_keyspace(&client, keyspace, &[drop], &[], deadline).await
                }
                change => service.parts.changes.execute(change, deadline).await,
            };
            if let (Change::Password(_) | Change::Restore(_), Ok((_, topology))) =
                (&change, &changed)
            {
                service.spread(topology, deadline).await;
            }
            // The CLI repeats a removal until the node has left; the repeats are not logged.
            let is_repeated =
                |report: &ChangeReport| report.actions.is_empty() && !report.departing.is_empty();
            match &changed {
                Ok((report, _)) if is_repeated(report) => {}
                Ok(_) => tracing::warn!(%client, ?change, "an operator's change is made"),
                Err(error) => {
                    tracing::warn!(%client, ?change, %error, "an operator's change has failed")
                }
            }
            form.answer(changed, reply_to);
        });
    }

    /// Has other nodes vote in place of `lost` ones.
    pub(super) fn replace_voters(&self, lost: Vec<Name>, deadline: MonoTime, reply_to: ReplyTo) {
        tracing::warn!(client = %reply_to.client(), ?lost, "voters are to be replaced without a vote");
        let epochs = self.parts.epochs.clone();
        reply_to.in_turn(move |reply_to| async move {
            let forced = epochs.replace_voters(&lost, deadline).await;
            Form::Nodes
                .answer(forced.map(|topology| (ChangeReport::default(), topology)), reply_to);
        });
    }
}

/// How a change is answered, which depends on the request that asked for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// With what it has done, or a typed rejection; and the topology as for [`Form::WithScaling`].
    Report,
    /// With the changed keyspace.
    Keyspace,
    /// With the topology that operators read: without intents, and what has changed about keyspaces.
    WithScaling,
    /// With what clients of releases read whose datacenters never scale.
    WithoutScaling,
    /// With what clients of releases read that never move data.
    Nodes,
}

impl Form {
    fn answer(
        self,
        changed: Result<(ChangeReport, Arc<Topology>), ChangeError>,
        reply_to: ReplyTo,
    ) {
        let (report, topology) = match changed {
            Ok(changed) => changed,
            Err(error) if self == Self::Report => {
                let reply = error
                    .into_rejection()
                    .map_or_else(Reply::Failed, |rejection| Reply::Changed(Err(rejection)));
                return reply_to.send(&reply, Bytes::new());
            }
            Err(error) => return reply_to.fail(error.into()),
        };
        let visible = visible_to(&topology, reply_to.client());
        // A node that joins stores what it gets here, and must have the same topology as the others.
        let is_node = matches!(reply_to.client().role, Role::Node { .. });
        let (reply, document) = match self {
            Self::Keyspace => {
                (Reply::Keyspaces(report.keyspace.into_iter().collect()), Ok(Bytes::new()))
            }
            Self::Report => (Reply::Changed(Ok(report)), visible.to_operator_document()),
            Self::WithScaling if is_node => (Reply::Topology, topology.to_document()),
            Self::WithScaling => (Reply::Topology, visible.to_operator_document()),
            Self::WithoutScaling => (Reply::Topology, visible.to_client_document()),
            Self::Nodes => (Reply::Topology, visible.to_document_of_nodes()),
        };
        match document {
            Ok(document) => reply_to.send(&reply, document),
            Err(error) => reply_to.fail(Failure::Internal { detail: error.to_string() }),
        }
    }
}
