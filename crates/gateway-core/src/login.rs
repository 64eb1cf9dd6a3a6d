//! Authenticates callers by password or client certificate, and keeps one SDK client for each name.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use atoll_client::Client;
use atoll_client::admin::Password;
use atoll_node::server::config::GatewayProtocol;
use atoll_node::server::node::GatewayHost;
use atoll_node::telemetry::audit::{self, Action, AuditLog};
use atoll_protocol::identity::Role;
use atoll_protocol::time::MonoTime;
use parking_lot::{Mutex, RwLock};
use rustls::pki_types::{CertificateDer, UnixTime};

use crate::local::{self, LocalConnection};
use crate::throttle::FailedLogins;

/// How often the certificate of an open connection is checked for expiry and revocation.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// SDK clients that are kept. One that is dropped finishes its requests, and is created again on demand.
const CLIENTS_MAX: usize = 256;

/// The longest timeout that a caller can ask for.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(60);

const INVALID_CERTIFICATE: &str =
    "the client certificate is expired, revoked or not issued to a client of this cluster";

/// The logins of one gateway.
pub struct Logins {
    host: GatewayHost,
    protocol: GatewayProtocol,
    /// The node's audit log.
    pub audit: AuditLog,
    failures: FailedLogins,
    clients: RwLock<BTreeMap<Role, Client>>,
}

/// The other end of a connection.
pub struct Caller {
    address: SocketAddr,
    /// Its certificate chain, leaf first; empty if it has shown none.
    chain: Vec<CertificateDer<'static>>,
    /// The result of the last check of the chain, and its time.
    checked: Mutex<Option<(MonoTime, Result<Role, LoginError>)>>,
}

/// Why a caller is not authenticated.
#[derive(Clone, Debug)]
pub enum LoginError {
    /// It has shown neither a password nor a certificate.
    NoCredentials,
    /// The password is wrong or revoked.
    WrongPassword,
    /// The password is wrong, and its address is over the rate limit.
    Throttled,
    /// The node cannot tell yet whether the password is correct.
    NotReady,
    /// Its certificate is refused for this reason.
    Certificate(String),
}

impl Caller {
    /// The caller at `address`, which has shown the certificates in `chain`.
    pub fn new(address: SocketAddr, chain: Vec<CertificateDer<'static>>) -> Self {
        Self { address, chain, checked: Mutex::default() }
    }
}

impl Logins {
    /// The logins of the gateway for `protocol`.
    pub fn new(host: GatewayHost, protocol: GatewayProtocol) -> Self {
        Self {
            audit: host.redis().audit().clone(),
            host,
            protocol,
            failures: FailedLogins::default(),
            clients: RwLock::default(),
        }
    }

    /// The role of `caller`. A password takes precedence over the certificate, which may be that of a proxy.
    ///
    /// # Errors
    /// The credentials are missing or invalid.
    pub fn authenticate(
        &self,
        caller: &Caller,
        password: Option<&[u8]>,
        now: MonoTime,
    ) -> Result<Role, LoginError> {
        if let Some(password) = password {
            return self.check_password(caller, password, now);
        }
        let mut checked = caller.checked.lock();
        checked.take_if(|(at, _)| now.since(*at) >= RECHECK_INTERVAL);
        let (_, result) = checked.get_or_insert_with(|| {
            let result = self.check_chain(&caller.chain);
            if let Err(LoginError::Certificate(_)) = result {
                self.record_failure(caller, INVALID_CERTIFICATE);
            }
            (now, result)
        });
        result.clone()
    }

    /// `caller` as the audit log names it.
    pub fn audited(&self, caller: &Caller, role: Option<&Role>) -> audit::Caller {
        audit::Caller::new(self.protocol.name(), role.cloned(), Some(caller.address))
    }

    /// Counts a failed login in the audit log.
    pub fn record_failure(&self, caller: &Caller, reason: &'static str) {
        self.audit.refuse(&self.audited(caller, None), Action::new("login"), reason);
    }

    /// Reports a handshake that failed in TLS itself. A probe that only opens and closes the port is ignored.
    pub fn record_failed_handshake(&self, address: SocketAddr, error: &io::Error) {
        let reason = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            None => return,
            Some(rustls::Error::PeerIncompatible(_)) => {
                "no common TLS version, cipher suite or signature algorithm; check gateway.tls_version_min, and use an ECDSA or RSA certificate"
            }
            Some(rustls::Error::AlertReceived(_)) => {
                "the client aborted it; check that it trusts the CA, and that the certificate is valid and has the host name"
            }
            Some(rustls::Error::InvalidCertificate(_)) => {
                self.record_failure(&Caller::new(address, Vec::new()), INVALID_CERTIFICATE);
                INVALID_CERTIFICATE
            }
            Some(_) => "the client sent an invalid or unsupported message",
        };
        tracing::warn!(address = %address.ip(), reason, "gateway TLS handshake failed");
    }

    /// An unshared client, whose requests the node attributes to the address of `caller`.
    ///
    /// # Errors
    /// The node is stopping.
    pub async fn dedicated_client(
        &self,
        caller: &Caller,
        role: Role,
    ) -> Result<Client, atoll_client::Error> {
        let link = self.host.connector().connect_from(role, caller.address);
        Box::pin(Client::builder().attempt_timeout(TIMEOUT_MAX).connect_over(LocalConnection(link)))
            .await
    }

    /// A client of this node with the rights of `role`.
    ///
    /// # Errors
    /// The node is stopping.
    pub async fn client(&self, role: Role) -> Result<Client, atoll_client::Error> {
        if let Some(client) = self.clients.read().get(&role) {
            return Ok(client.clone());
        }
        // There is no other node to try: the coordinator works around slow replicas.
        let settings = Client::builder().attempt_timeout(TIMEOUT_MAX);
        let client =
            Box::pin(local::connect(self.host.connector(), role.clone(), settings)).await?;
        let mut clients = self.clients.write();
        if clients.len() >= CLIENTS_MAX {
            let index = usize::try_from(self.host.env().random_u64()).unwrap_or(0) % clients.len();
            let dropped = clients.keys().nth(index).cloned();
            clients.retain(|role, _| Some(role) != dropped.as_ref());
        }
        Ok(clients.entry(role).or_insert(client).clone())
    }

    fn check_password(
        &self,
        caller: &Caller,
        password: &[u8],
        now: MonoTime,
    ) -> Result<Role, LoginError> {
        let address = caller.address.ip();
        if let Some(name) = self.host.password_owner(&Password::hash_of(password)) {
            self.failures.reset(address);
            return Ok(Role::Client { name });
        }
        if self.host.may_lack_passwords() {
            return Err(LoginError::NotReady);
        }
        self.record_failure(caller, "wrong or revoked password");
        if !self.failures.allow(address, now) {
            return Err(LoginError::Throttled);
        }
        tracing::warn!(%address, "gateway login failed: wrong or revoked password");
        Err(LoginError::WrongPassword)
    }

    /// The role that a certificate chain proves.
    ///
    /// # Errors
    /// The chain is empty or invalid.
    pub fn check_chain(&self, chain: &[CertificateDer<'_>]) -> Result<Role, LoginError> {
        let ((leaf, intermediates), verifier) =
            chain.split_first().zip(self.host.peer_verifier()).ok_or(LoginError::NoCredentials)?;
        let refused = |reason: &dyn ToString| LoginError::Certificate(reason.to_string());
        let now =
            UnixTime::since_unix_epoch(Duration::from_micros(self.host.env().wall().as_micros()));
        verifier.verify_client_cert(leaf, intermediates, now).map_err(|error| refused(&error))?;
        let identity = atoll_quic::identity_of(leaf).map_err(|error| refused(&error))?;
        if identity.is_node() || identity.cluster != self.host.cluster() {
            return Err(refused(&format!("{identity} is not a client or admin of this cluster")));
        }
        Ok(identity.role)
    }
}
