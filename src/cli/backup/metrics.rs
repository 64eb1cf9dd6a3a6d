//! The Prometheus metrics of `atoll backup create --every`.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::{pending, ready};
use std::net::SocketAddr;
use std::time::Duration;

use atoll_backup::{Follower, Manifest};
use atoll_protocol::time::WallTime;
use futures_util::stream::{self, StreamExt};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use super::inspect::between;
use crate::cli::exit::Error;
use crate::cli::output::Console;

/// Connections that are served at once.
const CONNECTIONS_MAX: usize = 64;

/// The lifetime of a connection, which serves one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);

const RESIDENT: &str = "atoll_backup_resident_keyspace_included";

pub(super) struct Metrics<'f> {
    follower: Option<&'f Follower<'f>>,
    interval: Duration,
    started: WallTime,
    /// The start, the end and the uploaded bytes of the last backup.
    last: Cell<(WallTime, WallTime, u64)>,
    failures: Cell<u32>,
    /// The keyspaces that the last backup could not read.
    missing: Cell<usize>,
    /// The datacenters that the last backup did not cover.
    uncovered: Cell<usize>,
    /// The samples of `atoll_backup_resident_keyspace_included`.
    residents: std::cell::RefCell<Vec<String>>,
}

impl<'f> Metrics<'f> {
    pub(super) fn new(
        interval: Duration,
        started: WallTime,
        follower: Option<&'f Follower<'f>>,
    ) -> Self {
        Self {
            follower,
            interval,
            started,
            last: Cell::default(),
            failures: Cell::default(),
            missing: Cell::default(),
            uncovered: Cell::default(),
            residents: Default::default(),
        }
    }

    pub(super) fn finished(&self, manifest: &Manifest) {
        self.missing.set(manifest.missing().len());
        self.uncovered.set(manifest.uncovered.len());
        let sample = |(keyspace, is_included)| {
            format!("{RESIDENT}{{keyspace=\"{keyspace}\"}} {}\n", u8::from(is_included))
        };
        self.residents.replace(manifest.resident_keyspaces().map(sample).collect());
        if manifest.partial.is_none() {
            self.last.set((manifest.started, manifest.finished, manifest.added_bytes));
        }
    }

    pub(super) fn failed(&self) {
        self.failures.update(|failures| failures.wrapping_add(1));
    }

    /// Binds `address`, if there is one, and returns the server.
    pub(super) async fn listen<'a>(
        &'a self,
        address: Option<SocketAddr>,
        console: &mut Console,
    ) -> Result<impl Future<Output = Infallible> + use<'a, 'f>, Error> {
        let mut listener = None;
        if let Some(address) = address {
            let bound = TcpListener::bind(address)
                .await
                .map_err(Error::io(format!("listen at {address}")))?;
            console
                .talk(format!("metrics: http://{}/metrics", bound.local_addr().unwrap_or(address)));
            listener = Some(bound);
        }
        Ok(async move {
            if let Some(listener) = listener {
                self.serve(&listener).await;
            }
            pending().await
        })
    }

    async fn serve(&self, listener: &TcpListener) {
        let connections = stream::poll_fn(|context| listener.poll_accept(context).map(Some));
        connections
            .for_each_concurrent(CONNECTIONS_MAX, |accepted| async move {
                let Ok((stream, _)) = accepted else { return sleep(CONNECTION_TIMEOUT).await };
                let service = service_fn(|request| ready(self.respond(request.uri().path())));
                let connection = http1::Builder::new()
                    .keep_alive(false)
                    .serve_connection(TokioIo::new(stream), service);
                // A failed scrape is for Prometheus to report.
                let _ = timeout(CONNECTION_TIMEOUT, connection).await;
            })
            .await;
    }

    fn respond(&self, path: &str) -> hyper::http::Result<Response<String>> {
        let response = Response::builder().header("content-type", "text/plain; version=0.0.4");
        if path != "/metrics" {
            return response.status(StatusCode::NOT_FOUND).body("use /metrics\n".to_owned());
        }
        response.body(self.page())
    }

    fn page(&self) -> String {
        let ((started, finished, added_bytes), seconds) =
            (self.last.get(), |at| between(WallTime::default(), at).as_secs_f64());
        let metrics = [
            (
                "last_success_timestamp_seconds",
                "gauge",
                "When the last complete backup ended; 0 if there is none.",
                seconds(finished),
            ),
            (
                "last_duration_seconds",
                "gauge",
                "How long it took.",
                between(started, finished).as_secs_f64(),
            ),
            ("last_uploaded_bytes", "gauge", "How much it uploaded.", added_bytes as f64),
            (
                "failures_total",
                "counter",
                "Backups and prunes that failed.",
                self.failures.get().into(),
            ),
            (
                "missing_keyspaces",
                "gauge",
                "Keyspaces that the last backup or the follower could not read.",
                self.missing.get().max(self.follower.map_or(0, Follower::missing_keyspaces)) as f64,
            ),
            (
                "uncovered_datacenters",
                "gauge",
                "Datacenters whose LOCAL_QUORUM writes the last backup may lack.",
                self.uncovered.get() as f64,
            ),
            ("interval_seconds", "gauge", "The value of --every.", self.interval.as_secs_f64()),
            (
                "start_timestamp_seconds",
                "gauge",
                "When this process started.",
                seconds(self.started),
            ),
        ];
        let restorable = self.follower.map(|follower| {
            let help =
                "The writes acknowledged before this time can be restored; 0 if none is known.";
            (
                "restorable_timestamp_seconds",
                "gauge",
                help,
                seconds(follower.mark().unwrap_or_default()),
            )
        });
        let lines = metrics.into_iter().chain(restorable).map(|(name, kind, help, value)| format!("# HELP atoll_backup_{name} {help}\n# TYPE atoll_backup_{name} {kind}\natoll_backup_{name} {value}\n"));
        let help = "Whether the last backup includes this keyspace, which has a residency rule.";
        let residents = format!(
            "# HELP {RESIDENT} {help}\n# TYPE {RESIDENT} gauge\n{}",
            self.residents.borrow().concat()
        );
        lines.chain([residents]).chain(self.follower.map(uncovered)).collect()
    }
}

fn uncovered(follower: &Follower<'_>) -> String {
    let name = "atoll_backup_uncovered_since_timestamp_seconds";
    let help = "Later LOCAL_QUORUM writes in this datacenter may not be restorable; absent while it is covered.";
    let mut text = format!("# HELP {name} {help}\n# TYPE {name} gauge\n");
    for (dc, mark) in follower.uncovered() {
        let seconds = between(WallTime::default(), mark).as_secs_f64();
        text += &format!("{name}{{source_dc=\"{dc}\"}} {seconds}\n");
    }
    text
}
