//! Reads and changes the topology for a client.
//!
//! Invariant: a change that clients can observe is answered only after the healthy nodes were asked to fetch it.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::change::{self, Change};
use atoll_protocol::identity::Role;
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::{KeyspaceEdit, Topology};
use atoll_protocol::wire::methods::CheckEdits;
use atoll_protocol::wire::{ChangeReport, Failure, Reply};
use bytes::Bytes;

use super::AdminService;
use super::alterations::Alteration;
use super::calls::{Context, Handler};
use crate::cluster::state::{Audience, DocumentForm};
use crate::control::topology::ChangeError;
use crate::deps::Deps;
use crate::request::grants::{hidden_from, hides_keyspaces};
use crate::request::service::reply::ReplyTo;

/// How often a pending keyspace drop checks whether the cluster's time is known.
const CLOCK_POLL: Duration = Duration::from_millis(50);

impl AdminService {
    pub(super) fn send_topology(&self, reply_to: ReplyTo) {
        let topology = self.cluster.view().topology.clone();
        let parts = self.parts.clone();
        self.tasks.spawn("client-request", async move {
            Form::WithScaling
                .answer(&parts.deps, Ok((ChangeReport::default(), topology)), reply_to)
                .await;
        });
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
                    let drop = match service.retention_end(*keep, deadline).await {
                        Ok(until) => KeyspaceEdit::Drop(until),
                        Err(failure) => return reply_to.fail(failure),
                    };
                    service
                        .change_keyspace(
                            &client,
                            keyspace,
                            Alteration { edits: &[drop], ..base },
                            deadline,
                        )
                        .await
                }
                change => {
                    let is_observable = change.is_observable();
                    let executed = service.changes.execute(change, expected, deadline).await;
                    if let Ok((_, topology)) = &executed
                        && is_observable
                    {
                        service.spread(topology, deadline).await;
                    }
                    executed
                }
            };
            form.answer(&service.parts.deps, changed, reply_to).await;
        });
    }

    /// The end of the retention period of a keyspace that is dropped now. A slow clock must not shorten `keep`.
    async fn retention_end(&self, keep: Duration, deadline: MonoTime) -> Result<WallTime, Failure> {
        let env = &self.env;
        if keep.is_zero() {
            return Ok(env.wall_bounds().map_or_else(|| env.wall(), |bounds| *bounds.start()));
        }
        let now = env.mono();
        let end = now.after(deadline.since(now) / 2);
        loop {
            if let Some(bounds) = env.wall_bounds() {
                return Ok(bounds.end().after(keep));
            }
            if env.mono() >= end {
                let reason =
                    "it reaches no peer to compare its clock with; check `atoll status`, and retry";
                return Err(self.parts.coordinator.not_serving(reason));
            }
            env.sleep(CLOCK_POLL).await;
        }
    }

    /// Waits for `epoch` for up to half of the remaining time: the client may have planned with another node's topology.
    async fn catch_up(&self, epoch: Epoch, deadline: MonoTime) {
        let now = self.env.mono();
        let reached = self.cluster.later_epoch(Epoch(epoch.0.saturating_sub(1)));
        self.env.until(now.after(deadline.since(now) / 2), reached).await;
    }

    /// Replaces the `lost` voters by force.
    pub(super) fn replace_voters(
        self: &Arc<Self>,
        lost: Vec<Name>,
        deadline: MonoTime,
        reply_to: ReplyTo,
    ) {
        let service = self.clone();
        reply_to.in_turn(move |reply_to| async move {
            let forced = service.epochs.replace_voters(&lost, deadline).await;
            if let Ok(topology) = &forced {
                service.spread(topology, deadline).await;
            }
            let forced = forced.map(|topology| (ChangeReport::default(), topology));
            Form::Nodes.answer(&service.parts.deps, forced, reply_to).await;
        });
    }
}

impl Handler for CheckEdits {
    async fn handle(&self, Context { admin, caller, .. }: &Context) -> Result<(), ChangeError> {
        let AdminService { env, cluster, .. } = &**admin;
        let (view, change) = (cluster.view(), Change::Edits(self.edits.clone()));
        let topology = view.topology.clone();
        let plan =
            env.blocking(move || change::plan(&change, &view.topology, &view.keyspaces)).await;
        let plan = plan.map_err(|mut rejection| {
            if hides_keyspaces(&topology, caller) {
                "the cluster refuses this change; the reason may name keyspaces, so only an admin certificate sees it"
                    .clone_into(&mut rejection.detail);
            }
            rejection
        })?;
        // Planning the moves can take seconds of CPU time, so other clients get no check of the size limits.
        if caller.is_admin() {
            admin.epochs.check(&topology, plan.edits).await?;
        }
        Ok(())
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
    /// Only the nodes of the topology.
    Nodes,
}

impl Form {
    async fn answer(
        self,
        deps: &Deps,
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
        let (client, known) = (reply_to.client().clone(), reply_to.known());
        // Send a joining node the whole topology: it stores this reply, and must have the same topology as the other nodes.
        let is_node = matches!(client.role, Role::Node { .. });
        let (reply, form) = match self {
            Self::Keyspace => {
                return reply_to
                    .send(&Reply::Keyspaces(report.keyspace.into_iter().collect()), Bytes::new());
            }
            Self::Report => (Reply::Changed(Ok(report)), DocumentForm::Operator),
            Self::WithScaling if is_node => (Reply::Topology, DocumentForm::Whole),
            Self::WithScaling => (Reply::Topology, DocumentForm::Operator),
            Self::Nodes => (Reply::Topology, DocumentForm::Nodes),
        };
        let document = deps.cluster.with_documents(&deps.env, Audience::Client, move |documents| {
            documents.for_client(&topology, form, known, &hidden_from(&client))
        });
        match document.await {
            Ok(document) => reply_to.send(&reply, document),
            Err(error) => reply_to.fail(Failure::Internal { detail: error.to_string() }),
        }
    }
}

/// The reply to a failed change, for a client that reads typed rejections.
pub(super) fn rejected(error: ChangeError) -> Reply {
    error.into_rejection().map_or_else(Reply::Failed, |rejection| Reply::Changed(Err(rejection)))
}
