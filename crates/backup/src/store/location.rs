//! The address of a repository: a folder or an S3 prefix.

use std::fmt;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;

use super::Store;
use super::folder::Folder;
use super::s3::{Bucket, Settings};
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
    /// retried for `timeout`, which also limits stalls.
    ///
    /// # Errors
    /// The folder does not exist, or the settings are not usable.
    pub fn open(&self, endpoint: Option<&str>, timeout: Duration) -> Result<Arc<dyn Store>, Error> {
        match self {
            Self::Folder(_) if endpoint.is_some() => Err(Error::invalid(
                format!("--endpoint is for S3, but {self} is a folder"),
                "write s3://BUCKET/PREFIX",
            )),
            Self::Folder(path) => match Folder::open(path) {
                Ok(folder) => Ok(Arc::new(folder)),
                Err(error) => Err(Error::new(
                    ErrorKind::NotFound,
                    format!("cannot open the folder {self}: {error}"),
                    "check the path, and that it is mounted",
                )),
            },
            Self::S3 { bucket, prefix } => {
                let settings = Settings::from_env(bucket, endpoint);
                Ok(Arc::new(Bucket::open(settings, prefix.clone(), timeout)?))
            }
        }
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
}
