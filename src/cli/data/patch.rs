//! `atoll patch`: changes fields of a JSON value, and prints the new value.

use std::ffi::OsString;
use std::path::PathBuf;

use atoll_client::Patch;
use clap::Args;
use serde_json::json;

use super::print::failed_write;
use super::session::{RequestTarget, SessionFile};
use super::{ConditionArgs, KeyArgs, take_value, trace};
use crate::cli::common::key_bytes;
use crate::cli::context::connect_for;
use crate::cli::exit::Error;
use crate::cli::output::{Console, Format};

#[derive(Debug, Args)]
pub(in crate::cli) struct PatchArgs {
    #[command(flatten)]
    at: KeyArgs,
    /// The patch as JSON; if `-` or omitted, it is read from stdin
    patch: Option<OsString>,
    /// Read the patch from a file
    #[arg(long, value_name = "FILE", conflicts_with = "patch")]
    file: Option<PathBuf>,
    /// If the key has no value, start from {} instead of exiting with code 3
    #[arg(long)]
    create: bool,
    #[command(flatten)]
    only_if: ConditionArgs,
}

/// `atoll patch`.
pub(in crate::cli) async fn patch(args: PatchArgs, console: &mut Console) -> Result<(), Error> {
    let PatchArgs { at: KeyArgs { key, how: at }, patch, file, create, only_if } = args;
    let text = take_value(patch.as_deref(), file, console)?;
    let patch = Patch::json(text).map_err(|error| Error::write(error.into()))?;
    let session = at.session.map(SessionFile::open).transpose()?;
    let client = connect_for(&at.connect, &at.keyspace.keyspace).await?;
    let target = RequestTarget::new(&client, &at.keyspace.keyspace, session);
    let mut request = target.keyspace.patch(key_bytes(key), patch).only_if(only_if.condition());
    if create {
        request = request.create();
    }
    if let Some(level) = at.level {
        request = request.level(level);
    }
    if let Some(trace) = trace(at.trace, &client, console) {
        request = request.trace(trace);
    }
    let patched = request.await.map_err(|error| failed_write(error, at.output, console))?;
    target.save()?;
    client.close().await;
    let (value, written) = (String::from_utf8_lossy(patched.value()), patched.written());
    let context = written.context().to_base64url();
    match at.output {
        Format::Table => console.data(value),
        Format::Raw => console.bytes(patched.value()),
        Format::Context => console.data(context),
        Format::Json => {
            console.json(&json!({"value": value, "version": written.version(), "context": context}))
        }
    }
}
