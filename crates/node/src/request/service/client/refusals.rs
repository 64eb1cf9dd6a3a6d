//! Requests that were not admitted: counts them, audits denials, and slows down clients that are over a limit.
//!
//! A client that is refused at once sends its next request at once, and uses as much CPU time as before. So the refusal is delayed.

use std::time::Duration;

use atoll_protocol::identity::Role;
use atoll_protocol::limits::Limit;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Failure, Invalid};

use super::ClientService;
use super::admission::{Permission, Requirements};
use super::decode::Operation;
use crate::request::grants::first_refused;
use crate::request::service::audited::caller_of;
use crate::request::service::reply::ReplyTo;
use crate::telemetry::audit::{Action, Caller};

/// The longest time for which a refusal is delayed. A client then gets ten refusals per second for each request that it keeps in
/// flight.
const DELAY_MAX: Duration = Duration::from_millis(100);

impl ClientService {
    /// Refuses a request that arrived on a link.
    #[cold]
    pub(super) fn refuse(
        &self,
        operation: &Operation,
        request: &Requirements,
        failure: Failure,
        deadline: MonoTime,
        reply_to: ReplyTo,
    ) {
        let describe = || {
            let action = match operation {
                Operation::Admin(admin) => admin.action(&self.cluster.view()),
                _ => None,
            };
            (caller_of(&**reply_to.link()), action)
        };
        // The audit log names the keyspace whose grant is missing.
        let refused = first_refused(&self.cluster.view(), reply_to.client(), &request.uses)
            .map(|(used, _)| Requirements::data(&used.keyspace, used.right, request.kind));
        self.note_refusal(
            &reply_to.client().role,
            refused.as_ref().unwrap_or(request),
            &failure,
            describe,
        );
        let Some(delay) = self.delay_of(&failure, deadline) else { return reply_to.fail(failure) };
        let delayed = self.env.sleep(delay);
        self.tasks.spawn("delayed-refusal", async move {
            delayed.await;
            reply_to.fail(failure);
        });
    }

    /// Notes the refusal of a request from the Redis or memcached gateway.
    pub(super) fn note_gateway_refusal(
        &self,
        role: &Role,
        request: &Requirements,
        failure: &Failure,
    ) {
        self.note_refusal(role, request, failure, || {
            (Caller::new("gateway", Some(role.clone()), None), None)
        });
    }

    /// How long to delay a refusal. Leaves most of the timeout for a retry on another node.
    pub(super) fn delay_of(&self, failure: &Failure, deadline: MonoTime) -> Option<Duration> {
        matches!(failure, Failure::Overloaded { what: Limit::ClientRate | Limit::ClientShare, .. })
            .then(|| DELAY_MAX.min(deadline.since(self.env.mono()) / 4))
    }

    fn note_refusal(
        &self,
        role: &Role,
        request: &Requirements,
        failure: &Failure,
        describe: impl FnOnce() -> (Caller, Option<Action>),
    ) {
        let (accounts, audit) = (&self.accounts, &self.audit);
        let now = self.env.mono();
        match failure {
            Failure::Overloaded { what: Limit::ClientRate, .. } => {
                accounts.count(role, now, |counts| &mut counts.rate_limited);
            }
            Failure::Overloaded { what: Limit::ClientShare, .. } => {
                accounts.count(role, now, |counts| &mut counts.over_share);
                // Record this refusal as overload in the request metrics. Unlike a rate limit, it is a reason to add servers.
                if let Some(kind) = request.kind {
                    self.parts.record_latency(kind, now, Some(failure));
                }
            }
            Failure::Overloaded { .. } => {
                accounts.count(role, now, |counts| &mut counts.over_share);
            }
            Failure::Invalid(Invalid::UnknownKeyspace { name })
                if self.cluster.view().keyspace(name).is_none() => {}
            Failure::Denied { .. } | Failure::Invalid(Invalid::UnknownKeyspace { .. }) => {
                accounts.count(role, now, |counts| &mut counts.denied);
                let (general, reason): (Action, String) = match &request.permission {
                    Permission::Grant(keyspace, right) => (
                        Action::new(format!("data.{}", right.as_str())).on(keyspace),
                        format!("no {} grant", right.as_str()),
                    ),
                    Permission::Admin(operation) => (
                        Action::new("admin.request").with("operation", operation),
                        "not an admin".to_owned(),
                    ),
                    Permission::Anyone => return,
                };
                let (caller, action) = describe();
                audit.refuse(&caller, action.map_or(general, Action::without_details), &reason);
            }
            _ => {}
        }
    }
}
