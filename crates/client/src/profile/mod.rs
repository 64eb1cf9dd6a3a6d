//! Request defaults and the profile file.
//!
//! [`Profile`] holds the defaults. `file.rs` parses a [`ProfileFile`], and `find.rs` locates it.
//!
//! Invariant: the defaults stay within one datacenter (`LOCAL_QUORUM`, no failover).

use std::time::Duration;

use atoll_protocol::dispatch::Reach;
use atoll_protocol::limits::KEY_TIMEOUT_DEFAULT;
use atoll_protocol::quorum::Level;

mod file;
mod find;

pub use file::{AdminFiles, ProfileError, ProfileFile, ProfileProblem, Role};
pub use find::find_profile;
#[cfg(test)]
pub(crate) use find::search_paths;

/// Default delay of a hedge. Two attempts fit in the default deadline, and each allows for
/// an intercontinental quorum (300 ms).
const ATTEMPT_TIMEOUT_DEFAULT: Duration = Duration::from_millis(400);

/// Default attempt limit: the usual number of replicas per datacenter.
const ATTEMPTS_MAX_DEFAULT: u32 = 3;

/// Whether `LOCAL_*` requests may fail over to another datacenter when the local one is
/// unavailable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DcFailover {
    /// Fail the request (the default). Local reads and writes always use the same datacenter.
    #[default]
    Never,
    /// Use the nearest other datacenter, and apply the consistency level there. Recent `LOCAL_*`
    /// writes to the original datacenter may not be visible yet.
    Allowed,
}

/// Default consistency levels, timeouts and retry limits for requests.
///
/// Set it for a client with [`ClientBuilder::profile`](crate::ClientBuilder::profile), or for one
/// handle with [`Keyspace::with`](crate::Keyspace::with). Individual requests can override the
/// level and the deadline.
///
/// ```
/// use std::time::Duration;
/// use atoll_client::{Level, Profile};
///
/// let fast = Profile::new().read_level(Level::LocalOne).deadline(Duration::from_millis(200));
/// assert_ne!(fast, Profile::default());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    pub(crate) read_level: Level,
    pub(crate) write_level: Level,
    pub(crate) deadline: Duration,
    pub(crate) attempt_timeout: Duration,
    pub(crate) attempts_max: u32,
    pub(crate) dc_failover: DcFailover,
}

impl DcFailover {
    /// The datacenters that may serve a request at `level`.
    pub(crate) fn reach(self, level: Level) -> Reach {
        match self {
            Self::Never => Reach::of(level),
            Self::Allowed => Reach::AllDcs,
        }
    }
}

impl Profile {
    /// Returns the defaults: `LOCAL_QUORUM`, a 1 s deadline, 3 attempts, a 400 ms attempt timeout
    /// and no datacenter failover.
    pub fn new() -> Self {
        Self {
            read_level: Level::LocalQuorum,
            write_level: Level::LocalQuorum,
            deadline: KEY_TIMEOUT_DEFAULT,
            attempt_timeout: ATTEMPT_TIMEOUT_DEFAULT,
            attempts_max: ATTEMPTS_MAX_DEFAULT,
            dc_failover: DcFailover::Never,
        }
    }

    /// Sets the consistency level of reads and writes. Defaults to `LOCAL_QUORUM`.
    #[must_use]
    pub fn level(self, level: Level) -> Self {
        Self { read_level: level, write_level: level, ..self }
    }

    /// Sets the consistency level of reads. Defaults to `LOCAL_QUORUM`.
    #[must_use]
    pub fn read_level(self, level: Level) -> Self {
        Self { read_level: level, ..self }
    }

    /// Sets the consistency level of writes. Defaults to `LOCAL_QUORUM`.
    #[must_use]
    pub fn write_level(self, level: Level) -> Self {
        Self { write_level: level, ..self }
    }

    /// Sets the total time allowed for a request, including retries. Defaults to 1 s. Nodes stop
    /// working on a request when its deadline expires.
    #[must_use]
    pub fn deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Sets how long to wait for a read reply or a new connection before trying another node.
    /// Defaults to 400 ms.
    ///
    /// The first attempt stays valid until the deadline, and the first successful reply is used. Scans,
    /// atomic batches and additions with a request ID are hedged after this time only if their node
    /// does not answer a probe either. Other writes are not hedged, because they could apply twice.
    #[must_use]
    pub fn attempt_timeout(self, attempt_timeout: Duration) -> Self {
        Self { attempt_timeout, ..self }
    }

    /// Sets the maximum number of attempts per request, including the first. Defaults to 3. Zero is
    /// treated as 1.
    #[must_use]
    pub fn attempts_max(self, attempts_max: u32) -> Self {
        Self { attempts_max: attempts_max.max(1), ..self }
    }

    /// Sets whether `LOCAL_*` requests may fail over to another datacenter. Defaults to
    /// [`DcFailover::Never`].
    #[must_use]
    pub fn dc_failover(self, dc_failover: DcFailover) -> Self {
        Self { dc_failover, ..self }
    }
}

impl Default for Profile {
    fn default() -> Self {
        Self::new()
    }
}
