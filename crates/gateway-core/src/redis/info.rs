//! `INFO`: the figures of this node and listener, and the databases that the client may use. Figures that Atoll does not have are left out.

use std::fmt::{Display, Write};
use std::sync::Arc;

use atoll_node::request::service::{NodeStatistics, Topic};
use atoll_node::server::config::GatewayConfig;
use atoll_protocol::topology::Reads;
use atoll_protocol::types::{Kind, Reply};
use bytes::Bytes;
use futures_util::future::join_all;

use super::Redis;
use super::plan::{Plan, Planned};
use super::session::REDIS_VERSION;
use crate::connections::Slot;
use crate::pipeline::{Backend, Context, Database, KeyCount};

/// Databases whose keys are counted at the same time.
const COUNTS_IN_FLIGHT: usize = 8;

type Section = fn(&Figures, &mut Fields);

/// `redis-cli` takes the first match of a name, so `db0:keys` must precede `atoll_db0:keyspace`.
const SECTIONS: [(&str, Section); 9] = [
    ("Server", server),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", |_, fields| fields.add("loading", 0)),
    ("Stats", stats),
    ("Replication", replication),
    ("Cluster", |_, fields| fields.add("cluster_enabled", 0)),
    ("Keyspace", keyspace),
    ("Atoll", atoll),
];

struct Figures {
    backend: Arc<Backend>,
    config: Arc<GatewayConfig>,
    slot: Arc<Slot>,
    node: NodeStatistics,
    databases: Vec<Database>,
    /// One for each database, if the `Keyspace` section is wanted.
    key_counts: Vec<Option<KeyCount>>,
}

/// The text of a section.
struct Fields(String);

impl Fields {
    fn add(&mut self, name: impl Display, value: impl Display) {
        // Writing to a string cannot fail.
        let _ = write!(self.0, "{name}:{value}\r\n");
    }
}

pub(super) fn info(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let is_named = |name: &str| args.iter().any(|arg| arg.eq_ignore_ascii_case(name.as_bytes()));
    let wanted: Vec<_> = SECTIONS
        .into_iter()
        .filter(|(name, _)| {
            args.is_empty() || [name, "all", "default", "everything"].into_iter().any(is_named)
        })
        .collect();
    let needs_counts = wanted.iter().any(|(name, _)| *name == "Keyspace");
    let mut figures = Figures {
        backend: context.backend.clone(),
        config: redis.config.clone(),
        slot: context.slot.clone(),
        node: context.backend.service.statistics(),
        databases: context.databases(),
        key_counts: Vec::new(),
    };
    Plan::deferred(redis.after_deferred(context), size_of_val(&*figures.databases), async move {
        if needs_counts {
            figures.key_counts = count_keys(&figures.backend, &figures.databases).await;
        }
        let sections = wanted.into_iter().map(|(name, section)| {
            let mut fields = Fields(format!("# {name}\r\n"));
            section(&figures, &mut fields);
            fields.0
        });
        Ok(Reply::text(sections.collect::<Vec<_>>().join("\r\n")))
    })
}

async fn count_keys(backend: &Backend, databases: &[Database]) -> Vec<Option<KeyCount>> {
    let deadline = backend.host.env().mono().after(KeyCount::TIMEOUT);
    let mut counts = Vec::new();
    for some in databases.chunks(COUNTS_IN_FLIGHT) {
        counts.extend(join_all(some.iter().map(|database| database.key_count(deadline))).await);
    }
    counts
}

fn server(Figures { backend, slot, node, .. }: &Figures, fields: &mut Fields) {
    fields.add("redis_version", REDIS_VERSION);
    fields.add("redis_mode", "standalone");
    fields.add("os", std::env::consts::OS);
    fields.add("arch_bits", usize::BITS);
    fields.add("process_id", node.pid);
    if let Some(address) = slot.details().local {
        fields.add("tcp_port", address.port());
    }
    fields.add("server_time_usec", backend.host.env().wall().as_micros());
    fields.add("uptime_in_seconds", node.uptime.as_secs());
    fields.add("uptime_in_days", node.uptime.as_secs() / (24 * 60 * 60));
    fields.add("atoll_version", env!("CARGO_PKG_VERSION"));
}

fn clients(figures: &Figures, fields: &mut Fields) {
    let connections = figures.slot.connections().counts();
    fields.add("connected_clients", connections.open);
    fields.add("maxclients", connections.limit);
    // There are no blocking commands.
    fields.add("blocked_clients", 0);
}

fn memory(Figures { backend, node, .. }: &Figures, fields: &mut Fields) {
    if let Some(bytes) = node.resident_bytes {
        for name in ["used_memory", "used_memory_rss"] {
            fields.add(name, bytes);
            fields.add(
                format_args!("{name}_human"),
                format_args!("{:.2}M", bytes as f64 / f64::from(1 << 20)),
            );
        }
    }
    fields.add("maxmemory", 0);
    fields.add("maxmemory_policy", "noeviction");
    fields.add("mem_clients_normal", backend.budget.used());
}

fn stats(Figures { backend, slot, databases, .. }: &Figures, fields: &mut Fields) {
    let connections = slot.connections().counts();
    fields.add("total_connections_received", connections.accepted);
    fields.add("total_commands_processed", backend.traffic.commands.get());
    fields.add("total_net_input_bytes", backend.traffic.bytes_read.get());
    fields.add("total_net_output_bytes", backend.traffic.bytes_written.get());
    fields.add("total_error_replies", backend.traffic.errors.get());
    fields.add("rejected_connections", connections.rejected);
    fields.add("evicted_clients", connections.evicted);
    fields.add("evicted_keys", 0);
    let topics: Vec<_> = databases
        .iter()
        .flat_map(|database| backend.service.subscriptions(&database.open).into_keys())
        .collect();
    let channels = topics.iter().filter(|topic| matches!(topic, Topic::Channel(_))).count();
    fields.add("pubsub_channels", channels);
    fields.add("pubsub_patterns", topics.len() - channels);
}

fn replication(_: &Figures, fields: &mut Fields) {
    fields.add("role", "master");
    fields.add("connected_slaves", 0);
}

/// As in Redis, an empty database has no line. Parsers expect only such lines here.
fn keyspace(figures: &Figures, fields: &mut Fields) {
    for (database, count) in figures.databases.iter().zip(&figures.key_counts) {
        if let Some(KeyCount { keys: keys @ 1.., expiring, average_ttl_millis, .. }) = count {
            fields.add(
                format_args!("db{}", database.open.database.number),
                format_args!("keys={keys},expires={expiring},avg_ttl={average_ttl_millis}"),
            );
        }
    }
}

fn atoll(Figures { config, node, databases, key_counts, .. }: &Figures, fields: &mut Fields) {
    fields.add("atoll_lua", u8::from(config.runs_lua()));
    fields.add("atoll_used_cpu", format_args!("{:.6}", node.cpu_time.as_secs_f64()));
    fields.add("atoll_data_bytes", node.data_bytes);
    fields.add("atoll_pipelines_ordered", "commands take effect in order; each change of key waits for a round trip to the replicas (across regions if serial)");
    fields.add(
        "atoll_pipelines_concurrent",
        "only the commands for one key keep their order; the round trips of different keys overlap",
    );
    for database in databases {
        fields.add(format_args!("atoll_db{}", database.open.database.number), describe(database));
    }
    for (database, count) in databases.iter().zip(key_counts) {
        let accuracy = match count {
            Some(count) if count.is_estimate => "estimated",
            Some(_) => "counted",
            None => "unavailable",
        };
        fields.add(format_args!("atoll_keys_db{}", database.open.database.number), accuracy);
    }
}

fn describe(Database { backend, open, pipelines, .. }: &Database) -> String {
    let kind = open.kind;
    let modes = open.database.modes;
    let (topology, _) = backend.host.topology();
    let reads = topology.extended_settings(open.keyspace.id).and_then(|settings| settings.reads);
    format!(
        "keyspace={},kind={},across_keys={},if_absent={},read_level={},pipelines={}{}{}",
        open.keyspace.name,
        kind.json_value(),
        modes.across_keys.name(),
        modes.if_absent.name(),
        modes.read_level.unwrap_or(kind.level()),
        pipelines.name(),
        if reads == Some(Reads::Local) { ",reads=local" } else { "" },
        if kind == Kind::Merged { ",data_types=yes" } else { "" }
    )
}
