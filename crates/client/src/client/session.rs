//! Sessions: per-key consistency guarantees across requests and datacenters (promise P4).

use std::fmt;

use atoll_protocol::ids::Name;
use bytes::Bytes;

use super::Client;
use crate::request::Keyspace;
use crate::session::{Past, SessionToken};

/// A sequence of requests with per-key session guarantees: read-your-writes, monotonic reads,
/// monotonic writes and writes-follow-reads.
///
/// The guarantees hold at any consistency level and in any datacenter. A request that cannot meet
/// them fails with [`ErrorKind::SessionBehind`](crate::ErrorKind::SessionBehind) instead of
/// returning stale data. They do not cover concurrent requests or unacknowledged writes. Clones are
/// cheap and share one session.
///
/// A request contacts more replicas than its level requires only if those are behind the session. A
/// `LOCAL_*` request may then read from another datacenter.
///
/// A session tracks up to [10,000 keys](atoll_protocol::limits::SESSION_KEYS_MAX) and never evicts
/// one. A request for an additional key fails with
/// [`Error::SessionFull`](crate::Error::SessionFull) without being sent. Use
/// [`forget`](Self::forget) to make room.
///
/// ```no_run
/// # async fn show(client: atoll_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use atoll_client::{Level, SessionToken};
///
/// let session = client.session();
/// session.keyspace("default").put("u:42", "Ada").await?;
/// let token = session.token().to_string();
///
/// // Perhaps in another process, at a client of another datacenter:
/// let session = client.session_from(token.parse::<SessionToken>()?);
/// let found = session.keyspace("default").get("u:42").level(Level::One).await?;
/// assert!(!found.is_none());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Session {
    client: Client,
    past: Past,
}

impl Client {
    /// Starts an empty session.
    pub fn session(&self) -> Session {
        Session { client: self.clone(), past: Past::default() }
    }

    /// Resumes a session from a token that was created for this cluster.
    pub fn session_from(&self, token: SessionToken) -> Session {
        Session { client: self.clone(), past: Past::new(token) }
    }
}

impl Session {
    /// Returns a handle to the keyspace `name` whose requests belong to this session.
    pub fn keyspace(&self, name: &str) -> Keyspace {
        self.client.keyspace(name).within(self.past.clone())
    }

    /// Exports the session's state for [`Client::session_from`]. The original and the resumed
    /// session continue independently.
    pub fn token(&self) -> SessionToken {
        self.past.token()
    }

    /// Returns the number of keys that the session tracks.
    pub fn keys(&self) -> usize {
        self.past.keys()
    }

    /// Stops tracking a key, which frees its slot and discards its session guarantees.
    pub fn forget(&self, keyspace: &str, key: impl AsRef<[u8]>) {
        if let Ok(name) = Name::new(keyspace) {
            self.past.forget(&name, &Bytes::copy_from_slice(key.as_ref()));
        }
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("keys", &self.keys()).finish_non_exhaustive()
    }
}
