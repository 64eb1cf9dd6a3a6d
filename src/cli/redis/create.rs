//! `atoll redis create`, and what it tells the operator to expect.

use std::time::Duration;

use atoll_admin::plan::syntax::parse_replicas;
use atoll_client::admin::{AcrossKeys, DatabaseModes, DatabaseReport, IfAbsent, Topology};
use atoll_client::{Client, KeyspaceDefinition, Level, Name};
use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::topology::{Pipelines, Reads};
use atoll_protocol::types::Kind;
use atoll_protocol::units::parse_positive_span;
use clap::Args;

use super::behaviour::{Behaviour, Behaviours};
use super::{table, to_json};
use crate::cli::common::ReachArgs;
use crate::cli::exit::Error;
use crate::cli::keyspace::residency::{self, ResidencyArg};
use crate::cli::keyspace::settings::{pipelines_parser, reads_parser};
use crate::cli::keyspace::{access_note, kind};
use crate::cli::output::{Console, ReportFormat};
use crate::databases::{self, NewKeyspace};

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Database number, as in SELECT or redis://HOST/NUMBER
    number: u16,
    /// Keyspace name; it is created if it does not exist
    keyspace: Name,
    /// Kind of a new keyspace: serial runs every command; the others answer from the client's own region, with strings (lww), also hashes and sets (siblings), and also counters and sorted sets (merged) [default: serial]
    #[arg(long, value_name = kind::NAMES, value_parser = kind::parse, conflicts_with_all = ["available", "data_types"])]
    kind: Option<Kind>,
    /// Same as --kind siblings for a new keyspace [default: serial]
    #[arg(long)]
    available: bool,
    #[command(flatten)]
    merging: MergingArgs,
    /// Replication factor per datacenter, such as eu=3,us=0; name every datacenter that `default` uses, or use --residency [default: those of `default`]
    #[arg(long, value_name = "DC=N,…", value_delimiter = ',', value_parser = parse_replicas)]
    rf: Vec<(Name, u8)>,
    #[command(flatten)]
    rule: ResidencyArg,
    /// Default TTL for keys written without one, such as 30d
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    ttl: Option<Duration>,
    /// With each, commands and MULTI over several keys run key by key. With refuse, they are atomic in a serial database, and the others refuse MSET, RENAME and MULTI [default: refuse, or unchanged]
    #[arg(long, value_name = "MODE", value_parser = ["refuse", "each"])]
    across_keys: Option<String>,
    /// With local, a database that is not serial checks SET NX in one region, so two callers can both win [default: refuse, or unchanged]
    #[arg(long, value_name = "MODE", value_parser = ["refuse", "local"])]
    if_absent: Option<String>,
    /// With concurrent, a connection's commands for different keys run at the same time, which is faster, but they can overtake each other [default: ordered, or unchanged]
    #[arg(long, value_name = "MODE", value_parser = pipelines_parser())]
    pipelines: Option<Pipelines>,
    /// With local, a serial database answers most reads within the client's datacenter, and they stay linearizable. Writes then wait for every datacenter that reads, and clocks must run within 2% of the true rate [default: quorum, or unchanged]
    #[arg(long, value_name = "MODE", value_parser = reads_parser())]
    reads: Option<Reads>,
    /// Consistency level of reads; LOCAL_ONE is fast, but may return old values [default: that of writes, or unchanged]
    #[arg(long, value_name = "LEVEL")]
    read_level: Option<Level>,
    #[command(flatten)]
    pub(super) reach: ReachArgs,
}

#[derive(Debug, Args)]
struct MergingArgs {
    /// With --available, same as --kind merged
    #[arg(long, requires = "available")]
    data_types: bool,
}

pub(super) async fn create(
    client: &Client,
    existing: &[DatabaseReport],
    args: CreateArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let (number, name) = (args.number, args.keyspace.clone());
    let current = existing.iter().find(|report| report.database.number == number);
    // The node refuses this too, but only after the keyspace was created.
    if let Some(other) = current.filter(|report| report.keyspace.name != name) {
        let fix = format!("choose another number, or free this one: atoll redis remove {number}");
        return Err(Error::usage(
            format!("database {number} is already keyspace `{}`", other.keyspace.name),
            fix,
        ));
    }
    let kind: Kind = match databases::find(client, &name).await.map_err(Error::read)? {
        Some(found) => {
            let kind = Behaviours::read(client).await?.of(&found.definition).kind;
            args.check_existing(&found.definition, kind)?;
            args.rule.check_existing(client, &name).await?;
            kind
        }
        None if args.merging.data_types => Kind::Merged,
        None if args.available => Kind::Siblings,
        None => args.kind.unwrap_or(Kind::Serial),
    };
    args.check_reads(kind)?;
    let modes = args.modes(current.map(|report| report.database.modes).unwrap_or_default());
    let new = NewKeyspace {
        name,
        kind,
        factors: args.rf.clone(),
        ttl: args.ttl,
        residency: args.rule.residency.clone(),
    };
    let keyspace = databases::ensure_keyspace(client, new).await.map_err(Error::change)?;
    // Before the number, so that no client sees a new database in another mode.
    let behaviour = args.apply_settings(client, &keyspace, kind, existing).await?;
    let report = databases::define(client, number, keyspace, modes).await.map_err(Error::change)?;
    if current.is_none() {
        residency::announce(client, &args.keyspace, console).await;
        notes(&report.keyspace, behaviour, &client.topology().await.map_err(Error::read)?)
            .for_each(|note| console.talk(note));
    }
    if let Ok(Some(keyspace)) = databases::find(client, &args.keyspace).await {
        console.talk(access_note(&keyspace));
    }
    behaviour.explain().for_each(|note| console.talk(note));
    match args.reach.output.output {
        ReportFormat::Json => console.json(&to_json(&report, behaviour)),
        ReportFormat::Table => console.data(table(&[(&report, behaviour)])),
    }
}

/// Makes `name` a database with the default settings, and returns its number: the lowest free one.
pub(in crate::cli) async fn create_default(
    client: &Client,
    existing: &[DatabaseReport],
    name: &Name,
    kind: Kind,
    rule: &ResidencyArg,
    console: &mut Console,
) -> Result<u16, Error> {
    let new = NewKeyspace {
        name: name.clone(),
        kind,
        factors: Vec::new(),
        ttl: None,
        residency: rule.residency.clone(),
    };
    let report = databases::create_default(client, existing, new).await.map_err(Error::change)?;
    let number = report.database.number;
    let behaviour = Behaviours::read(client).await?.of(&report.keyspace);
    console.talk(format!("created database {number} with keyspace `{name}`"));
    notes(&report.keyspace, behaviour, &client.topology().await.map_err(Error::read)?)
        .for_each(|note| console.talk(note));
    Ok(number)
}

impl CreateArgs {
    /// Stores the requested or default settings of the keyspace, and returns those in effect.
    async fn apply_settings(
        &self,
        client: &Client,
        keyspace: &KeyspaceDefinition,
        kind: Kind,
        existing: &[DatabaseReport],
    ) -> Result<Behaviour, Error> {
        // Before the change, which the next node that is asked may not know yet.
        let before = Behaviours::read(client).await?.of(keyspace);
        let (pipelines, reads) = match existing
            .iter()
            .find(|report| report.keyspace.id == keyspace.id)
        {
            None => (self.pipelines.or(Some(databases::NEW_PIPELINES)), self.reads),
            Some(report) if report.database.number == self.number => (self.pipelines, self.reads),
            // The node will refuse a second number, so the existing database must not change.
            Some(_) => (None, None),
        };
        let reads = reads.filter(|_| kind == Kind::Serial);
        databases::set_modes(client, keyspace, pipelines, reads).await.map_err(Error::change)?;
        Ok(Behaviour {
            kind,
            pipelines: pipelines.unwrap_or(before.pipelines),
            reads: reads.or(before.reads),
        })
    }

    /// The node refuses this too, but only after the keyspace was created.
    fn check_reads(&self, kind: Kind) -> Result<(), Error> {
        if self.reads != Some(Reads::Local) || kind == Kind::Serial {
            return Ok(());
        }
        Err(Error::usage(
            format!("--reads local needs a serial database, but this one is {}", kind.name()),
            "omit --reads: the other kinds already answer within the client's datacenter",
        ))
    }

    fn modes(&self, current: DatabaseModes) -> DatabaseModes {
        let across_keys = [AcrossKeys::Refuse, AcrossKeys::Each]
            .into_iter()
            .find(|mode| self.across_keys.as_deref() == Some(mode.name()));
        let if_absent = [IfAbsent::Refuse, IfAbsent::Local]
            .into_iter()
            .find(|mode| self.if_absent.as_deref() == Some(mode.name()));
        DatabaseModes {
            across_keys: across_keys.unwrap_or(current.across_keys),
            if_absent: if_absent.unwrap_or(current.if_absent),
            read_level: self.read_level.or(current.read_level),
        }
    }

    fn check_existing(&self, keyspace: &KeyspaceDefinition, kind: Kind) -> Result<(), Error> {
        let name = &keyspace.name;
        if self.available && kind == Kind::Serial {
            return Err(Error::usage(
                format!("keyspace `{name}` is serial, and that is permanent"),
                "omit --available, or name a new keyspace",
            ));
        }
        if let Some(wanted) = self.kind.or(self.merging.data_types.then_some(Kind::Merged)) {
            kind::check(name, kind, wanted)?;
        }
        let has_factors = self
            .rf
            .iter()
            .all(|(dc, factor)| keyspace.replication_factor.get(dc).unwrap_or(&0) == factor);
        if !has_factors || self.ttl.is_some_and(|ttl| keyspace.ttl != Some(ttl)) {
            let fix = format!("omit them here, and change them with `atoll keyspace alter {name}`");
            return Err(Error::usage(
                format!("keyspace `{name}` exists with another --rf or --ttl"),
                fix,
            ));
        }
        Ok(())
    }
}

fn notes(
    keyspace: &KeyspaceDefinition,
    Behaviour { kind, reads, .. }: Behaviour,
    topology: &Topology,
) -> impl Iterator<Item = String> + use<> {
    let name = &keyspace.name;
    let kind = match kind {
        Kind::Serial => (topology.dcs().len() > 1 && reads != Some(Reads::Local)).then(|| {
            format!("a read takes one round trip to a majority of the replicas{}, and a write one or two; for data that is mostly read, see --reads local; for sessions and caches, use a database with --kind siblings", round_trips(keyspace, topology))
        }),
        Kind::Siblings => Some("this is a siblings database: requests do not wait for other regions; counters, locks, lists and scripts are refused; --kind merged has counters".to_owned()),
        Kind::Merged => Some("this is a merged database: each region counts on its own, and the sums are merged; do not use it for unique IDs, locks or exact limits".to_owned()),
        Kind::Lww => Some("it is an lww keyspace: only strings work, and the last write wins".to_owned()),
    };
    let ttl = keyspace.ttl.is_none().then(|| format!("nothing is evicted; for a cache, set a default TTL: atoll keyspace alter {name} --ttl 7d"));
    let limit = keyspace.record_bytes_max;
    let size = ((limit as usize) < RECORD_BYTES_MAX_CEILING).then(|| format!("a key with its value has at most {limit} bytes; to raise that: atoll keyspace alter {name} --record-bytes-max 1MiB"));
    [kind, ttl, size].into_iter().flatten()
}

/// The distance of the majority from each datacenter, as far as the topology has round-trip times.
fn round_trips(keyspace: &KeyspaceDefinition, topology: &Topology) -> String {
    let far: Vec<_> = topology
        .dc_indices()
        .zip(topology.dcs())
        .filter_map(|(from, dc)| {
            let replicas = keyspace.pairs(topology).flat_map(|(to, factor)| {
                std::iter::repeat_n(topology.rtt(from, to), factor.into())
            });
            let mut distances: Vec<_> = replicas.collect();
            distances.sort_unstable();
            let millis = distances.get(distances.len() / 2)?.as_millis();
            (millis > 0).then(|| format!("{millis} ms from {}", dc.name))
        })
        .collect();
    if far.is_empty() { String::new() } else { format!(" ({})", far.join(", ")) }
}
