//! Checks before a run: what an Atoll keyspace supports, and the files for TLS.

use std::path::Path;
use std::time::Duration;

use atoll_client::{Level, Operation};

use super::Failure;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::plan::Plan;
use crate::workload::mix::Op;

/// The timeout of each request that prepares a run.
pub(super) const SETUP_TIMEOUT: Duration = Duration::from_secs(20);

/// Refuses the operations of `plan` that its keyspace lacks. `group_bytes` is the length of the prefix by which it groups keys.
pub(super) fn check_keyspace(
    plan: &Plan,
    kind: KeyspaceKind,
    group_bytes: Option<usize>,
) -> Result<(), Error> {
    let (name, mix) = (&plan.target.keyspace, &plan.workload.mix);
    let wanted = plan.workload.key_format.group_bytes();
    if mix.has(Op::Scan) && group_bytes.is_none_or(|bytes| bytes > wanted) {
        return Err(Error::usage(format!(
            "scans need keys in order, and keyspace `{name}` spreads them: run `atoll keyspace create ycsb --group-bytes \
             {wanted}`, and load and run with --keyspace ycsb"
        )));
    }
    if let Some(op) = mix.ops().find(|op| matches!(op, Op::Transfer | Op::Patch))
        && kind != KeyspaceKind::Serial
    {
        return Err(Error::usage(format!(
            "`{}` needs a serial keyspace, which `{name}` is not: run `atoll keyspace create accounts --kind serial`, and \
             use --keyspace accounts",
            op.name()
        )));
    }
    if mix.has(Op::Add) && kind == KeyspaceKind::Plain {
        return Err(Error::usage(format!(
            "`add` needs a merged or serial keyspace, which `{name}` is not: run `atoll keyspace create counters --kind \
             merged`, and use --keyspace counters"
        )));
    }
    Ok(())
}

/// How a keyspace treats concurrent writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyspaceKind {
    /// `siblings` or `lww`.
    Plain,
    Merged,
    Serial,
}

impl KeyspaceKind {
    /// A serial keyspace asks a majority for everything but a read of one replica.
    pub(super) fn level_in_effect(self, operation: Operation, level: Level) -> Level {
        match (self, operation, level) {
            (Self::Serial, Operation::Write, _) => Level::Quorum,
            (Self::Serial, _, Level::One | Level::LocalOne) => level,
            (Self::Serial, ..) => Level::Quorum,
            _ => level,
        }
    }
}

/// Reads a certificate or key, if its option is given.
pub(super) fn read_pem(path: Option<&Path>) -> Result<Option<Vec<u8>>, Error> {
    let Some(path) = path else { return Ok(None) };
    let bytes = std::fs::read(path).map_err(|error| Error::file(path, error))?;
    if !String::from_utf8_lossy(&bytes).contains("-----BEGIN") {
        return Err(Error::file(path, "not a PEM file; convert it with openssl"));
    }
    Ok(Some(bytes))
}

/// The error for a target that failed before the run.
pub(super) fn unusable(endpoint: &Endpoint, failure: &Failure) -> Error {
    use atoll_client::ErrorKind::{Auth, Denied, Invalid};
    let (kind, fix) = match failure.kind {
        _ if failure.message.contains("peer certificate") => {
            (Auth, "; check the host name, and give its CA with --tls-ca")
        }
        _ if failure.message.contains("fatal alert") => (Auth, "; check --tls-cert and --tls-key"),
        Auth => (Auth, "; give the password in the URL or in LOADGEN_PASSWORD"),
        kind @ (Denied | Invalid) => (kind, ""),
        kind => (kind, "; check the address, and whether the server uses TLS"),
    };
    let problem = format!("{}{fix}", endpoint.redact(&failure.message));
    Error::Target { url: endpoint.to_string(), kind, problem }
}
