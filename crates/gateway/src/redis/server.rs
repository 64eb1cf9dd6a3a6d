//! `INFO` and `CONFIG GET`: what client libraries check, and Atoll's own modes. Figures that Atoll does not have are left out.

use atoll_protocol::redis::{Kind, Reply, glob_matches};
use bytes::Bytes;

use super::Redis;
use super::plan::{Plan, Planned, subcommand};
use super::session::REDIS_VERSION;
use crate::pipeline::{Context, Database};

/// The settings of a Redis server that behaves as Atoll does.
const SETTINGS: [(&str, &str); 7] = [
    ("appendonly", "yes"),
    ("databases", "65536"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("notify-keyspace-events", ""),
    ("save", ""),
    ("timeout", "0"),
];

pub(super) fn info(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let (version, uptime) =
        (env!("CARGO_PKG_VERSION"), context.backend.host.env().mono().as_nanos() / 1_000_000_000);
    let server = format!(
        "redis_version:{REDIS_VERSION}\nredis_mode:standalone\narch_bits:{}\nuptime_in_seconds:{uptime}\natoll_version:{version}\n",
        usize::BITS
    );
    let atoll = format!(
        "atoll_lua:{}\n{}",
        u8::from(redis.config.runs_lua()),
        String::from_iter(context.databases().iter().map(describe))
    );
    let sections = [
        ("Server", &*server),
        ("Memory", "maxmemory:0\nmaxmemory_policy:noeviction\n"),
        ("Persistence", "loading:0\n"),
        ("Replication", "role:master\nconnected_slaves:0\n"),
        ("Cluster", "cluster_enabled:0\n"),
        ("Atoll", &atoll),
    ];
    let is_named = |name: &str| args.iter().any(|arg| arg.eq_ignore_ascii_case(name.as_bytes()));
    let wanted = sections.iter().filter(|(name, _)| {
        args.is_empty() || [name, "all", "default", "everything"].into_iter().any(is_named)
    });
    let text = Vec::from_iter(wanted.map(|(name, lines)| format!("# {name}\n{lines}"))).join("\n");
    Ok(Plan::Reply(Reply::text(text.replace('\n', "\r\n"))))
}

pub(super) fn config(_: &mut Redis, _: &mut Context, args: &[Bytes]) -> Planned {
    match subcommand(args) {
        (name, []) if name == b"get" => Err(Reply::wrong_arity("config|get")),
        (name, patterns) if name == b"get" => {
            let matching = SETTINGS.into_iter().filter(|(name, _)| {
                patterns
                    .iter()
                    .any(|pattern| glob_matches(&pattern.to_ascii_lowercase(), name.as_bytes()))
            });
            Ok(Plan::Reply(Reply::map(matching.map(|(name, value)| (name, Reply::text(value))))))
        }
        _ => Err(Reply::error(
            "only CONFIG GET is supported; change settings in the node's configuration, or with `atoll keyspace alter`",
        )),
    }
}

fn describe(Database { open, .. }: &Database) -> String {
    let (kind, modes) = (Kind::of(&open.keyspace), open.database.modes);
    format!(
        "atoll_db{}:keyspace={},kind={},across_keys={},if_absent={},read_level={}\n",
        open.database.number,
        open.keyspace.name,
        kind.name(),
        modes.across_keys.name(),
        modes.if_absent.name(),
        modes.read_level.unwrap_or(kind.level())
    )
}
