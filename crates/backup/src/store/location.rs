//! Folders and S3 buckets, through `object_store`.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use atoll_protocol::time::WallTime;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ObjectMeta, ObjectStore, ObjectStoreExt, RetryConfig};

use super::{Listed, Store};
use crate::error::{Error, ErrorKind};

/// Where a repository is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A folder.
    Folder(PathBuf),
    /// A part of an S3 bucket.
    S3 {
        /// The bucket.
        bucket: String,
        /// The prefix of all object names; may be empty.
        prefix: Path,
    },
}

struct Adapter(Box<dyn ObjectStore>);

impl Location {
    /// Creates the folder if it is missing, readable only by its owner. Its parent must exist, because a missing one may be an unmounted
    /// disk. A bucket must exist too.
    ///
    /// # Errors
    /// The folder cannot be created.
    pub fn create(&self) -> Result<(), Error> {
        let Self::Folder(path) = self else { return Ok(()) };
        DirBuilder::new()
            .mode(0o700)
            .create(path)
            .or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) })
            .map_err(|error| {
                Error::new(
                    ErrorKind::Store,
                    format!("cannot create the folder {self}: {error}"),
                    "check that its parent exists, is mounted and is writable",
                )
            })
    }

    /// Opens the store. S3 settings come from the `AWS_*` environment variables, and `endpoint` overrides theirs. Failed S3 requests are
    /// retried within `timeout`.
    ///
    /// # Errors
    /// The folder does not exist, or the settings are not usable.
    pub fn open(&self, endpoint: Option<&str>, timeout: Duration) -> Result<Arc<dyn Store>, Error> {
        let store: Box<dyn ObjectStore> = match self {
            Self::Folder(_) if endpoint.is_some() => {
                return Err(Error::invalid(
                    format!("--endpoint is for S3, but {self} is a folder"),
                    "write s3://BUCKET/PREFIX",
                ));
            }
            Self::Folder(path) => {
                let missing = |error| {
                    Error::new(
                        ErrorKind::NotFound,
                        format!("cannot open the folder {self}: {error}"),
                        "check the path, and that it is mounted",
                    )
                };
                path.read_dir().map_err(missing)?;
                Box::new(
                    LocalFileSystem::new_with_prefix(path)
                        .map_err(flatten)
                        .map_err(missing)?
                        .with_fsync(true),
                )
            }
            Self::S3 { bucket, prefix } => {
                let builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
                Box::new(PrefixStore::new(s3(builder, endpoint, timeout)?, prefix.clone()))
            }
        };
        Ok(Arc::new(Adapter(store)))
    }
}

fn s3(
    mut builder: AmazonS3Builder,
    endpoint: Option<&str>,
    timeout: Duration,
) -> Result<AmazonS3, Error> {
    use AmazonS3ConfigKey::{AccessKeyId, Client, Endpoint, S3Endpoint, WebIdentityTokenFile};
    let setting =
        |keys: [AmazonS3ConfigKey; 2]| keys.iter().find_map(|key| builder.get_config_value(key));
    if let Some(endpoint) = endpoint.map(str::to_owned).or_else(|| setting([S3Endpoint, Endpoint]))
    {
        let url = endpoint
            .parse::<http::Uri>()
            .ok()
            .filter(|url| matches!(url.scheme_str(), Some("http" | "https")));
        let url = url.ok_or_else(|| {
            Error::invalid(
                format!("the S3 endpoint `{endpoint}` is not a URL"),
                "write https://HOST:PORT or http://HOST:PORT",
            )
        })?;
        // Without keys the library asks the instance metadata service, whose credentials are valid only at AWS.
        if setting([AccessKeyId, WebIdentityTokenFile]).is_none()
            && !url.host().is_some_and(|host| host.ends_with(".amazonaws.com"))
        {
            return Err(Error::invalid(
                format!("there are no credentials for {endpoint}"),
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ));
        }
        builder = builder
            .with_allow_http(url.scheme_str() == Some("http"))
            .with_config(S3Endpoint, endpoint);
    }
    // A stalled attempt leaves time for another one, and retries end early enough to report the server's own error.
    let mut retry = RetryConfig { retry_timeout: timeout / 2, ..RetryConfig::default() };
    retry.backoff.max_backoff = (timeout / 10).max(retry.backoff.init_backoff);
    let attempt = humantime::format_duration(timeout * 2 / 5).to_string();
    builder
        .with_retry(retry)
        .with_config(Client(ClientConfigKey::Timeout), attempt)
        .build()
        .map_err(|error| {
            Error::invalid(
                format!("the S3 settings are not usable: {}", flatten(error)),
                "check the AWS_* environment variables",
            )
        })
}

/// The error with its root cause, which `object_store` leaves out for network errors.
fn flatten(error: object_store::Error) -> io::Error {
    let causes = std::iter::successors(std::error::Error::source(&error), |cause| cause.source());
    let (text, root) =
        (error.to_string(), causes.last().map(ToString::to_string).unwrap_or_default());
    let text = if text.contains(&root) { text } else { format!("{text}: {root}") };
    io::Error::other(format!("{:.600}", text.replace(char::is_control, " ")))
}

fn unless_absent<T>(result: object_store::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        result => result.map(Some).map_err(flatten),
    }
}

impl Store for Adapter {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(
            async move { self.0.put(&name.into(), bytes.into()).await.map(drop).map_err(flatten) },
        )
    }

    fn get<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Option<Bytes>>> {
        Box::pin(async move {
            unless_absent(async { self.0.get(&name.into()).await?.bytes().await }.await)
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move { unless_absent(self.0.delete(&name.into()).await).map(drop) })
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, io::Result<Listed>> {
        let listed = |meta: ObjectMeta| Listed {
            name: meta.location.into(),
            bytes: meta.size,
            modified: WallTime::from_micros(
                meta.last_modified.timestamp_micros().try_into().unwrap_or(0),
            ),
        };
        self.0.list(Some(&folder.into())).map(move |meta| meta.map(listed).map_err(flatten)).boxed()
    }
}

impl FromStr for Location {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const FORMS: &str = "write a folder, file:///ABSOLUTE/PATH or s3://BUCKET/PREFIX";
        // A mistyped URL must not become a local folder.
        let url = text.split_once(':').filter(|(scheme, _)| !scheme.contains('/'));
        let Some((scheme, rest)) = url else {
            return if text.is_empty() {
                Err(FORMS.to_owned())
            } else {
                Ok(Self::Folder(text.into()))
            };
        };
        let rest = rest.strip_prefix("//").ok_or(FORMS)?;
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let is_bucket = !host.is_empty()
            && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        match scheme.to_ascii_lowercase().as_str() {
            "file" if matches!(host, "" | "localhost") && !path.is_empty() => {
                let path = percent_encoding::percent_decode_str(path)
                    .decode_utf8()
                    .map_err(|error| error.to_string())?;
                Ok(Self::Folder(path.as_ref().into()))
            }
            "s3" if is_bucket => Ok(Self::S3 {
                bucket: host.to_owned(),
                prefix: Path::parse(path).map_err(|error| error.to_string())?,
            }),
            _ => Err(FORMS.to_owned()),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => path.display().fmt(f),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_url_is_not_taken_for_a_folder() {
        for (text, shown) in [
            ("a/b:c", "a/b:c"),
            ("file:///a%20b", "/a b"),
            ("S3://b/x/y/", "s3://b/x/y"),
            ("s3://b", "s3://b/"),
        ] {
            assert_eq!(text.parse::<Location>().unwrap().to_string(), shown);
        }
        for text in [
            "",
            "s3:/b",
            "s3:b",
            "s3://",
            "s3://host:9000/b",
            "gs://b",
            "file://relative/a",
            "host:/backups",
        ] {
            assert!(text.parse::<Location>().is_err(), "{text}");
        }
    }

    #[test]
    fn an_endpoint_needs_a_scheme_and_keys() {
        let refusal = |endpoint| {
            s3(AmazonS3Builder::new(), Some(endpoint), Duration::ZERO).unwrap_err().cause
        };
        assert!(refusal("localhost:1").contains("not a URL"));
        assert!(refusal("http://localhost:1").contains("no credentials"));
    }
}
