//! Reloads renewed certificates while the client runs.
//!
//! 1. Before each dial, the files are reloaded if they have changed ([`Renewal::look`]).
//! 2. A link is replaced shortly before its earliest certificate expiry ([`replace_at`]). Requests
//!    in flight keep the old link.
//!
//! Invariant: invalid files leave the current credentials in place.

use std::sync::Arc;
use std::time::{Duration, Instant};

use atoll_protocol::time::WallTime;
use atoll_quic::{CredentialPaths, Credentials, Endpoint, Stamp};
use parking_lot::Mutex;

use crate::runtime;

/// How long before certificate expiry a link is replaced. Covers a request plus clock skew.
const BEFORE: Duration = Duration::from_secs(30);

/// The files of the client's own certificate. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Renewal {
    paths: Arc<CredentialPaths>,
    /// The files when they were last read.
    read: Arc<Mutex<Stamp>>,
}

impl Renewal {
    /// Watches `paths`. `stamp` must be taken before the files are read.
    pub(crate) fn new(paths: CredentialPaths, stamp: Stamp) -> Self {
        Self { paths: Arc::new(paths), read: Arc::new(Mutex::new(stamp)) }
    }

    /// Reloads the credentials of `endpoint` if the files have changed.
    pub(super) fn look(&self, endpoint: &Endpoint) {
        let stamp = Stamp::of(&self.paths);
        if std::mem::replace(&mut *self.read.lock(), stamp.clone()) == stamp {
            return;
        }
        let problem = match Credentials::load(&self.paths, runtime::wall()) {
            Ok(credentials) => {
                endpoint.set_credentials(&credentials).map_err(|error| error.to_string())
            }
            Err(problem) => Err(problem.to_string()),
        };
        if let Err(problem) = problem {
            tracing::warn!(problem, "the client's certificate was not loaded again");
            // They may not be complete yet.
            *self.read.lock() = Stamp::default();
        }
    }
}

/// Minimum lifetime of a link, regardless of certificate expiry.
const KEPT_MIN: Duration = Duration::from_secs(1);

/// When to replace a link whose earliest certificate expires at `end`. Close to expiry, this is
/// after half the remaining time.
pub(super) fn replace_at(end: WallTime) -> Instant {
    let left = end.as_micros().saturating_sub(runtime::wall().as_micros());
    let left = Duration::from_micros(left);
    runtime::now() + left.saturating_sub(BEFORE).max(left / 2).max(KEPT_MIN)
}
