//! The caller and the outcome of a request, for the audit log. `admin/actions.rs` describes the request itself.

use atoll_protocol::change::{Action, Reason};
use atoll_protocol::ids::Name;
use atoll_protocol::wire::{Failure, Reply};

use crate::cluster::net::Link;
use crate::telemetry::audit::{Caller, Outcome};

pub(super) fn caller_of(link: &dyn Link) -> Caller {
    let protocol = if link.is_in_process() { "http" } else { "quic" };
    Caller::new(protocol, Some(link.identity().role.clone()), link.remote().parse().ok())
}

pub(super) fn outcome_of(reply: &Reply) -> Outcome {
    match reply {
        Reply::Failed(failure @ Failure::Denied { .. }) => Outcome::Denied(failure.to_string()),
        Reply::Failed(failure) if failure.may_have_applied() => {
            Outcome::Unknown(failure.to_string())
        }
        Reply::Failed(failure) => Outcome::Failed(failure.to_string()),
        Reply::Changed(Err(rejection)) if rejection.reason == Reason::Undecided => {
            Outcome::Unknown(rejection.to_string())
        }
        Reply::Changed(Err(rejection)) => Outcome::Failed(rejection.to_string()),
        Reply::Changed(Ok(report)) => match report.actions.as_slice() {
            [Action { code, detail }]
                if code == Action::NO_SUCH_GRANT || code == Action::NO_SUCH_PASSWORD =>
            {
                Outcome::Failed(detail.clone())
            }
            _ => Outcome::Ok,
        },
        Reply::Repair(nodes) => unconfirmed(
            nodes.iter().filter(|report| report.told.is_err()).map(|report| &report.node),
        ),
        Reply::Hints(nodes) => unconfirmed(
            nodes.iter().filter(|report| report.told.is_err()).map(|report| &report.node),
        ),
        _ => Outcome::Ok,
    }
}

/// The outcome of a cluster-wide command, given the `nodes` that did not reply.
fn unconfirmed<'a>(nodes: impl Iterator<Item = &'a Name>) -> Outcome {
    let nodes: Vec<&str> = nodes.map(Name::as_str).collect();
    if nodes.is_empty() {
        Outcome::Ok
    } else {
        Outcome::Unknown(format!("not confirmed by {}", nodes.join(", ")))
    }
}
