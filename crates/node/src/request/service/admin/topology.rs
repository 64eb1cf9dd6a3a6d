//! Reads and changes the topology for a client.

use std::sync::Arc;

use atoll_protocol::change::Change;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{KeyspaceEdit, Topology};
use atoll_protocol::wire::{ChangeReport, Failure, Reply};
use bytes::Bytes;

use super::AdminService;
use super::alterations::Alteration;
use crate::control::topology::ChangeError;
use crate::deps::Deps;
use crate::request::service::grants::visible_to;
use crate::request::service::reply::ReplyTo;

impl AdminService {
    pub(super) fn send_topology(&self, form: Form, reply_to: ReplyTo) {
        let topology = self.parts.deps.cluster.view().topology.clone();
        form.answer(Ok((ChangeReport::default(), topology)), reply_to);
    }

    /// Carries out an operator's command, if the topology is at the `expected` epoch.
    pub(super) fn change(
        self: &Arc<Self>,
        change: Change,
        expected: Option<Epoch>,
        form: Form,
        deadline: MonoTime,
        reply_to: ReplyTo,
    ) {
        let (service, client) = (self.clone(), reply_to.client().clone());
        reply_to.in_turn(move |reply_to| async move {
            if let Some(expected) = expected {
                service.catch_up(expected, deadline).await;
            }
            let base = Alteration { expected, ..Alteration::default() };
            let changed = match &change {
                Change::Keyspace { keyspace, edits, factors } => {
                    service
                        .change_keyspace(
                            &client,
                            keyspace,
                            Alteration { edits, factors, ..base },
                            deadline,
                        )
                        .await
                }
                Change::DropKeyspace { keyspace, keep } => {
                    let drop = KeyspaceEdit::Drop(service.parts.deps.env.wall().after(*keep));
                    service
                        .change_keyspace(
                            &client,
                            keyspace,
                            Alteration { edits: &[drop], ..base },
                            deadline,
                        )
                        .await
                }
                change => service.parts.changes.execute_at(change, expected, deadline).await,
            };
            if let (Change::Password(_) | Change::Restore(_), Ok((_, topology))) =
                (&change, &changed)
            {
                service.spread(topology, deadline).await;
            }
            form.answer(changed, reply_to);
        });
    }

    /// Waits for `epoch` for up to half of the remaining time: the client may have planned with another node's topology.
    async fn catch_up(&self, epoch: Epoch, deadline: MonoTime) {
        let Deps { env, cluster, .. } = &self.parts.deps;
        let now = env.mono();
        let reached = cluster.later_epoch(Epoch(epoch.0.saturating_sub(1)));
        env.until(now.after(deadline.since(now) / 2), reached).await;
    }

    /// Replaces the `lost` voters by force.
    pub(super) fn replace_voters(&self, lost: Vec<Name>, deadline: MonoTime, reply_to: ReplyTo) {
        let epochs = self.parts.epochs.clone();
        reply_to.in_turn(move |reply_to| async move {
            let forced = epochs.replace_voters(&lost, deadline).await;
            Form::Nodes
                .answer(forced.map(|topology| (ChangeReport::default(), topology)), reply_to);
        });
    }
}

/// The reply format of a change, which depends on the request variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::request::service) enum Form {
    /// A change report or a typed rejection, and the topology as for [`Form::WithScaling`].
    Report,
    /// The changed keyspace.
    Keyspace,
    /// The topology for operators, which omits intents and keyspace changes.
    WithScaling,
    /// The topology for clients that predate autoscaling.
    WithoutScaling,
    /// The topology for clients that predate data moves.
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
                return reply_to.send(&rejected(error), Bytes::new());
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

/// The reply to a failed change, for a client that reads typed rejections.
pub(super) fn rejected(error: ChangeError) -> Reply {
    error.into_rejection().map_or_else(Reply::Failed, |rejection| Reply::Changed(Err(rejection)))
}
