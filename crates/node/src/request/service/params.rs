//! The parameters that a request has besides its message: deadline, local datacenter, trace context, expected keyspace and expiry bound.

use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::DcIndex;
use atoll_protocol::keyspace::{ExpectedKeyspace, Keyspace};
use atoll_protocol::time::{ExpiryBound, MonoTime};
use atoll_protocol::trace::TraceContext;
use atoll_protocol::wire::Invalid;

use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::telemetry::Arrival;

/// The timeout of a request that specifies none.
pub(super) const BUDGET_DEFAULT: Duration = Duration::from_secs(1);

/// The maximum timeout of a request.
const BUDGET_MAX: Duration = Duration::from_secs(60);

/// The parameters of one request.
#[derive(Clone, Copy)]
pub(super) struct RequestParams {
    /// The datacenter that `LOCAL` means.
    pub(super) local: DcIndex,
    /// When the client stops waiting.
    pub(super) deadline: MonoTime,
    pub(super) arrival: Arrival,
    /// The keyspace that the request was prepared for, if it says so.
    pub(super) expected: Option<ExpectedKeyspace>,
    /// What the expiry time of a put means.
    pub(super) expiry_bound: ExpiryBound,
}

impl RequestParams {
    /// The parameters of the request in `frame`, which has just arrived.
    pub(super) fn new(deps: &Deps, frame: &Frame, trace: Option<TraceContext>) -> Self {
        let at = deps.env.mono();
        let deadline = at.after(frame.budget.unwrap_or(BUDGET_DEFAULT).min(BUDGET_MAX));
        Self {
            local: deps.cluster.own_dc(),
            deadline,
            arrival: Arrival { at, trace },
            expected: None,
            expiry_bound: ExpiryBound::Exact,
        }
    }

    /// Checks that `found`, the keyspace with the requested name, is the expected one.
    pub(super) fn check_keyspace(&self, found: &Keyspace) -> Result<(), Invalid> {
        let expected = self.expected.filter(|_| !seeded_bug(Mutant::ExpectedKeyspaceIgnored));
        expected.map_or(Ok(()), |expected| expected.check(found))
    }
}
