//! `stats` and its groups. Figures that Atoll does not have are left out.

use atoll_protocol::types::{Kind, Reply};

use super::VERSION;
use super::codec::StatsGroup;
use crate::pipeline::{Context, Database, KeyCount, Pending};

type Stats = Vec<(&'static str, Reply)>;

/// Without access to the database `number`, its figures are left out.
pub(super) fn report(group: StatsGroup, number: u16, context: &mut Context) -> Pending {
    let database = context.database(number).ok();
    let mut stats = match group {
        StatsGroup::General => general(context),
        StatsGroup::Settings => settings(context, database.as_deref()),
        // These list slab classes, and Atoll has none.
        StatsGroup::Items => Vec::new(),
        StatsGroup::Slabs => {
            vec![("active_slabs", Reply::text(0)), ("total_malloced", Reply::text(0))]
        }
    };
    Pending::lazy(async move {
        if let Some(database) = database.filter(|_| group == StatsGroup::General) {
            let deadline = database.backend.host.env().mono().after(KeyCount::TIMEOUT);
            let count = database.key_count(deadline).await;
            stats.extend(count.map(|count| ("curr_items", Reply::text(count.keys))));
        }
        Ok(Reply::map(stats))
    })
}

fn general(Context { backend, slot, .. }: &Context) -> Stats {
    let node = backend.service.statistics();
    let connections = slot.connections().counts();
    vec![
        ("pid", Reply::text(node.pid)),
        ("uptime", Reply::text(node.uptime.as_secs())),
        ("time", Reply::text(backend.host.env().wall().as_micros() / 1_000_000)),
        ("version", Reply::text(VERSION)),
        ("pointer_size", Reply::text(usize::BITS)),
        ("max_connections", Reply::text(connections.limit)),
        ("curr_connections", Reply::text(connections.open)),
        ("total_connections", Reply::text(connections.accepted)),
        ("rejected_connections", Reply::text(connections.rejected)),
        ("bytes_read", Reply::text(backend.traffic.bytes_read.get())),
        ("bytes_written", Reply::text(backend.traffic.bytes_written.get())),
        ("evictions", Reply::text(0)),
    ]
}

fn settings(context: &Context, database: Option<&Database>) -> Stats {
    let mut stats = vec![
        ("maxconns", Reply::text(context.slot.connections().counts().limit)),
        ("udpport", Reply::text(0)),
        ("evictions", Reply::text("off")),
        ("binding_protocol", Reply::text("auto-negotiate")),
        ("idle_timeout", Reply::text(0)),
    ];
    stats.extend(
        context.slot.details().local.map(|address| ("tcpport", Reply::text(address.port()))),
    );
    if let Some(Database { open, pipelines, .. }) = database {
        let has_cas = open.kind == Kind::Serial;
        stats.extend([
            ("item_size_max", Reply::text(open.keyspace.record_bytes_max)),
            ("cas_enabled", Reply::text(if has_cas { "yes" } else { "no" })),
            ("atoll_pipelines", Reply::text(pipelines.name())),
        ]);
    }
    stats
}
