//! From names to addresses.
//!
//! The resolver of the system may take longer than a node waits for a peer. So a lookup goes on when the attempt to connect that began
//! it is given up, and the next attempt takes its answer.
//!
//! Invariants
//! - At most one lookup of a name is under way: the resolver holds a thread for as long as it takes.
//! - An answer is used once: where a name points may change at any time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::Shared;
use parking_lot::Mutex;

use crate::runtime::env::BoxFuture;

/// The addresses of a name, at least one; or why there are none.
type Answer = Result<Arc<[SocketAddr]>, String>;

/// Lookups under way.
#[derive(Default)]
pub(super) struct Names {
    lookups: Mutex<BTreeMap<String, Shared<BoxFuture<'static, Answer>>>>,
}

impl Names {
    /// All addresses of a `host:port`. An IP address needs no resolver, and no tokio runtime.
    ///
    /// # Errors
    /// What the resolver says.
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
