//! From the command line to an open repository, and its key file.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use atoll_backup::{Key, Location, Repository};
use atoll_protocol::units::parse_positive_span;
use clap::Args;
use tempfile::NamedTempFile;

use super::terminal::Terminal;
use crate::cli::common::ReportArg;
use crate::cli::exit::Error;
use crate::cli::output::{Console, ReportFormat};

const HEADING: &str = "Repository";

/// What all commands on a repository share.
#[derive(Debug, Args)]
pub(super) struct RepositoryArgs {
    /// A folder, file:///PATH, or s3://BUCKET/PREFIX with credentials and region from the AWS_* environment variables
    #[arg(value_name = "REPOSITORY", env = "ATOLL_BACKUP_REPOSITORY", hide_env_values = true)]
    pub(super) location: Location,
    /// Encryption key from `atoll backup keygen`
    #[arg(long, value_name = "FILE", env = "ATOLL_BACKUP_KEY_FILE", hide_env_values = true, help_heading = HEADING)]
    pub(super) key_file: Option<PathBuf>,
    /// The repository is not encrypted
    #[arg(long, help_heading = HEADING)]
    pub(super) no_encryption: bool,
    /// URL of an S3-compatible server [default: $AWS_ENDPOINT_URL, or AWS]
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    endpoint: Option<String>,
    /// How long one request to the store or the cluster may stall or be retried
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_positive_span, help_heading = HEADING)]
    pub(super) timeout: Duration,
    #[command(flatten)]
    output: ReportArg,
}

impl RepositoryArgs {
    pub(super) fn open(&self) -> Result<(Repository, Arc<Terminal>), Error> {
        if self.no_encryption && self.key_file.is_some() {
            return Err(Error::usage(
                "--no-encryption was given together with a key",
                "leave it out, or remove --key-file and unset ATOLL_BACKUP_KEY_FILE",
            ));
        }
        let key = self.key_file.as_deref().map(read_key).transpose()?;
        let store = self.location.open(self.endpoint.as_deref(), self.timeout)?;
        let terminal = Arc::new(Terminal::new(self.output.output));
        Ok((Repository::new(store, terminal.clone(), key, self.timeout), terminal))
    }

    pub(super) fn is_json(&self) -> bool {
        self.output.output == ReportFormat::Json
    }
}

/// `atoll backup keygen`.
pub(super) fn keygen(path: &Path, console: &mut Console) -> Result<(), Error> {
    let folder =
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let write = || {
        // A temporary file is readable only by its owner.
        let mut file = NamedTempFile::new_in(folder)?;
        file.write_all(Key::generate().as_bytes())?;
        file.persist_noclobber(path)?.sync_all()?;
        File::open(folder)?.sync_all()
    };
    let shown = path.display();
    write().map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => Error::usage(
            format!("{shown} already exists"),
            "choose another path: backups may depend on that file",
        ),
        _ => Error::io(format!("write {shown}"))(error),
    })?;
    console.talk(format!("wrote key {:016x} to {shown}; keep a copy outside the cluster, because no backup can be restored without it", read_key(path)?.id()));
    Ok(())
}

fn read_key(path: &Path) -> Result<Key, Error> {
    let refuse = |reason: &dyn std::fmt::Display| {
        Error::usage(
            format!("cannot use the key file {}: {reason}", path.display()),
            "give the repository's key; for a new repository, create one with `atoll backup keygen FILE`",
        )
    };
    let text = atoll_quic::read_config_file(path).map_err(|error| refuse(&error))?;
    Key::parse(&text).ok_or_else(|| refuse(&"it must contain exactly 64 hexadecimal digits"))
}
