//! State that the connections of one client name share.

use std::collections::BTreeMap;
use std::sync::Arc;

use atoll_protocol::identity::Role;
use parking_lot::RwLock;

/// Entries up to which unused ones are kept, so that alternating clients do not need the write lock.
const CACHED_MAX: usize = 256;

/// A value for each client name.
pub struct PerClient<T>(RwLock<BTreeMap<Role, Arc<T>>>);

impl<T> Default for PerClient<T> {
    fn default() -> Self {
        Self(RwLock::default())
    }
}

impl<T> PerClient<T> {
    /// The value of `client`.
    pub fn get_or_insert(&self, client: &Role, create: impl FnOnce() -> T) -> Arc<T> {
        if let Some(entry) = self.0.read().get(client) {
            return entry.clone();
        }
        let mut entries = self.0.write();
        if entries.len() >= CACHED_MAX {
            entries.retain(|_, entry| Arc::strong_count(entry) > 1);
        }
        entries.entry(client.clone()).or_insert_with(|| Arc::new(create())).clone()
    }
}
