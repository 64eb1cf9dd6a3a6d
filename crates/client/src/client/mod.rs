//! The [`Client`] handle.
//!
//! `builder.rs` creates it and `admin.rs` adds the administrative methods.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::trace::TraceContext;

use crate::dispatch::{Counters, Dispatcher};
use crate::profile::{Profile, ProfileError, ProfileFile, Role};
use crate::request::Keyspace;
use crate::runtime;

mod environment;
mod admin;
mod builder;
mod change;
mod indexes;
mod methods;
mod raw;
mod session;

pub use builder::ClientBuilder;
pub use session::Session;

/// How long `close` waits for lease releases: a write in flight, a read and a delete at the default deadline.
const RELEASES_TIMEOUT: Duration = Duration::from_secs(3);

/// A client for one Atoll cluster.
///
/// Clones are cheap and share their connections, which close when the last handle is dropped.
///
/// ```no_run
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let client = atoll_client::Client::from_env()?.connect().await?;
/// let users = client.keyspace("default");
/// let written = users.put("u:42", "Ada").await?;
/// users.put("u:42", "Ada L.").after(written.context()).await?;
/// client.close().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    dispatcher: Arc<Dispatcher>,
    profile: Arc<Profile>,
}

impl Client {
    /// Returns a builder with the default settings.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::new()
    }

    /// Returns a builder with the settings in `file` and the certificate for `role`.
    ///
    /// # Errors
    /// Returns [`ProfileError::NoAdmin`] if `role` is admin and the file has no admin certificate.
    pub fn from_profile(file: &ProfileFile, role: Role) -> Result<ClientBuilder, ProfileError> {
        ClientBuilder::new().from_profile(file, role)
    }

    /// Returns a handle to the keyspace `name`. An invalid or unknown name is reported by the first
    /// request.
    pub fn keyspace(&self, name: &str) -> Keyspace {
        Keyspace::new(Arc::clone(&self.dispatcher), name, Arc::clone(&self.profile))
    }

    /// Returns the local datacenter: the configured one, or that of the nearest seed.
    pub fn dc(&self) -> &Name {
        self.dispatcher.own_dc()
    }

    /// Returns the number of data nodes in the cached topology. Sends no request.
    pub fn node_count(&self) -> usize {
        self.dispatcher.snapshot().nodes().count()
    }

    /// Returns the cumulative request counters, shared by all handles of this client. Cheap to
    /// call.
    ///
    /// ```no_run
    /// # fn show(client: &atoll_client::Client) {
    /// let counted = client.counters();
    /// println!("{} of {} requests were sent again", counted.retries, counted.requests);
    /// # }
    /// ```
    pub fn counters(&self) -> Counters {
        self.dispatcher.counters()
    }

    /// Creates a trace context for one request or several related requests.
    ///
    /// ```no_run
    /// # async fn show(client: atoll_client::Client) -> Result<(), atoll_client::Error> {
    /// let trace = client.begin_trace();
    /// client.keyspace("default").get("u:42").trace(trace).await?;
    /// println!("trace {}", trace.trace);
    /// # Ok(())
    /// # }
    /// ```
    pub fn begin_trace(&self) -> TraceContext {
        runtime::new_trace()
    }

    /// Closes the connections of all handles, waiting up to 100 ms to notify the nodes.
    ///
    /// It first waits up to 3 seconds for the release of dropped leases and cancelled acquisitions.
    ///
    /// Requests in flight fail as if the connection were lost. Later requests fail with
    /// [`Error::Closed`](crate::Error::Closed).
    pub async fn close(&self) {
        _ = tokio::time::timeout(RELEASES_TIMEOUT, self.dispatcher.releases.closed()).await;
        self.dispatcher.close().await;
    }
}

#[cfg(test)]
impl Client {
    pub(crate) fn dispatcher(&self) -> &Dispatcher {
        &self.dispatcher
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("cluster", self.dispatcher.snapshot().topology().cluster())
            .field("dc", self.dc())
            .finish_non_exhaustive()
    }
}
