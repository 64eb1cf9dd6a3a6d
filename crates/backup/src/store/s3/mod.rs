//! An S3 prefix as a store.
//!
//! `object_store` signs requests and parses replies. Its own timeouts and retries are off: they limit the total duration of a
//! transfer, and resend a signature that expires after 15 minutes. `transport` detects stalls, and `retry` repeats requests.

mod retry;
mod settings;
#[cfg(test)]
mod tests;
mod transport;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt};

use super::convert::{flatten, listed, unless_absent};
use super::{Listed, Store};
use crate::error::Error;
use retry::Retry;
pub(super) use settings::Settings;

pub(super) struct Bucket {
    client: AmazonS3,
    /// Adds the checksum header that Object Lock requires and that some other servers refuse.
    checksum_client: AmazonS3,
    /// Set once the server has asked for that header.
    needs_checksum: AtomicBool,
    prefix: Path,
    retry: Retry,
}

impl Bucket {
    pub(super) fn open(settings: Settings, prefix: Path, timeout: Duration) -> Result<Self, Error> {
        let unusable = |error| {
            Error::invalid(
                format!("the S3 settings are not usable: {}", flatten(error)),
                "check the AWS_* environment variables; HTTPS needs the package ca-certificates or AWS_CA_BUNDLE",
            )
        };
        let retry = Retry::new(timeout);
        let builder = settings.into_builder(retry.stall_limit())?;
        let client = builder.clone().build().map_err(unusable)?;
        let checksum_client = builder
            .with_credentials(client.credentials().clone())
            .with_checksum_algorithm(Checksum::SHA256)
            .build()
            .map_err(unusable)?;
        Ok(Self { client, checksum_client, needs_checksum: AtomicBool::new(false), prefix, retry })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    async fn upload(&self, name: &str, bytes: Bytes) -> object_store::Result<()> {
        let path = self.path(name);
        if !self.needs_checksum.load(Ordering::Relaxed) {
            match self.client.put(&path, bytes.clone().into()).await {
                Err(error) if asks_for_checksum(&error) => {}
                result => return result.map(drop),
            }
        }
        self.checksum_client.put(&path, bytes.into()).await?;
        self.needs_checksum.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// One page of a listing, and the request for the next page if there is one.
    async fn page(
        &self,
        folder: &str,
        request: PaginatedListOptions,
    ) -> io::Result<(Vec<Listed>, Option<PaginatedListOptions>)> {
        let prefix = Some(format!("{}/", self.path(folder))).filter(|prefix| prefix != "/");
        let page = self
            .retry
            .run(|| self.client.list_paginated(prefix.as_deref(), request.clone()))
            .await?;
        let objects = page.result.objects.into_iter().filter_map(|meta| {
            let location = meta.location.prefix_match(&self.prefix)?.collect();
            Some(listed(ObjectMeta { location, ..meta }))
        });
        let page_token = page.page_token.filter(|token| !token.is_empty());
        if page_token.is_some() && page_token == request.page_token {
            return Err(io::Error::other("the server repeats the same page of the listing"));
        }
        let next = page_token.is_some().then_some(PaginatedListOptions { page_token, ..request });
        Ok((objects.collect(), next))
    }
}

impl Store for Bucket {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.retry.run(move || self.upload(name, bytes.clone())))
    }

    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Option<Bytes>>> {
        Box::pin(self.retry.run(move || async move {
            unless_absent(async { self.client.get(&self.path(name)).await?.bytes().await }.await)
        }))
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.retry.run(move || async move {
            unless_absent(self.client.delete(&self.path(name)).await).map(drop)
        }))
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, io::Result<Listed>> {
        let first = Some(PaginatedListOptions::default());
        let pages = stream::try_unfold(first, move |request| async move {
            let Some(request) = request else { return Ok(None) };
            self.page(folder, request).await.map(Some)
        });
        pages.map_ok(|page| stream::iter(page).map(Ok)).try_flatten().boxed()
    }

    fn enforces_timeout(&self) -> bool {
        true
    }
}

/// S3 reports a missing checksum with the generic code `InvalidRequest`, so only the message identifies it.
fn asks_for_checksum(error: &object_store::Error) -> bool {
    let text = error.to_string().to_ascii_lowercase();
    ["content-md5", "contentmd5", "x-amz-checksum"].iter().any(|header| text.contains(header))
}
