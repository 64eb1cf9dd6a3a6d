//! Holds an attempt's place in the [`LinkGates`](atoll_protocol::dispatch::LinkGates) of its link.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use atoll_protocol::admission::Outcome;
use atoll_protocol::dispatch::Pass;
use atoll_protocol::wire::{Extensions, Failure, Request};

use super::Link;
use crate::runtime;

/// An admitted attempt. Dropping it tells the gate that the attempt was cancelled.
pub(crate) struct Admitted<'a> {
    link: &'a Link,
    pass: Option<Pass>,
}

impl Link {
    /// Admits an attempt, unless the requests ahead of it would make it miss its deadline.
    pub(crate) fn admit(
        &self,
        request: &Request,
        extensions: &Extensions,
        bytes: usize,
        now: Instant,
        timeout: Duration,
    ) -> Result<Admitted<'_>, Failure> {
        let pass: Option<Pass> = match &self.gates {
            Some(gates) => {
                gates.lock().admit(request, extensions, bytes, self.age(now), timeout)?
            }
            None => None,
        };
        Ok(Admitted { link: self, pass })
    }
}

impl Admitted<'_> {
    /// The refusals to report to the node.
    pub(crate) fn shed(&self) -> Option<NonZeroU32> {
        self.pass.as_ref()?.shed
    }

    /// Ends the attempt. Later calls do nothing.
    pub(crate) fn finish(&mut self, outcome: Outcome) {
        if let (Some(pass), Some(gates)) = (self.pass.take(), &self.link.gates) {
            let now = self.link.age(runtime::now());
            gates.lock().finish(pass, outcome, now);
        }
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.finish(Outcome::Dropped);
    }
}
