//! Keyspaces as tables and as JSON.
//!
//! Invariant: member names of the documents are stable: scripts depend on them.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_admin::operator::PendingFactors;
use atoll_client::KeyspaceDefinition;
use atoll_client::admin::{KeyspaceId, KeyspaceReport, KeyspaceSettings};
use atoll_protocol::ids::Name;
use atoll_protocol::token::Grouping;
use atoll_protocol::units::format_span;
use atoll_protocol::wire::methods::{ClientPolicy, KeyspaceSize, ResidencyReport, ResidencyState};
use serde::Serialize;

use super::access::Access;
use super::kind;
use crate::cli::exit::Error;
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat, size, wall_moment};

type SettingsById = BTreeMap<KeyspaceId, KeyspaceSettings>;
pub(super) type SizesById = BTreeMap<KeyspaceId, KeyspaceSize>;

/// A definition as JSON.
#[derive(Serialize)]
pub(super) struct KeyspaceJson<'a> {
    name: &'a Name,
    id: String,
    replication_factor: &'a BTreeMap<Name, u8>,
    conflict: &'static str,
    ttl_seconds: Option<u64>,
    record_bytes_max: u32,
    /// Keys with the same prefix up to this character are stored together.
    #[serde(skip_serializing_if = "Option::is_none")]
    group_by: Option<char>,
    /// Keys with the same prefix of this many bytes are stored together.
    #[serde(skip_serializing_if = "Option::is_none")]
    group_bytes: Option<u8>,
    #[serde(flatten)]
    extended: ExtendedJson,
}

/// The settings that the definition has no field for.
#[derive(Default, Serialize)]
struct ExtendedJson {
    #[serde(
        rename = "keep_deletions_seconds",
        serialize_with = "as_seconds",
        skip_serializing_if = "Duration::is_zero"
    )]
    keep_deletions: Duration,
    #[serde(flatten)]
    others: KeyspaceSettings,
}

/// A keyspace as JSON, with what only nodes tell that know it.
#[derive(Serialize)]
pub(super) struct ReportJson<'a> {
    #[serde(flatten)]
    keyspace: KeyspaceJson<'a>,
    #[serde(flatten)]
    access: Access<'a>,
    /// How long it can be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    dropped_until: Option<String>,
    /// Only in `keyspace show`, once it has been measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<KeyspaceSize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    residency_state: Option<ResidencyState>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unclean_nodes: Vec<Name>,
}

/// A row of the list as JSON.
#[derive(Serialize)]
struct ListedJson<'a> {
    #[serde(flatten)]
    keyspace: KeyspaceJson<'a>,
    #[serde(flatten)]
    access: Access<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    other_definition_of: Option<&'a Name>,
    /// The replicas that it has once a change in progress is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_replication_factor: Option<&'a BTreeMap<Name, u8>>,
    /// Null until it has been measured.
    size: Option<KeyspaceSize>,
}

pub(super) fn list<'a>(
    reports: &'a [KeyspaceReport],
    policy: Option<&ClientPolicy>,
    settings: &SettingsById,
    sizes: &SizesById,
    pending: &[PendingFactors],
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let all: &[&KeyspaceDefinition] =
        &reports.iter().map(|report| &report.definition).collect::<Vec<_>>();
    let access = |keyspace: &KeyspaceDefinition| {
        let report: Option<&KeyspaceReport> =
            reports.iter().find(|report| report.definition.id == keyspace.id);
        report.map(|report| Access::of(report, policy)).unwrap_or_default()
    };
    let listed: Vec<&KeyspaceDefinition> =
        all.iter().copied().filter(|keyspace| !is_second_name(keyspace, all)).collect();
    let others = listed.iter().map(|keyspace| other_definition_of(keyspace, all));
    if format == ReportFormat::Json {
        let row = |(keyspace, other_definition_of): (&'a KeyspaceDefinition, _)| ListedJson {
            keyspace: KeyspaceJson { extended: extended(keyspace, settings), ..json(keyspace) },
            other_definition_of,
            access: access(keyspace),
            size: sizes.get(&keyspace.id).copied(),
            next_replication_factor: pending
                .iter()
                .find(|change| change.keyspace == keyspace.name.as_str())
                .map(|change| &change.replication_factor),
        };
        return console.json(&listed.iter().copied().zip(others).map(row).collect::<Vec<_>>());
    }
    for (keyspace, name) in listed.iter().zip(others) {
        if let Some(name) = name {
            let own = &keyspace.name;
            console.talk(format!(
                "`{own}` is another definition of `{name}`, with what was written under it; read it with --keyspace {own}"
            ));
        }
    }
    pending.iter().for_each(|pending| console.talk(pending.line()));
    console.data(with_access(
        &table_with_sizes(&listed, settings, sizes),
        listed.iter().copied().map(access),
    ))
}

/// Whether a keyspace is listed under the name that this one was made of.
pub(super) fn is_second_name(keyspace: &KeyspaceDefinition, all: &[&KeyspaceDefinition]) -> bool {
    all.iter().any(|other| other.id == keyspace.id && other.own_name() == keyspace.name)
}

/// The name that another definition has.
pub(super) fn other_definition_of<'a>(
    keyspace: &KeyspaceDefinition,
    all: &[&'a KeyspaceDefinition],
) -> Option<&'a Name> {
    let is_of = |name: &Name| {
        KeyspaceDefinition { name: name.clone(), ..keyspace.clone() }.own_name() == keyspace.name
    };
    all.iter().map(|other| &other.name).find(|name| is_of(name))
}

/// Prints a keyspace and who may use it.
pub(super) fn print_report(
    report: &KeyspaceReport,
    (measured, rule): (Option<KeyspaceSize>, Option<ResidencyReport>),
    policy: Option<&ClientPolicy>,
    settings: &SettingsById,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    let mut extended = extended(&report.definition, settings);
    if format == ReportFormat::Json {
        let mut document = report_json(report);
        document.keyspace.extended = extended;
        document.access = Access::of(report, policy);
        document.size = measured;
        (document.residency_state, document.unclean_nodes) =
            rule.map(|rule| (Some(rule.state), rule.unclean_nodes)).unwrap_or_default();
        return console.json(&document);
    }
    console
        .data(with_access(&table(&[&report.definition], settings), [Access::of(report, policy)]))?;
    if !extended.keep_deletions.is_zero() {
        console.data(format!("keep_deletions: {}", format_span(extended.keep_deletions)))?;
    }
    if let Some(rule) = rule {
        extended.others.residency = None;
        console.data(format!("residency: {}", atoll_admin::status::describe_residency(&rule)))?;
    }
    for (name, definition) in extended.others.indexes.take().unwrap_or_default() {
        console.data(format!("index {name}: {}", crate::cli::index::describe(&definition)))?;
    }
    for (name, value) in extended.others.members() {
        console.data(format!("{name}: {value}"))?;
    }
    if let Some(measured) = measured {
        console.data(describe_size(measured))?;
    }
    let Some(grants) = report.grants.as_ref().filter(|grants| !grants.is_empty()) else {
        return Ok(());
    };
    let mut clients = Columns::new(&[("CLIENT", Align::Left), ("MAY", Align::Left)]);
    for (client, right) in grants {
        clients.row([client.as_str(), right.as_str()]);
    }
    console.data("")?;
    console.data(clients.render(0))
}

/// One line for the live data, and one for the dead records.
pub(super) fn describe_size(measured: KeyspaceSize) -> String {
    let KeyspaceSize { keys, dead_keys, .. } = measured;
    let (live, dead) = (size(measured.bytes), size(measured.dead_bytes));
    let state = if measured.is_full { " (full)" } else { "" };
    format!("live keys: {keys}, {live}{state}\ndead keys: {dead_keys}, {dead}")
}

pub(super) fn report_json(report: &KeyspaceReport) -> ReportJson<'_> {
    let until = report.dropped_until.map(wall_moment);
    ReportJson {
        keyspace: json(&report.definition),
        access: Access::of(report, None),
        dropped_until: until,
        size: None,
        residency_state: None,
        unclean_nodes: Vec::new(),
    }
}

/// Prints one definition.
pub(in crate::cli) fn print(
    keyspace: &KeyspaceDefinition,
    settings: &SettingsById,
    format: ReportFormat,
    console: &mut Console,
) -> Result<(), Error> {
    match format {
        ReportFormat::Table => console.data(table(&[keyspace], settings).render(0)),
        ReportFormat::Json => console.json(&json(keyspace)),
    }
}

/// Renders `table` with a last column for the access to each keyspace.
fn with_access<'a>(table: &Columns, access: impl IntoIterator<Item = Access<'a>>) -> String {
    let mut lines = table.lines(0);
    let mut wider =
        Columns::new(&[(&lines.next().unwrap_or_default(), Align::Left), ("ACCESS", Align::Left)]);
    lines.zip(access).for_each(|(line, access)| wider.row([line, access.summary()]));
    wider.render(0)
}

fn table_with_sizes(
    keyspaces: &[&KeyspaceDefinition],
    settings: &SettingsById,
    sizes: &SizesById,
) -> Columns {
    let table: Columns = table(keyspaces, settings);
    let mut lines = table.lines(0);
    let titles = lines.next().unwrap_or_default();
    let mut wider = Columns::new(&[
        (titles.as_str(), Align::Left),
        ("KEYS", Align::Right),
        ("SIZE", Align::Right),
        ("QUOTA", Align::Right),
        ("DEAD KEYS", Align::Right),
        ("DEAD SIZE", Align::Right),
    ]);
    for (line, keyspace) in lines.zip(keyspaces) {
        let measured: Option<&KeyspaceSize> = sizes.get(&keyspace.id);
        let quota: Option<u64> =
            settings.get(&keyspace.id).and_then(|settings| settings.quota_bytes);
        let state = if measured.is_some_and(|measured| measured.is_full) { " (full)" } else { "" };
        let cells: [Option<String>; 6] = [
            Some(line),
            measured.map(|measured| measured.keys.to_string()),
            measured.map(|measured| size(measured.bytes)),
            quota.map(|quota| format!("{}{state}", size(quota))),
            measured.map(|measured| measured.dead_keys.to_string()),
            measured.map(|measured| size(measured.dead_bytes)),
        ];
        wider.row(cells.map(|cell| cell.unwrap_or_else(|| NOTHING.to_owned())));
    }
    wider
}

pub(super) fn table(keyspaces: &[&KeyspaceDefinition], settings: &SettingsById) -> Columns {
    let mut table = Columns::new(&[
        ("NAME", Align::Left),
        ("KIND", Align::Left),
        ("RF", Align::Left),
        ("TTL", Align::Left),
        ("RECORD MAX", Align::Right),
        ("GROUPS", Align::Left),
        ("ID", Align::Left),
    ]);
    for keyspace in keyspaces {
        let replicas = keyspace.replication_factor.iter();
        let replicas: Vec<String> = replicas.map(|(dc, count)| format!("{dc}={count}")).collect();
        let ttl = keyspace.ttl.map(format_span);
        table.row([
            keyspace.name.to_string(),
            kind::of(keyspace, settings).name().to_owned(),
            replicas.join(","),
            ttl.unwrap_or_else(|| NOTHING.to_owned()),
            format!("{} B", keyspace.record_bytes_max),
            keyspace.id.grouping().map_or_else(|_| "?".to_owned(), |by| by.to_string()),
            format!("{:016x}", keyspace.id.0),
        ]);
    }
    table
}

pub(super) fn json(keyspace: &KeyspaceDefinition) -> KeyspaceJson<'_> {
    let (group_by, group_bytes) = match keyspace.id.grouping() {
        Ok(Grouping::Before(separator)) => (Some(char::from(separator)), None),
        Ok(Grouping::First(count)) => (None, Some(count)),
        Ok(Grouping::WholeKey) | Err(_) => (None, None),
    };
    KeyspaceJson {
        name: &keyspace.name,
        id: format!("{:016x}", keyspace.id.0),
        replication_factor: &keyspace.replication_factor,
        conflict: keyspace.conflict_name(),
        ttl_seconds: keyspace.ttl.map(|ttl| ttl.as_secs()),
        record_bytes_max: keyspace.record_bytes_max,
        group_by,
        group_bytes,
        extended: ExtendedJson::default(),
    }
}

fn extended(keyspace: &KeyspaceDefinition, settings: &SettingsById) -> ExtendedJson {
    let mut others = settings.get(&keyspace.id).map(KeyspaceSettings::extended).unwrap_or_default();
    ExtendedJson { keep_deletions: others.keep_deletions.take().unwrap_or_default(), others }
}

fn as_seconds<S: serde::Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_u64(duration.as_secs())
}
