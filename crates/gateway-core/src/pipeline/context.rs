//! The authenticated client of a connection, and the databases that it may use.

use std::sync::Arc;

use atoll_client::admin::{Password, PasswordHash};
use atoll_node::request::service::{OpenDatabase, ReadQueue};
use atoll_node::telemetry::audit::Action;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::Flow;
use atoll_protocol::topology::Pipelines;
use atoll_protocol::types::Reply;
use parking_lot::Mutex;

use super::database::AtRateLimit;
use super::lanes::Lanes;
use super::{Backend, Database};
use crate::connections::{Full, Slot};
use crate::login::{Caller, LoginError};
use crate::memory::Reservation;

pub(crate) struct Context {
    pub(crate) backend: Arc<Backend>,
    pub(crate) lanes: Lanes,
    pub(crate) slot: Arc<Slot>,
    /// The connection's buffers, in the share of its client.
    pub(crate) memory: Reservation,
    pub(crate) flow: Arc<Mutex<Flow>>,
    reads: Arc<ReadQueue>,
    caller: Arc<Caller>,
    password: Option<PasswordHash>,
    identity: Option<Arc<Identity>>,
    level: Option<Level>,
    /// The last one that was used, until the credentials are checked again.
    database: Option<Arc<Database>>,
}

impl From<Full> for Reply {
    /// Client libraries treat this text as a connection error.
    fn from(_: Full) -> Self {
        Self::error("max number of clients reached")
    }
}

impl Context {
    pub(super) fn new(backend: Arc<Backend>, caller: Caller, slot: Arc<Slot>) -> Self {
        let mut context = Self {
            memory: Reservation::new(backend.budget.share(None)),
            lanes: Lanes::new(backend.window()),
            backend,
            slot,
            flow: Arc::default(),
            reads: Arc::default(),
            caller: Arc::new(caller),
            password: None,
            identity: None,
            level: None,
            database: None,
        };
        context.reset();
        context
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        self.identity.is_some()
    }

    pub(crate) fn identity(&self) -> Option<&Identity> {
        self.identity.as_deref()
    }

    /// Returns to the state of a new connection.
    pub(crate) fn reset(&mut self) {
        self.level = None;
        let role = self.role_without_password();
        // `Exchange::new` closes a connection that gets no slot.
        let _ = role.as_ref().map(|role| self.slot.assign(role));
        self.assume(role, None);
    }

    /// Logs in. `name` must be that of the password, `default` or empty.
    pub(crate) fn log_in(&mut self, name: &[u8], password: &[u8]) -> Result<(), Reply> {
        let is_named = |role: &Role| {
            matches!(name, b"" | b"default")
                || matches!(role, Role::Client { name: own } if own.as_str().as_bytes() == name)
        };
        let error = match self.backend.logins.authenticate(
            &self.caller,
            Some(password),
            self.backend.host.env().mono(),
        ) {
            Ok(role) if is_named(&role) => {
                self.slot.assign(&role)?;
                self.assume(Some(role), Some(Password::hash_of(password)));
                return Ok(());
            }
            Err(LoginError::NotReady) => {
                "LOADING this node does not have the cluster's passwords yet"
            }
            result => {
                if result.is_ok() {
                    self.backend
                        .logins
                        .record_failure(&self.caller, "the password belongs to another name");
                }
                "WRONGPASS invalid username-password pair or user is disabled."
            }
        };
        Err(Reply::Error(error.to_owned()))
    }

    /// Whether the connection's credentials are revoked or expired. Also clears the cached database.
    pub(super) fn is_revoked(&mut self) -> bool {
        self.database = None;
        match &self.password {
            Some(hash) => self.backend.host.password_owner(hash).is_none(),
            None => self.is_authenticated() && self.role_without_password().is_none(),
        }
    }

    pub(crate) fn level(&self) -> Option<Level> {
        self.level
    }

    pub(crate) fn set_level(&mut self, level: Option<Level>) {
        (self.level, self.database) = (level, None);
    }

    pub(crate) fn database(&mut self, number: u16) -> Result<Arc<Database>, Reply> {
        if self.database.as_ref().is_none_or(|last| last.open.database.number != number) {
            let found = self.identity.as_ref().and_then(|identity| {
                Some(self.handle(identity, self.backend.service.open(identity, number)?))
            });
            self.database = found.map(Arc::new);
        }
        self.database.clone().ok_or_else(|| {
            self.record_missing_grant(number);
            Reply::error(format_args!(
                "DB index is out of range: database {number} does not exist, or this client has no grant for it; see `atoll redis list` and `atoll redis create {number} KEYSPACE`"
            ))
        })
    }

    pub(crate) fn databases(&self) -> Vec<Database> {
        let Some(identity) = &self.identity else { return Vec::new() };
        self.backend
            .service
            .databases(identity)
            .into_iter()
            .map(|open| self.handle(identity, open))
            .collect()
    }

    /// Counts the refusal of database `number` in the audit log, if it exists.
    fn record_missing_grant(&self, number: u16) {
        let Backend { host, logins, .. } = &*self.backend;
        if host.topology().0.databases().any(|database| database.number == number) {
            let caller =
                logins.audited(&self.caller, self.identity().map(|identity| &identity.role));
            logins.audit.refuse(&caller, Action::new("database.select").on(number), "no grant");
        }
    }

    fn handle(&self, identity: &Arc<Identity>, open: OpenDatabase) -> Database {
        let (service, flow) = (&self.backend.service, self.flow.clone());
        let pipelines = service.pipelines(&open);
        Database {
            backend: self.backend.clone(),
            identity: identity.clone(),
            caller: self.caller.clone(),
            share: self.memory.share().clone(),
            pipelines,
            run_requests_min: service
                .run_requests_min(&open)
                .filter(|_| pipelines == Pipelines::Ordered),
            at_rate_limit: AtRateLimit::Fail,
            flow,
            reads: self.reads.clone(),
            open,
            level: self.level,
        }
    }

    fn assume(&mut self, role: Option<Role>, password: Option<PasswordHash>) {
        self.memory = Reservation::new(self.backend.budget.share(role.as_ref()));
        self.identity =
            role.map(|role| Arc::new(Identity { cluster: self.backend.host.cluster(), role }));
        self.slot.details().identity.clone_from(&self.identity);
        (self.password, self.database) = (password, None);
    }

    fn role_without_password(&self) -> Option<Role> {
        match self.backend.logins.authenticate(&self.caller, None, self.backend.host.env().mono()) {
            Err(LoginError::NoCredentials) => {
                self.backend.anonymous.clone().map(|name| Role::Client { name })
            }
            role => role.ok(),
        }
    }
}
