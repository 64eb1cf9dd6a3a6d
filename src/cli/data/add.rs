//! `atoll add`: adds to a counter, and prints the sum.

use std::time::Duration;

use atoll_protocol::units::parse_positive_span;
use clap::Args;
use serde_json::json;

use super::print::failed_write;
use super::session::{RequestTarget, SessionFile};
use super::{KeyArgs, OnceArg, trace};
use crate::cli::common::key_bytes;
use crate::cli::context::connect_for;
use crate::cli::exit::Error;
use crate::cli::output::{Console, Format};

#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub(in crate::cli) struct AddArgs {
    #[command(flatten)]
    at: KeyArgs,
    /// The amount, which may be negative; a missing key counts as 0
    #[arg(value_name = "N", value_parser = parse_amount)]
    amount: i64,
    /// Lowest permitted sum (inclusive); otherwise exit with code 9. Needs a serial keyspace
    #[arg(long, value_name = "N")]
    min: Option<i64>,
    /// Highest permitted sum (inclusive); otherwise exit with code 9. Needs a serial keyspace
    #[arg(long, value_name = "N")]
    max: Option<i64>,
    /// Time to live if this creates the counter; an existing one keeps its expiry [default: the keyspace's TTL]
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    ttl: Option<Duration>,
    /// Extend the key's TTL to at least this, for sliding expiry; a new key gets it too, and a key without a TTL keeps none
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    renew_ttl: Option<Duration>,
    #[command(flatten)]
    once: OnceArg,
}

/// `atoll add`.
pub(in crate::cli) async fn add(args: AddArgs, console: &mut Console) -> Result<(), Error> {
    let AddArgs { at: KeyArgs { key, how: at }, amount, min, max, ttl, renew_ttl, once } = args;
    let (min, max) = (min.unwrap_or(i64::MIN), max.unwrap_or(i64::MAX));
    if min > max {
        return Err(Error::usage(format!("--min {min} is above --max {max}"), "swap them"));
    }
    let session = at.session.map(SessionFile::open).transpose()?;
    let client = connect_for(&at.connect, &at.keyspace.keyspace).await?;
    let target = RequestTarget::new(&client, &at.keyspace.keyspace, session);
    let mut add = target.keyspace.add(key_bytes(key), amount).at_least(min).at_most(max);
    if let Some(ttl) = ttl {
        add = add.ttl(ttl);
    }
    if let Some(ttl) = renew_ttl {
        add = add.renew_ttl(ttl);
    }
    if let Some(id) = once.announce(console) {
        add = add.once(id);
    }
    if let Some(level) = at.level {
        add = add.level(level);
    }
    if let Some(trace) = trace(at.trace, &client, console) {
        add = add.trace(trace);
    }
    let added = add.await.map_err(|error| failed_write(error, at.output, console))?;
    target.save()?;
    client.close().await;
    if added.is_repeat() {
        console.talk("this request ID was already counted; nothing was added");
    }
    match at.output {
        Format::Table | Format::Raw => console.data(added.sum().to_string()),
        Format::Context => console.data(added.written().context().to_base64url()),
        Format::Json => {
            console.json(&json!({"value": added.sum(), "repeated": added.is_repeat(), "version": added.written().version()}))
        }
    }
}

fn parse_amount(text: &str) -> Result<i64, &'static str> {
    text.parse().map_err(|_| "write a 64-bit integer; `atoll set KEY VALUE` writes other values")
}
