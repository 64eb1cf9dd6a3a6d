//! Counts the wait of a request for the gateway against its timeout, and refuses it if too little remains. The node's admission
//! control decides on the others.

use std::time::Duration;

use atoll_protocol::limits::{
    KEY_TIMEOUT_DEFAULT, SCAN_TIMEOUT_DEFAULT, TRANSACTION_TIMEOUT_DEFAULT,
};
use atoll_protocol::topology::Right;
use hyper::http::request::Parts;

use super::api::{Api, Peer};
use super::endpoints::Operation;
use super::params::Options;
use super::problem::{Code, Problem};

/// `None` for an operation that is exempt.
fn default_timeout(operation: Operation) -> Option<Duration> {
    match operation {
        Operation::Changes
        | Operation::Indexes
        | Operation::Keyspaces
        | Operation::Keyspace
        | Operation::Status => None,
        Operation::Scan | Operation::Query => Some(SCAN_TIMEOUT_DEFAULT),
        Operation::Batch => Some(TRANSACTION_TIMEOUT_DEFAULT),
        _ => Some(KEY_TIMEOUT_DEFAULT),
    }
}

impl Api {
    /// Shortens the timeout in `options` by the time for which the request has waited to be accepted and read.
    pub(super) fn charge_wait(
        &self,
        operation: Operation,
        options: &mut Options,
        head: &Parts,
    ) -> Result<(), Problem> {
        let waited = Peer::of(head).arrival.waited(self.host.env().mono());
        let Some(default) = default_timeout(operation).filter(|_| !waited.is_zero()) else {
            return Ok(());
        };
        let timeout = options.timeout.unwrap_or(default);
        let left = timeout.saturating_sub(waited);
        // With less, a write would often end with an unknown outcome.
        if left < timeout / 4 {
            self.host.count_expired(if operation.is_read() { Right::Read } else { Right::Write });
            let detail = "not started: the request has waited too long for the gateway, whose CPU is saturated; retry later";
            return Err(Problem::new(Code::Overloaded, detail));
        }
        // The timeout of a batch applies to each of its operations.
        if operation != Operation::Batch {
            options.timeout = Some(left);
        }
        Ok(())
    }
}
