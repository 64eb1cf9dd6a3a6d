//! Chooses the thread that computes a change, so that none holds a request thread for long.

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::redis::{NoScripts, ScriptEngine};
use atoll_protocol::time::MonoTime;

use super::KeyChanges;

/// The values above which programs are computed outside the request threads.
const LIGHT_BYTES: usize = 16 << 10;

/// What a computation may cost.
#[derive(Clone, Copy)]
pub(super) enum Cost {
    Light,
    Heavy,
    /// It has scripts of this keyspace, for a request with this deadline.
    Scripts(KeyspaceId, MonoTime),
}

impl Cost {
    /// For a program whose arguments and values have `bytes`.
    pub(super) fn of_bytes(bytes: usize) -> Self {
        if bytes > LIGHT_BYTES { Self::Heavy } else { Self::Light }
    }
}

impl KeyChanges {
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        cost: Cost,
        run: impl FnOnce(&dyn ScriptEngine) -> T + Send + 'static,
    ) -> T {
        match cost {
            Cost::Light => run(&NoScripts),
            Cost::Heavy => Box::pin(self.env.blocking(move || run(&NoScripts))).await,
            Cost::Scripts(keyspace, deadline) => {
                Box::pin(self.scripts.with_engine(keyspace, deadline, run)).await
            }
        }
    }
}
