//! Connects `crates/backup` to a cluster through the SDK.

use std::sync::Arc;
use std::time::Duration;

use atoll_backup::{Cluster, ErrorKind, SendError, Transport, VersionedReply};
use atoll_client::window::{Window, feedback_of};
use atoll_client::{Client, Level, Name, ProfileFile, find_profile};
use atoll_protocol::dispatch;
use atoll_protocol::feed::{FeedPage, ReadFeed};
use atoll_protocol::units::{self, parse_size};
use atoll_protocol::wire::{Reply, Request};
use bytes::Bytes;
use clap::Args;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;

use super::terminal::Terminal;
use crate::cli::common::ConnectArgs;
use crate::cli::context::connect_as_admin_if_possible;
use crate::cli::exit::Error;

/// The timeout of one attempt without `--deadline`: that of a scan's page.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The lowest `--rate`. A lower one is most likely a number without its unit.
const RATE_MIN: u64 = 10_000;

/// How to reach the cluster, and at which level.
#[derive(Debug, Args)]
pub(super) struct ClusterArgs {
    /// Consistency level [default: QUORUM; a backup scans at EACH_QUORUM, and exits with 4 if it has to fall back to QUORUM]
    #[arg(long, value_name = "LEVEL")]
    level: Option<Level>,
    #[command(flatten)]
    connect: ConnectArgs,
    /// The datacenter of the repository, which only `create` takes.
    #[arg(skip)]
    pub(super) stored_in: Option<Name>,
}

struct Sdk {
    client: Client,
    timeout: Duration,
    /// Limits the writes of a restore.
    window: Window,
}

impl Sdk {
    async fn request(
        &self,
        request: Request,
        payload: Bytes,
    ) -> Result<VersionedReply, atoll_client::Error> {
        let keys = match &request {
            Request::Put(_) => 1,
            Request::Puts(batch) => batch.items.len(),
            _ => return self.client.send_raw_versioned(request, payload, self.timeout).await,
        };
        let bytes = payload.len() + keys * dispatch::Window::KEY_BYTES;
        let send = |left| self.client.send_raw_versioned(request.clone(), payload.clone(), left);
        self.window.acquire(bytes).await.send(self.timeout, send, feedback_of).await
    }
}

impl ClusterArgs {
    /// The name of the cluster, from the profile.
    pub(super) fn name(&self) -> Result<Name, Error> {
        Ok(ProfileFile::load(&find_profile(self.connect.profile.as_deref())?)?.cluster)
    }

    /// Connects, runs `work`, and disconnects.
    pub(super) async fn with<T>(
        &self,
        terminal: &Arc<Terminal>,
        retry_for: Duration,
        work: impl AsyncFnOnce(&Cluster) -> Result<T, atoll_backup::Error>,
    ) -> Result<T, Error> {
        let client = Box::pin(connect_as_admin_if_possible(&self.connect)).await?;
        let sdk = Sdk {
            client: client.clone(),
            timeout: self.connect.deadline.unwrap_or(REQUEST_TIMEOUT),
            window: Window::default(),
        };
        let cluster = Cluster::new(Arc::new(sdk), terminal.clone(), self.level, retry_for)?
            .with_location(self.stored_in.clone());
        let result = terminal.show(work(&cluster)).await;
        client.close().await;
        Ok(result?)
    }
}

impl Transport for Sdk {
    fn send(
        &self,
        request: Request,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Reply, Bytes), SendError>> {
        Box::pin(
            self.send_versioned(request, payload).map_ok(|(reply, payload, _)| (reply, payload)),
        )
    }

    fn read_feed<'a>(
        &'a self,
        request: &'a ReadFeed,
    ) -> BoxFuture<'a, Result<FeedPage, SendError>> {
        Box::pin(self.client.read_feed(request).map_err(classify))
    }

    fn send_versioned(
        &self,
        request: Request,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<VersionedReply, SendError>> {
        Box::pin(self.request(request, payload).map_err(classify))
    }
}

fn classify(error: atoll_client::Error) -> SendError {
    let permanent =
        |kind, fix| SendError::Permanent(atoll_backup::Error::new(kind, error.to_string(), fix));
    match error.failure() {
        Some(failure) => SendError::Failed(failure.clone()),
        None if error.is_retryable() => SendError::Transient(error.to_string()),
        None if error.kind() == atoll_client::ErrorKind::Auth => {
            permanent(ErrorKind::Denied, "check the certificate with `atoll cert show`")
        }
        None => permanent(ErrorKind::Unavailable, "check `atoll status`"),
    }
}

/// Reads `--rate`: any rate that a link accepts, or the size of one second's data, such as `50MB`.
pub(super) fn rate_option(text: &str) -> Result<u64, String> {
    let rate = units::parse_rate(text).map(u64::from);
    match rate
        .or_else(|error| parse_size(text.trim_end_matches("/s")).map_err(|_| error.to_string()))?
    {
        ..RATE_MIN => Err("the lowest rate is 10kB; give a unit, such as 50MB".to_owned()),
        rate => Ok(rate),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_rate_has_the_units_of_links_or_of_sizes() {
        let rates =
            ["8Mbit/s", "1MB/s", "1M", "50", "fast"].map(|text| super::rate_option(text).ok());
        assert_eq!(rates, [Some(1_000_000), Some(1 << 20), Some(1 << 20), None, None]);
    }
}
