//! Host name resolution.
//!
//! The system resolver may take longer than the connect timeout. A lookup therefore outlives the connection attempt that started
//! it, and the next attempt uses its result.
//!
//! Invariants
//! - At most one lookup per name is in flight, because each one occupies a thread.
//! - Results are not cached, because a name's addresses may change at any time.

use std::net::SocketAddr;
use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use parking_lot::Mutex;

use crate::runtime::env::BoxFuture;

/// A non-empty list of addresses, or an error message.
type Answer = Result<Arc<[SocketAddr]>, String>;

/// The lookups in flight.
#[derive(Default)]
pub(super) struct Names {
    lookups: Mutex<VecMap<String, Shared<BoxFuture<'static, Answer>>>>,
}

impl Names {
    /// All addresses of a `host:port`. An IP address needs no resolver, and no tokio runtime.
    ///
    /// # Errors
    /// The resolver's error message.
    ///
    /// # Cancellation
    /// The lookup goes on; the next caller gets its answer.
    pub(super) async fn resolve(&self, name: &str) -> Answer {
        if let Ok(address) = name.parse() {
            return Ok(Arc::new([address]));
        }
        let begin = || look_up(name.to_owned()).boxed().shared();
        let lookup = self.lookups.lock().entry(name.to_owned()).or_insert_with(begin).clone();
        let answer = lookup.await;
        self.lookups.lock().remove(name);
        answer
    }
}

async fn look_up(name: String) -> Answer {
    let found = tokio::net::lookup_host(&name).await;
    let found: Arc<[SocketAddr]> =
        found.map_err(|error| format!("cannot resolve {name}: {error}"))?.collect();
    if found.is_empty() { Err(format!("{name} has no address")) } else { Ok(found) }
}
