//! The options for keyspace settings, shared by `create` and `alter`.

use std::time::Duration;

use atoll_client::admin::KeyspaceSettings;
use atoll_protocol::topology::{Pipelines, Reads};
use atoll_protocol::units::{parse_positive_span, parse_size};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

#[derive(Debug, Args)]
pub(super) struct SettingsArgs {
    /// Default TTL for values written without one, such as 30d; `none` for no expiry
    #[arg(long, value_name = "DURATION", value_parser = parse_ttl)]
    ttl: Option<Ttl>,
    /// Maximum record size (key plus value), such as 64KiB; up to 1MiB. A new keyspace defaults to 10KiB
    #[arg(long, value_name = "BYTES", value_parser = parse_record_bytes)]
    record_bytes_max: Option<u32>,
    /// Description for operators, up to 256 bytes; '' removes it
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
    /// Whether a Redis database on this keyspace runs pipelined commands for different keys in order; see `atoll redis create`
    #[arg(long, value_name = "MODE", value_parser = pipelines_parser())]
    pipelines: Option<Pipelines>,
    /// With local, a serial keyspace answers most linearizable gets within the client's datacenter. Writes then wait for every datacenter that reads, and clocks must run within 2% of the true rate. A new keyspace defaults to quorum
    #[arg(long, value_name = "MODE", value_parser = reads_parser())]
    reads: Option<Reads>,
    /// In a serial keyspace, make all new versions and fencing numbers exceed this one
    #[arg(long, value_name = "VERSION")]
    version_floor: Option<u64>,
    /// Keep deletions this long, such as 6h, so that change feeds can resume; `none` for the nodes' repair.purge_after
    #[arg(long, value_name = "DURATION", value_parser = parse_retention)]
    keep_deletions: Option<Duration>,
    /// Refuse writes that add data once one copy has this size, such as 50GiB; `none` for no quota
    #[arg(long, value_name = "BYTES", value_parser = parse_quota)]
    quota: Option<u64>,
    #[command(flatten)]
    rule: super::residency::ResidencyArg,
}

impl From<SettingsArgs> for KeyspaceSettings {
    fn from(args: SettingsArgs) -> Self {
        let mut settings = Self::default();
        settings.ttl = args.ttl.map(|Ttl(ttl)| ttl);
        settings.record_bytes_max = args.record_bytes_max;
        settings.comment = args.comment;
        settings.pipelines = args.pipelines;
        settings.reads = args.reads;
        settings.version_floor = args.version_floor;
        settings.keep_deletions = args.keep_deletions;
        settings.quota_bytes = args.quota;
        settings.residency = args.rule.residency;
        settings
    }
}

pub(in crate::cli) fn pipelines_parser() -> impl TypedValueParser<Value = Pipelines> {
    mode_parser([Pipelines::Ordered, Pipelines::Concurrent], Pipelines::name)
}

pub(in crate::cli) fn reads_parser() -> impl TypedValueParser<Value = Reads> {
    mode_parser([Reads::Quorum, Reads::Local], Reads::name)
}

fn mode_parser<T: Copy + Default + Send + Sync + 'static>(
    modes: [T; 2],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(modes.map(name))
        .map(move |text| modes.into_iter().find(|mode| name(*mode) == text).unwrap_or_default())
}

/// A TTL, or no expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ttl(Option<Duration>);

fn parse_ttl(text: &str) -> Result<Ttl, String> {
    match text {
        "none" => Ok(Ttl(None)),
        text => {
            parse_positive_span(text).map(|ttl| Ttl(Some(ttl))).map_err(|error| error.to_string())
        }
    }
}

fn parse_retention(text: &str) -> Result<Duration, String> {
    parse_ttl(text).map(|Ttl(span)| span.unwrap_or_default())
}

fn parse_quota(text: &str) -> Result<u64, String> {
    if text == "none" {
        return Ok(0);
    }
    match parse_size(text).map_err(|error| error.to_string())? {
        0 => Err("a quota must be positive; `none` removes it".to_owned()),
        bytes => Ok(bytes),
    }
}

/// Reads a size that the definition can hold; whether it is allowed is for the node to say.
fn parse_record_bytes(text: &str) -> Result<u32, String> {
    let bytes = parse_size(text).map_err(|error| error.to_string())?;
    u32::try_from(bytes).map_err(|_| format!("`{text}` is too much: 1MiB is the most"))
}
