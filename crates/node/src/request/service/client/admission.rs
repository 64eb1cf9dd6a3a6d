//! Admission: the checks that every client request passes, whether it came over QUIC, from the in-process SDK or from a gateway.
//!
//! 1. The caller's role allows the request.
//! 2. The node is not stopping, and is below its rate limit.
//! 3. A node that has just started delays the request until it has heard from its peers.
//! 4. The node is a member of the cluster, and the caller has the grant for each keyspace.
//! 5. The caller is within its own rate limit and the per-client cap of an overloaded node.
//! 6. The request would not wait in queues beyond its deadline.

use std::sync::atomic::Ordering;

use atoll_protocol::directory::ServingState;
use atoll_protocol::identity::Identity;
use atoll_protocol::ids::Name;
use atoll_protocol::limits::Limit;
use atoll_protocol::quorum::Level;
use atoll_protocol::sharing::{SLOW_LOCAL, SLOW_REMOTE, Step};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::wire::{Access, BATCH_KEYS_MAX, Class, Failure, Rule};

use super::ClientService;
use super::load::KeyRequest;
use crate::cluster::state::View;
use crate::request::accounts::{Demand, Load, Slot};
use crate::request::coordinator::overloaded;
use crate::request::grants::{KeyspaceUse, check_grant, first_refused, unknown};
use crate::telemetry::request_latency::RequestKind;

/// The properties of a request that admission checks.
pub(super) struct Requirements {
    pub(super) permission: Permission,
    /// If it has several keyspaces: its operations in each. `permission` is that of the first.
    pub(super) uses: Vec<KeyspaceUse>,
    class: Class,
    /// Its label in the latency metrics. The rate limit refuses only requests that have one.
    pub(super) kind: Option<RequestKind>,
    /// The number of its operations.
    pub(super) count: usize,
    pub(super) step: Step,
    /// Whether the request is answered synchronously, and so is not counted as in flight.
    pub(super) is_immediate: bool,
    pub(super) keys: Option<KeyRequest>,
}

/// An owned [`Rule`].
pub(super) enum Permission {
    Anyone,
    Grant(Name, Right),
    Admin(&'static str),
}

/// Why a request cannot be executed now.
pub(super) enum NotAdmitted {
    Refused(Failure),
    RateLimited(RequestKind),
    Stopping,
    /// The node is still starting. [`ClientService::admit_after_start`] may admit the request later.
    Starting,
}

impl From<Access<'_>> for Requirements {
    fn from(Access { rule, class }: Access<'_>) -> Self {
        let permission = match rule {
            Rule::Anyone => Permission::Anyone,
            Rule::Grant(keyspace, right) => Permission::Grant(keyspace.clone(), right),
            Rule::Admin(operation) => Permission::Admin(operation),
        };
        Self {
            permission,
            uses: Vec::new(),
            class,
            kind: None,
            count: 1,
            step: Step::Other,
            is_immediate: false,
            keys: None,
        }
    }
}

impl Requirements {
    /// For a request that reads or writes the records of `keyspace`.
    pub(super) fn data(keyspace: &Name, right: Right, kind: Option<RequestKind>) -> Self {
        let rule = Rule::Grant(keyspace, right.min(Right::Write));
        Self { kind, ..Access { rule, class: Class::Data }.into() }
    }
}

impl ClientService {
    /// Decides whether a request of `caller` that arrived at `at` is executed now. `key` is empty unless it has exactly one.
    pub(super) fn admit(
        &self,
        view: &View,
        caller: &Identity,
        request: &Requirements,
        key: &[u8],
        at: MonoTime,
    ) -> Result<Option<Slot>, NotAdmitted> {
        if let Permission::Admin(operation) = request.permission
            && !caller.is_admin()
        {
            return Err(NotAdmitted::Refused(deny(caller, operation)));
        }
        if self.is_draining() {
            return Err(NotAdmitted::Stopping);
        }
        let is_data = request.class == Class::Data;
        if is_data
            && !self.is_below_cap(request, at)
            && let Some(kind) = request.kind
        {
            return Err(NotAdmitted::RateLimited(kind));
        }
        if self.is_on_hold(request.class)
            || is_data && self.replica.standing() == ServingState::Undecided
        {
            return Err(NotAdmitted::Starting);
        }
        self.check_view(view, caller, request, key, at).map_err(NotAdmitted::Refused)
    }

    /// Waits for the node's start, and completes the admission of a request that got [`NotAdmitted::Starting`].
    pub(super) async fn admit_after_start(
        &self,
        caller: &Identity,
        request: &Requirements,
        key: &[u8],
        deadline: MonoTime,
    ) -> Result<Option<Slot>, Failure> {
        if !self.is_on_hold(request.class) {
            self.parts.wait_for_start(deadline).await?;
        } else if !self.parts.directory.awaits_cluster() {
            // The wait for a cluster has no time limit, so it is skipped: the client needs time for another node.
            self.replica.decided(deadline).await;
        }
        self.check_view(&self.cluster.view(), caller, request, key, self.env.mono())
    }

    /// The failure to reply with; `None` if the request only has to wait.
    pub(super) fn refusal(&self, obstacle: NotAdmitted, at: MonoTime) -> Option<Failure> {
        match obstacle {
            NotAdmitted::Refused(failure) => Some(failure),
            NotAdmitted::RateLimited(kind) => {
                let failure = overloaded(Limit::OperationsInflight);
                self.parts.record_latency(kind, at, Some(&failure));
                Some(failure)
            }
            NotAdmitted::Stopping => Some(self.is_stopping()),
            NotAdmitted::Starting => None,
        }
    }

    /// Counts one item of an admitted batch against the rate limit.
    pub(super) fn check_cap(&self, at: MonoTime) -> Result<(), Failure> {
        self.parts
            .scaling
            .admits(at)
            .then_some(())
            .ok_or_else(|| overloaded(Limit::OperationsInflight))
    }

    fn is_below_cap(&self, request: &Requirements, at: MonoTime) -> bool {
        match request.step {
            Step::Overwrite => self.parts.scaling.admits_overwrite(at),
            _ => self.parts.scaling.admits(at),
        }
    }

    /// The checks that depend on the topology.
    fn check_view(
        &self,
        view: &View,
        caller: &Identity,
        request: &Requirements,
        key: &[u8],
        at: MonoTime,
    ) -> Result<Option<Slot>, Failure> {
        self.check_membership(view, request.class)?;
        let data: Option<(&Name, Right)> = match &request.permission {
            Permission::Grant(keyspace, right) => {
                let is_scan = *right == Right::Read && request.kind.is_none();
                if self.cluster.is_duplicate.load(Ordering::Relaxed) && !is_scan {
                    return Err(self.parts.not_serving(
                        "it has founded a second cluster with this name; see `atoll status`",
                    ));
                }
                if self.parts.hides_all_keyspaces(&view.topology, caller) {
                    return Err(unknown(keyspace));
                }
                check_grant(view, caller, keyspace, *right)?;
                if let Some((_, failure)) = first_refused(view, caller, &request.uses) {
                    return Err(failure);
                }
                let widest = self.widest_use(view, &request.uses).unwrap_or((keyspace, *right));
                (request.class == Class::Data).then_some(widest)
            }
            // Discovery requests are exempt from client limits, so that a client over its limit can still find the nodes.
            _ if request.class == Class::Discovery => return Ok(None),
            Permission::Anyone | Permission::Admin(_) => None,
        };
        let count = u32::try_from(request.count.clamp(1, BATCH_KEYS_MAX)).unwrap_or(u32::MAX);
        let is_local = view.topology.dcs().len() == 1
            || matches!(request.kind, Some(RequestKind::Get(level) | RequestKind::Put(level)) if level.is_local());
        let slow_after = if is_local { SLOW_LOCAL } else { SLOW_REMOTE };
        let load: Option<Load> = data
            .zip(request.keys)
            .and_then(|(data, keys)| self.load_of(view, data, keys, count as usize));
        let sampled_key =
            if data.is_some_and(|(name, _)| self.is_abroad(view, name)) { &[] } else { key };
        let demand = Demand {
            data,
            uses: &request.uses,
            key,
            sampled_key,
            count,
            step: request.step,
            is_immediate: request.is_immediate,
            slow_after,
            load,
        };
        self.accounts.charge(view, &caller.role, demand, at).inspect_err(|failure| {
            if let Some(load) = load
                && let Failure::Overloaded {
                    what: Limit::OperationsInflight | Limit::OutboxFrames,
                    ..
                } = failure
            {
                self.count_shed(load.class, failure, at);
            }
        })
    }

    /// Whether a residency rule excludes this datacenter. `atoll top` samples the keys of such a keyspace only at home.
    pub(super) fn is_abroad(&self, view: &View, keyspace: &Name) -> bool {
        let own = self.cluster.own_dc();
        view.topology.has_residency()
            && view.keyspace(keyspace).is_some_and(|found| view.topology.excludes(found.id, own))
    }
}

/// The metrics label of a request that needs `right`.
pub(super) fn kind_of(right: Right, level: Level) -> RequestKind {
    if right == Right::Read { RequestKind::Get(level) } else { RequestKind::Put(level) }
}

fn deny(caller: &Identity, operation: &str) -> Failure {
    let failure = Failure::Denied {
        operation: operation.to_owned(),
        needed: format!(
            "an admin certificate (this one is {caller}); make one with `atoll cert admin`"
        ),
    };
    tracing::warn!(client = %caller, %failure, "request denied");
    failure
}
