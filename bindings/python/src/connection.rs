//! A client or a session, which connects on first use in each process.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use atoll_client::{
    Client, ClientBuilder, CredentialPem, DcFailover, Error, ErrorKind, ProfileFile, Role, Session,
    SessionToken, find_profile,
};
use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use tokio::sync::OnceCell;

use crate::options::{duration, parse, with};
use crate::outcome::{Outcome, exception, invalid};
use crate::process::{PerProcess, lock, runtime};
use crate::request::{Plan, Request};

/// How often a blocked caller runs Python's signal handlers.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

/// A little more than the SDK's own timeout, whose error says more.
const CONNECT_MAX: Duration = Duration::from_secs(11);

const NOT_CONNECTED: Error = Error::Deadline {
    allowed: CONNECT_MAX,
    attempts: 0,
    outcome: atoll_client::Outcome::NotApplied,
    last: None,
};

/// CA, certificate, key, node CA, revocation lists.
type RawCredentials = (Vec<u8>, Vec<u8>, Vec<u8>, Option<Vec<u8>>, Option<Vec<u8>>);

#[pyclass(frozen, module = "atoll._native")]
pub(crate) struct Connection {
    shared: Arc<Shared>,
    session: Option<Mutex<PerProcess<Arc<LazySession>>>>,
}

/// What a client shares with its sessions.
struct Shared {
    settings: ClientBuilder,
    client: Mutex<PerProcess<Arc<OnceCell<Client>>>>,
    is_closed: AtomicBool,
}

struct LazySession {
    start: Option<SessionToken>,
    open: OnceLock<Session>,
}

#[pymethods]
impl Connection {
    #[new]
    fn new(
        profile: Option<PathBuf>,
        seeds: Option<Vec<String>>,
        credentials: Option<RawCredentials>,
        dc: Option<String>,
        level: Option<String>,
        timeout: Option<f64>,
        dc_failover: bool,
    ) -> PyResult<Self> {
        let base = match profile {
            Some(path) => find_profile(Some(&path))
                .and_then(|path| Client::from_profile(&ProfileFile::load(&path)?, Role::Client))
                .map_err(invalid)?,
            None if seeds.is_some() && credentials.is_some() => Client::builder(),
            None => Client::from_env().map_err(invalid)?,
        };
        let credentials = credentials.map(|(ca, certificate, key, node_ca, revoked)| {
            with!(CredentialPem::new(ca, certificate, key), node_ca(node_ca), revoked(revoked))
        });
        let settings = with!(
            base,
            seeds(seeds),
            credentials_pem(credentials),
            dc(dc),
            level(parse(level)?),
            deadline(duration("timeout", timeout)?),
            dc_failover(dc_failover.then_some(DcFailover::Allowed))
        );
        let shared = Shared {
            settings,
            client: Mutex::new(PerProcess::EMPTY),
            is_closed: AtomicBool::new(false),
        };
        Ok(Self { shared: Arc::new(shared), session: None })
    }

    fn session(&self, token: Option<String>) -> PyResult<Self> {
        let session = PerProcess::new(LazySession::new(parse(token)?));
        Ok(Self { shared: self.shared.clone(), session: Some(Mutex::new(session)) })
    }

    fn has_same_client(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    fn token(&self) -> Option<String> {
        self.own_session()?.token().map(|token| token.to_string())
    }

    /// Runs a request, and waits without the GIL.
    fn run<'py>(&self, py: Python<'py>, request: &Request) -> PyResult<Bound<'py, PyAny>> {
        let ((sender, receiver), work) = (sync_channel(1), self.prepare(request));
        let task = runtime()?.spawn(async move { drop(sender.send(work.await)) });
        let receiver = Mutex::new(receiver);
        let object = loop {
            match py.detach(|| lock(&receiver).recv_timeout(SIGNAL_INTERVAL)) {
                Ok(outcome) => break outcome.into_object(py)?,
                Err(RecvTimeoutError::Timeout) => {
                    py.check_signals().inspect_err(|_| task.abort())?
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(exception(ErrorKind::Internal, "the request has panicked"));
                }
            }
        };
        if object.is_instance_of::<PyException>() {
            Err(PyErr::from_value(object))
        } else {
            Ok(object)
        }
    }
}

impl Connection {
    /// The work of `request`, for the runtime of this process.
    pub(crate) fn prepare(&self, request: &Request) -> impl Future<Output = Outcome> + use<> {
        let (shared, plan) = (self.shared.clone(), request.0.clone());
        let (client, session) = (self.own_client(), self.own_session());
        async move {
            shared.execute(&client, session.as_deref(), &plan).await.unwrap_or_else(Outcome::Failed)
        }
    }

    fn own_client(&self) -> Arc<OnceCell<Client>> {
        let mut current = lock(&self.shared.client);
        current.get().cloned().unwrap_or_else(|| {
            let client = Arc::new(OnceCell::new());
            *current = PerProcess::new(client.clone());
            client
        })
    }

    /// After a fork, the session continues from what the parent had seen.
    fn own_session(&self) -> Option<Arc<LazySession>> {
        let mut current = lock(self.session.as_ref()?);
        if current.get().is_none() {
            *current = PerProcess::new(LazySession::new(current.inherited()?.token()));
        }
        current.get().cloned()
    }
}

impl Shared {
    async fn execute(
        &self,
        client: &OnceCell<Client>,
        session: Option<&LazySession>,
        plan: &Plan,
    ) -> Result<Outcome, Error> {
        if let Plan::Close = plan {
            self.is_closed.store(true, Ordering::Relaxed);
            if let Some(client) = client.get() {
                client.close().await;
            }
            return Ok(Outcome::Done);
        }
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(Error::Closed);
        }
        let connect = client.get_or_try_init(|| Box::pin(self.settings.clone().connect()));
        let client = match client.get() {
            Some(client) => client,
            // Waiting requests try one after the other, so each needs a bound of its own.
            None => {
                tokio::time::timeout(CONNECT_MAX, connect).await.unwrap_or(Err(NOT_CONNECTED))?
            }
        };
        let Plan::Data { keyspace, options, work } = plan else { return Ok(Outcome::Done) };
        let keyspace = match session {
            Some(session) => session.open(client).keyspace(keyspace),
            None => client.keyspace(keyspace),
        };
        work.execute(&keyspace, options).await
    }
}

impl LazySession {
    fn new(start: Option<SessionToken>) -> Arc<Self> {
        Arc::new(Self { start, open: OnceLock::new() })
    }

    fn open(&self, client: &Client) -> &Session {
        self.open.get_or_init(|| {
            self.start.clone().map_or_else(|| client.session(), |token| client.session_from(token))
        })
    }

    fn token(&self) -> Option<SessionToken> {
        self.open.get().map(Session::token).or_else(|| self.start.clone())
    }
}
