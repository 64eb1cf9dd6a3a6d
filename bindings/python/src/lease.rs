//! A lease of the SDK, which the background thread renews.

use std::sync::Arc;

use pyo3::prelude::*;

#[pyclass(frozen, module = "atoll._native")]
pub(crate) struct Lease {
    pub(crate) held: Arc<atoll_client::Lease>,
    /// A forked child has no thread that renews or releases it.
    owner: u32,
}

impl Lease {
    pub(crate) fn new(held: atoll_client::Lease) -> Self {
        Self { held: Arc::new(held), owner: std::process::id() }
    }

    pub(crate) fn is_own(&self) -> bool {
        self.owner == std::process::id()
    }
}

#[pymethods]
impl Lease {
    /// The fencing number, which is greater than that of every earlier holder.
    #[getter]
    fn fence(&self) -> u64 {
        self.held.fence()
    }

    /// Whether this process acquired the lease and no longer holds it.
    fn _has_ended(&self) -> bool {
        self.is_own() && self.held.remaining().is_zero()
    }

    /// Seconds for which it is held without a further renewal; 0 once it is lost or released.
    #[getter]
    fn remaining(&self) -> f64 {
        if self.is_own() { self.held.remaining().as_secs_f64() } else { 0.0 }
    }
}
