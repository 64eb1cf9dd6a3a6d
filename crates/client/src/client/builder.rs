//! Client configuration and startup.
//!
//! 1. Validate the settings and report all problems together.
//! 2. Load the certificates, which determine the cluster name.
//! 3. Open a socket, connect to a seed and fetch the topology (`dispatch`).

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::quorum::Level;
use atoll_protocol::units::is_host_and_port;
use atoll_quic::{
    CredentialPaths, CredentialPem, Credentials, Endpoint, EndpointConfig, Offload, Stamp,
};

use super::Client;
use crate::connection::Connection;
use crate::dispatch::{Deps, Dispatcher};
use crate::error::Error;
use crate::link::{Dialer, Link, QuicDialer, Renewal};
use crate::profile::{DcFailover, Profile, ProfileError, ProfileFile, Role};
use crate::runtime;

/// Retries for every 100 requests, beyond a small burst: enough to hide one slow node of ten, too few to double the
/// load of a cluster that is in trouble.
const RETRY_BUDGET_PERCENT: u32 = 10;

/// Default connect timeout: twice the timeout of an unresponsive seed, to allow for DNS resolution.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Configures and connects a [`Client`]. Seeds and credentials are required.
///
/// ```no_run
/// # async fn run() -> Result<(), atoll_client::Error> {
/// use std::time::Duration;
/// use atoll_client::{Client, CredentialPaths, Level};
///
/// let credentials = CredentialPaths {
///     ca: "certs/ca.crt".into(),
///     certificate: "certs/client.crt".into(),
///     key: "certs/client.key".into(),
/// };
/// let client = Client::builder()
///     .seeds(["10.0.1.11:7400", "10.0.2.11:7400"])
///     .credentials(credentials)
///     .dc("eu")
///     .read_level(Level::LocalOne)
///     .deadline(Duration::from_millis(500))
///     .connect()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until `connect` is awaited"]
pub struct ClientBuilder {
    seeds: Vec<String>,
    cluster: Option<String>,
    dc: Option<String>,
    credentials: Option<Source>,
    profile: Profile,
    retry_budget_percent: u32,
    trace_share: f64,
    connect_timeout: Duration,
    offload: Offload,
}

/// Where the credentials come from.
#[derive(Clone, Debug)]
enum Source {
    Files(CredentialPaths),
    Memory(CredentialPem),
}

impl ClientBuilder {
    pub(super) fn new() -> Self {
        Self {
            seeds: Vec::new(),
            cluster: None,
            dc: None,
            credentials: None,
            profile: Profile::new(),
            retry_budget_percent: RETRY_BUDGET_PERCENT,
            trace_share: 0.0,
            connect_timeout: CONNECT_TIMEOUT,
            offload: Offload::On,
        }
    }

    /// Applies the settings in `file`, using the certificate for `role`.
    ///
    /// # Errors
    /// Returns [`ProfileError::NoAdmin`] if `role` is admin and the file has no admin certificate.
    pub fn from_profile(mut self, file: &ProfileFile, role: Role) -> Result<Self, ProfileError> {
        self.credentials = Some(Source::Files(file.credentials(role)?));
        self.seeds.clone_from(&file.seeds);
        self.cluster = Some(file.cluster.to_string());
        self.dc = file.dc.as_ref().map(Name::to_string);
        if let Some(level) = file.level {
            self = self.level(level);
        }
        if let Some(deadline) = file.deadline {
            self = self.deadline(deadline);
        }
        Ok(self)
    }

    /// Sets the seed nodes, as `host:port`. One reachable seed is enough to discover the cluster.
    pub fn seeds<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Self {
        self.seeds = seeds.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the expected cluster name, which must match the client certificate. Defaults to the
    /// name in the certificate.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.cluster = Some(name.into());
        self
    }

    /// Sets the paths of the client certificate, its private key and the trusted CA certificate.
    /// Changed files are reloaded before a new connection is opened.
    pub fn credentials(mut self, paths: CredentialPaths) -> Self {
        self.credentials = Some(Source::Files(paths));
        self
    }

    /// Sets credentials that are in memory, for example from a secret manager. They are never
    /// reloaded, so connect a new client before the certificate expires.
    pub fn credentials_pem(mut self, pem: CredentialPem) -> Self {
        self.credentials = Some(Source::Memory(pem));
        self
    }

    /// Sets the local datacenter, used by the `LOCAL_*` levels. Defaults to the datacenter of the
    /// seed with the lowest round-trip time.
    pub fn dc(mut self, name: impl Into<String>) -> Self {
        self.dc = Some(name.into());
        self
    }

    /// Replaces the consistency levels, request limits and failover policy with those of `profile`.
    pub fn profile(mut self, profile: Profile) -> Self {
        self.profile = profile;
        self
    }

    /// Sets the consistency level of reads and writes. Defaults to `LOCAL_QUORUM`.
    pub fn level(mut self, level: Level) -> Self {
        self.profile = self.profile.level(level);
        self
    }

    /// Sets the consistency level of reads. Defaults to `LOCAL_QUORUM`.
    pub fn read_level(mut self, level: Level) -> Self {
        self.profile = self.profile.read_level(level);
        self
    }

    /// Sets the consistency level of writes. Defaults to `LOCAL_QUORUM`.
    pub fn write_level(mut self, level: Level) -> Self {
        self.profile = self.profile.write_level(level);
        self
    }

    /// Sets the total time allowed for a request, including retries. Defaults to 1 s and must not
    /// be zero. Administrative requests get at least 5 s.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.profile = self.profile.deadline(deadline);
        self
    }

    /// Sets the timeout of [`connect`](Self::connect), including DNS resolution. Defaults to 10 s.
    pub fn connect_timeout(mut self, connect_timeout: Duration) -> Self {
        self.connect_timeout = connect_timeout;
        self
    }

    /// Sets how long to wait for a read reply or a new connection before trying another node.
    /// Defaults to 400 ms.
    ///
    /// Writes, and the last attempt of a read, wait for their reply until the deadline.
    pub fn attempt_timeout(mut self, attempt_timeout: Duration) -> Self {
        self.profile = self.profile.attempt_timeout(attempt_timeout);
        self
    }

    /// Sets the maximum number of attempts per request, including the first. Defaults to 3.
    pub fn attempts_max(mut self, attempts_max: u32) -> Self {
        self.profile = self.profile.attempts_max(attempts_max);
        self
    }

    /// Sets the retries and hedges allowed per 100 requests, beyond a burst of 50. Defaults to 10.
    ///
    /// Reads in flight on a node that dies do not consume the budget. Zero disables retries, except
    /// after a node replies that it is not serving.
    pub fn retry_budget_percent(mut self, percent: u32) -> Self {
        self.retry_budget_percent = percent;
        self
    }

    /// Sets the fraction of requests that start a trace, from 0 (the default) to 1.
    ///
    /// Nodes export the spans if they are configured to. A request's own
    /// [`trace`](crate::Get::trace) takes precedence.
    pub fn trace_share(mut self, share: f64) -> Self {
        self.trace_share = share;
        self
    }

    /// Sets whether `LOCAL_*` requests may fail over to another datacenter. Defaults to
    /// [`DcFailover::Never`].
    pub fn dc_failover(mut self, dc_failover: DcFailover) -> Self {
        self.profile = self.profile.dc_failover(dc_failover);
        self
    }

    /// Sets UDP segmentation offload, for a node that joins. Not a stable interface.
    #[doc(hidden)]
    pub fn segmentation_offload(mut self, offload: Offload) -> Self {
        self.offload = offload;
        self
    }

    /// Connects to a seed and fetches the cluster topology. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// - [`Error::Configuration`] lists the invalid settings.
    /// - [`Error::Configuration`] also if the seeds belong to different clusters with the same name.
    /// - [`Error::Credentials`] names the file that cannot be used.
    /// - [`Error::Socket`] if the local socket cannot be opened.
    /// - [`Error::Auth`] if either side rejects the other's certificate.
    /// - [`Error::Unreachable`] lists each seed and why it could not be reached.
    pub async fn connect(self) -> Result<Client, Error> {
        let (source, cluster, dc) = self.check()?;
        let (loaded, renewal, path) = match source {
            Source::Files(paths) => {
                let renewal = Renewal::new(paths.clone(), Stamp::of(&paths));
                let path = paths.certificate.display().to_string();
                (Credentials::load(&paths, runtime::wall()), Some(renewal), path)
            }
            Source::Memory(pem) => {
                (Credentials::from_pem(&pem, runtime::wall()), None, "in memory".to_owned())
            }
        };
        let credentials = loaded.map_err(|error| Error::Credentials(Arc::new(error)))?;
        let named = credentials.identity().cluster.clone();
        if let Some(cluster) = cluster.filter(|cluster| *cluster != named) {
            let problem =
                format!("cluster: `{cluster}`, but the certificate {path} is for `{named}`");
            return Err(Error::Configuration { problems: vec![problem] });
        }
        let config = EndpointConfig::client(credentials, runtime::spawner());
        let endpoint =
            Endpoint::bind(EndpointConfig { segmentation_offload: self.offload, ..config })
                .map_err(|error| Error::Socket(Arc::new(error)))?;
        let dialer = QuicDialer::new(endpoint, named, renewal);
        self.start(Dialer::Quic(dialer), dc).await
    }

    /// Creates a client that sends every request over an existing connection.
    ///
    /// The local datacenter is that of the remote node. The seeds, credentials, cluster and
    /// datacenter settings are ignored. The client does not reconnect.
    ///
    /// # Errors
    /// - [`Error::Configuration`] if a setting is invalid or the peer is not a node.
    /// - [`Error::Unreachable`] if the node does not respond.
    pub async fn connect_over(self, connection: impl Connection) -> Result<Client, Error> {
        let mut problems = self.request_problems();
        match Link::start(connection, None) {
            Some(link) if problems.is_empty() => {
                let (seed, dc) = (link.node().to_string(), link.dc().clone());
                return self.seeds([seed]).start(Dialer::Fixed(link), Some(dc)).await;
            }
            Some(_) => {}
            None => problems.push("connection: the other end is not a node".to_owned()),
        }
        Err(Error::Configuration { problems })
    }

    async fn start(self, dialer: Dialer, dc: Option<Name>) -> Result<Client, Error> {
        let Self { seeds, profile, retry_budget_percent: budget_percent, trace_share, .. } = self;
        let connect_timeout = self.connect_timeout;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            clippy::cast_precision_loss,
            reason = "a share of 2^64, which saturates"
        )]
        let trace_share = (trace_share * u64::MAX as f64) as u64;
        let tried = seeds.clone();
        let deps = Deps { dialer, seeds, dc, connect_timeout, budget_percent, trace_share };
        let connected = tokio::time::timeout(connect_timeout, Dispatcher::connect(deps)).await;
        let dispatcher = connected.unwrap_or_else(|_| {
            let reason = format!("no connection within {connect_timeout:?}");
            let errors = tried.iter().map(|seed| Error::unreachable(seed, &reason));
            Err(Error::from_dials(errors.collect(), None))
        })?;
        Ok(Client { dispatcher, profile: Arc::new(profile) })
    }

    /// Validates the settings that apply to every transport.
    fn request_problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if !(0.0..=1.0).contains(&self.trace_share) {
            problems.push(format!("trace_share: {} is not from 0 to 1", self.trace_share));
        }
        if self.profile.deadline.is_zero() {
            problems.push("deadline: it must be above zero".to_owned());
        }
        problems
    }

    fn check(&self) -> Result<(Source, Option<Name>, Option<Name>), Error> {
        let mut problems = Vec::new();
        let mut name = |setting: &str, text: Option<&String>| {
            let checked = text.map(|text| Name::new(text)).transpose();
            checked.map_err(|error| problems.push(format!("{setting}: {error}"))).ok().flatten()
        };
        let cluster = name("cluster", self.cluster.as_ref());
        let dc = name("dc", self.dc.as_ref());
        if self.seeds.is_empty() {
            problems.push("seeds: none; name at least one node as host:port".to_owned());
        }
        for seed in self.seeds.iter().filter(|seed| !is_host_and_port(seed)) {
            problems.push(format!("seeds: `{seed}` is not host:port, such as `10.0.0.1:7400`"));
        }
        problems.extend(self.request_problems());
        match &self.credentials {
            Some(source) if problems.is_empty() => Ok((source.clone(), cluster, dc)),
            Some(_) => Err(Error::Configuration { problems }),
            None => {
                let fix = "credentials: none; every connection needs a certificate (`atoll cert`)";
                problems.push(fix.to_owned());
                Err(Error::Configuration { problems })
            }
        }
    }
}
