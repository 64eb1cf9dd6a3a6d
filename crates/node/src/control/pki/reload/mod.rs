//! Reloads a running node's certificates when their files change, and warns before they expire.
//!
//! ```text
//! files ──changed, or SIGHUP──▶ load, check ──▶ endpoint: handshakes from now on
//!                                   │ wrong         └─▶ links that showed the old ones are replaced (`membership/dial.rs`)
//!                                   ▼
//!                     a condition; the old ones stay in use
//! ```
//!
//! 1. The files are polled once a second. Changed files may be half written, so they are loaded only once two consecutive polls
//!    agree. This includes the revocation list (`revocations.rs`).
//! 2. Links are closed when the peer's certificate expires.
//! 3. A condition is raised if this node's certificate, its CA or a connected client's certificate expires within
//!    [`WARN_BEFORE`]. Other nodes report their own certificates.
//!
//! Invariant: credentials that cannot be used never replace ones that can.

mod report;
mod revocations;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::VecMap;
use atoll_protocol::identity::Identity;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::wire::methods::GatewayCertificate;
use atoll_quic::{
    CredentialPaths, Credentials, Ended, Endpoint, Look, PeerVerifier, Revoked, Stamp,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::control::pki::issue::rfc3339;
use crate::deps::Deps;
use crate::healing::data_dir::Directory;
use crate::runtime::workers::{Next, Report, Worker};

use revocations::RevocationSender;

/// How long before a certificate's expiry the warning starts.
const WARN_BEFORE: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// How often files and expiry dates are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Time after which files that were refused are tried again although they have not changed: a certificate may become valid.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The maximum number of clients with an expiry warning, and of those reported per issuer.
const CLIENTS_MAX: usize = 16;

/// How long a client's expiry warning remains after its last connection closes.
const CLIENT_KEPT: Duration = Duration::from_secs(60 * 60);

/// The credentials of one node. Cheap to clone.
#[derive(Clone)]
pub struct Certificates {
    inner: Arc<Inner>,
}

/// The credentials that a node loaded at startup.
pub struct Loaded {
    /// The node's QUIC endpoint.
    pub endpoint: Endpoint,
    /// The paths of the credential files.
    pub paths: CredentialPaths,
    /// The state of the files just before they were read, for detecting changes.
    pub stamp: Stamp,
    /// The loaded credentials.
    pub credentials: Credentials,
    /// The lists of revoked certificates in the metadata.
    pub stored: Revoked,
}

struct Inner {
    deps: Deps,
    endpoint: Endpoint,
    paths: CredentialPaths,
    /// The credentials in use.
    own: Mutex<Credentials>,
    gateway: Mutex<Option<GatewayCertificate>>,
    gateway_not_after: Mutex<Option<WallTime>>,
    /// The clients with an expiry warning, and when each was last connected.
    clients: Mutex<BTreeMap<Identity, MonoTime>>,
    /// Notified to force a reload, even if the files are unchanged.
    reload_requested: Notify,
    /// The lists of revoked certificates that are in the metadata.
    stored: Mutex<Revoked>,
}

/// The worker that polls for changed files and expiring certificates.
struct Watcher {
    certificates: Certificates,
    /// The state of the files at the last attempt to load them.
    tried: Stamp,
    /// The time of that attempt, if it failed.
    refused: Option<MonoTime>,
    /// The state of the files at the last poll.
    seen: Stamp,
    /// The revocation lists that open links were last checked against.
    compared: Revoked,
}

impl Certificates {
    /// Starts the workers that watch the files and propagate revocations to other nodes.
    pub fn start(deps: &Deps, _directory: Directory, loaded: Loaded) -> Self {
        let Loaded { endpoint, paths, stamp, credentials, stored } = loaded;
        let (clients, reload_requested) = (Mutex::default(), Notify::new());
        let own = Mutex::new(credentials.clone());
        let stored = Mutex::new(stored);
        let deps = deps.clone();
        let gateway_not_after = Mutex::default();
        let inner = Inner {
            deps,
            endpoint,
            paths,
            own,
            gateway: Mutex::default(),
            gateway_not_after,
            clients,
            reload_requested,
            stored,
        };
        let certificates = Self { inner: Arc::new(inner) };
        let watcher = Watcher {
            certificates: certificates.clone(),
            tried: stamp.clone(),
            refused: None,
            seen: stamp,
            compared: credentials.revoked().clone(),
        };
        let Deps { workers, tasks, .. } = &certificates.inner.deps;
        workers.start(tasks, "certificates", watcher);
        let sent = VecMap::new();
        let sender = RevocationSender { certificates: certificates.clone(), sent };
        workers.start(tasks, "revocations", sender);
        certificates
    }

    /// Requests an immediate reload, even if the files are unchanged.
    pub fn reload(&self) {
        self.inner.reload_requested.notify_one();
    }

    /// The current verifier of client certificates.
    pub fn peer_verifier(&self) -> PeerVerifier {
        self.inner.endpoint.peer_verifier()
    }

    /// When the node's certificate expires.
    pub fn not_after(&self) -> WallTime {
        self.inner.own.lock().not_after()
    }

    /// When the CA that issued the node's certificate expires.
    pub(crate) fn ca_not_after(&self) -> Option<WallTime> {
        self.inner.own.lock().issuer_not_after()
    }

    /// The earliest expiry among the certificates of the connected clients and admins.
    pub(crate) fn clients_not_after(&self) -> Option<WallTime> {
        let all = self.inner.endpoint.clients_until(WallTime::from_micros(u64::MAX));
        all.into_values().min()
    }

    /// When the gateways' certificate expires, if they use TLS.
    pub(crate) fn gateway_not_after(&self) -> Option<WallTime> {
        *self.inner.gateway_not_after.lock()
    }

    pub(crate) fn set_gateway_not_after(&self, not_after: WallTime) {
        *self.inner.gateway_not_after.lock() = Some(not_after);
    }

    /// Raises and clears the conditions for expiring and revoked certificates.
    pub fn warn(&self) {
        let own = self.inner.own.lock().clone();
        let renew = "renew it with `atoll cert renew` and install the files; the node reloads them within seconds";
        self.warn_of("", "this node's certificate", renew, own.not_after());
        if let Some(not_after) = own.issuer_not_after() {
            let replace = "no certificate that it has issued is accepted then; replace it with `atoll cert rotate-ca`";
            self.warn_of("ca", "the cluster's CA", replace, not_after);
        }
        let conditions = &self.inner.deps.conditions;
        if own.is_revoked_by(&self.revoked()) {
            let detail = format!(
                "this node's certificate is revoked, and no other node accepts it: {renew}"
            );
            conditions.raise(ConditionKind::CertificateRevoked, "", detail);
        } else {
            conditions.clear(ConditionKind::CertificateRevoked, "");
        }
        self.warn_of_clients();
    }

    /// Raises one condition while a certificate is about to expire, and another once it has expired.
    pub(crate) fn warn_of(&self, subject: &str, whose: &str, fix: &str, not_after: WallTime) {
        let Deps { env, conditions, .. } = &self.inner.deps;
        let (now, end) = (env.wall(), rfc3339(not_after));
        let has_ended = not_after < now;
        if has_ended {
            let detail = format!("{whose} has ended on {end}: {fix}");
            conditions.raise(ConditionKind::CertificateEnded, subject, detail);
        } else {
            conditions.clear(ConditionKind::CertificateEnded, subject);
        }
        if !has_ended && not_after < now.after(WARN_BEFORE) {
            let detail = format!("{whose} ends on {end}: {fix}");
            conditions.raise(ConditionKind::CertificateEnds, subject, detail);
        } else {
            conditions.clear(ConditionKind::CertificateEnds, subject);
        }
    }

    fn warn_of_clients(&self) {
        let Deps { env, conditions, .. } = &self.inner.deps;
        let now = env.mono();
        let ending = self.inner.endpoint.clients_until(env.wall().after(WARN_BEFORE));
        let mut clients = self.inner.clients.lock();
        for (identity, not_after) in ending {
            if clients.len() >= CLIENTS_MAX && !clients.contains_key(&identity) {
                break;
            }
            let detail = format!(
                "the certificate of {identity}, which is connected, ends on {}: issue a new one, and put it in place of its files",
                rfc3339(not_after)
            );
            conditions.raise(ConditionKind::CertificateEnds, &identity.to_string(), detail);
            clients.insert(identity, now);
        }
        clients.retain(|identity, seen| {
            let is_kept = now.since(*seen) < CLIENT_KEPT;
            if !is_kept {
                conditions.clear(ConditionKind::CertificateEnds, &identity.to_string());
            }
            is_kept
        });
    }

    /// Loads the credentials and installs them in the endpoint.
    fn load(&self) -> Result<(), String> {
        let Inner { deps, endpoint, paths, .. } = &*self.inner;
        let credentials =
            Credentials::load(paths, deps.env.wall()).map_err(|problem| problem.to_string())?;
        endpoint.set_credentials(&credentials).map_err(|problem| problem.to_string())?;
        tracing::info!(ends = rfc3339(credentials.not_after()), "certificates loaded");
        *self.inner.own.lock() = credentials;
        Ok(())
    }

    fn close_invalid(&self, look: Look) {
        let now = self.inner.deps.env.wall();
        for Ended { identity, reason } in self.inner.endpoint.close_invalid(now, look) {
            tracing::warn!(peer = %identity, reason, "connection closed");
        }
    }
}

impl Watcher {
    /// Loads changed files once two polls see the same stamp, and retries refused ones. Returns what to check on open connections.
    async fn reload_if_changed(&mut self, report: &Report) -> Look {
        let Inner { deps, paths, .. } = &*self.certificates.inner;
        let (env, paths) = (deps.env.clone(), paths.clone());
        let stamp = env.blocking(move || Stamp::of(&paths)).await;
        let is_settled = stamp == self.seen;
        self.seen = stamp;
        let is_retry_due = self.refused.is_some_and(|at| env.mono().since(at) >= RETRY_AFTER);
        if is_settled && (self.seen != self.tried || is_retry_due) {
            return self.load(report).await;
        }
        Look::Ends
    }

    async fn load(&mut self, report: &Report) -> Look {
        let certificates = self.certificates.clone();
        let Inner { deps, paths, .. } = &*self.certificates.inner;
        let (Deps { env, conditions, .. }, paths) = (deps, paths.clone());
        let (stamp, loaded) = env.blocking(move || (Stamp::of(&paths), certificates.load())).await;
        self.tried = stamp;
        match loaded {
            Ok(()) => {
                self.refused = None;
                conditions.clear(ConditionKind::CertificatesRefused, "");
                Look::All
            }
            Err(problem) => {
                self.refused = Some(env.mono());
                report.error(problem.as_str());
                let detail = format!(
                    "the certificates were not loaded again, the old ones stay in use: {problem}"
                );
                conditions.raise(ConditionKind::CertificatesRefused, "", detail);
                Look::Ends
            }
        }
    }
}

impl Worker for Watcher {
    async fn step(&mut self, report: &Report) -> Next {
        let mut look = self.reload_if_changed(report).await;
        // If the disk is full, the next step retries. The revocations are enforced from memory meanwhile.
        let _ = self.certificates.store().await;
        let revoked = self.certificates.revoked();
        if revoked != self.compared {
            (look, self.compared) = (Look::All, revoked);
        }
        let certificates = self.certificates.clone();
        let close = move || certificates.close_invalid(look);
        self.certificates.inner.deps.env.blocking(close).await;
        self.certificates.warn();
        Next::Wait(POLL_INTERVAL)
    }

    async fn woken(&mut self) -> Duration {
        self.certificates.inner.reload_requested.notified().await;
        // The next step loads the files as if they had changed.
        self.tried = Stamp::default();
        Duration::ZERO
    }
}
