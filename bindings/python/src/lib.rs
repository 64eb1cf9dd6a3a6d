//! `atoll._native`: runs requests of the Rust SDK for the Python package. `atoll/_native.pyi` describes its interface.
//!
//! Requests run on one background thread per process, which never touches Python. A blocking caller waits without the GIL; an event
//! loop is woken through a socket, and collects all finished requests at once.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

mod completions;
mod connection;
mod request;
mod operation;
mod lookup;
mod pages;
mod options;
mod feed;
mod mirror;
mod outcome;
mod lease;
mod process;

use pyo3::prelude::*;

/// The version in the context of a serial key.
#[pyfunction]
fn version_of(context: &str) -> Option<u64> {
    Some(context.parse::<atoll_client::Context>().ok()?.version()?.0)
}

/// Return a new ID for once=. Additions and atomic batches with the same ID apply once, for ten minutes.
#[pyfunction]
fn request_id() -> String {
    atoll_client::RequestId::new().to_string()
}

// Locks are taken only while the GIL is held, so `fork` never copies one in its locked state.
#[pymodule(gil_used = true)]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("VERSION", env!("CARGO_PKG_VERSION"))?;
    module.add_class::<connection::Connection>()?;
    module.add_class::<completions::Completions>()?;
    module.add_class::<lease::Lease>()?;
    module.add_class::<feed::Feed>()?;
    module.add_class::<mirror::Mirror>()?;
    module.add_function(wrap_pyfunction!(version_of, module)?)?;
    module.add_function(wrap_pyfunction!(request_id, module)?)?;
    module.add_class::<request::Request>()
}
