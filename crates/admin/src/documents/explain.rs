//! The document of `atoll explain`, and the comparison of replicas behind it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_client::Name;
use atoll_client::admin::Explanation;
use atoll_protocol::token::Token;
use atoll_protocol::version::{Dot, Timestamp};
use atoll_protocol::wire::{ReplicaReport, ReplicaState, VersionSummary};
use schemars::JsonSchema;
use serde::Serialize;

use crate::text::{micros, moment};

/// The versions of a key at every replica.
#[derive(Serialize, JsonSchema)]
pub struct KeyReplicas {
    token: String,
    partition: u32,
    replicas: Vec<KeyReplica>,
    #[schemars(with = "Vec<String>")]
    fallbacks: Vec<Name>,
    agree: bool,
    #[schemars(with = "Vec<String>")]
    without_local_quorum: Vec<Name>,
}

#[derive(Serialize, JsonSchema)]
struct KeyReplica {
    #[schemars(with = "String")]
    dc: Name,
    #[schemars(with = "String")]
    node: Name,
    #[schemars(with = "String")]
    rack: Name,
    #[serde(flatten)]
    state: StateJson,
    serves_local_quorum: bool,
    rtt_us: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
#[serde(tag = "state", rename_all = "lowercase")]
enum StateJson {
    Present { digest: String, versions: Vec<KeyVersion> },
    Absent,
    Unreachable { reason: String },
}

#[derive(Serialize, JsonSchema)]
struct KeyVersion {
    dot: String,
    written_at: String,
    /// `null` for a deletion.
    bytes: Option<u32>,
    /// The size of the metadata for merging. Present only in a merged keyspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata_bytes: Option<u64>,
}

impl KeyReplicas {
    /// The document of `explained`, with the size of each version's `metadata`.
    pub fn of(explained: &Explanation, metadata: &BTreeMap<Dot, u64>) -> Self {
        let findings = Findings::of(explained);
        let replicas = explained.replicas.iter().map(|report| KeyReplica {
            dc: report.dc.clone(),
            node: report.node.clone(),
            rack: report.rack.clone(),
            state: state_json(&report.state, metadata),
            serves_local_quorum: findings.serving.contains(&report.node),
            rtt_us: report.rtt.map(micros),
        });
        Self {
            token: Token(explained.token).to_string(),
            partition: explained.partition,
            replicas: replicas.collect(),
            fallbacks: explained.fallbacks.clone(),
            agree: findings.groups.len() <= 1,
            without_local_quorum: findings.without_quorum.into_iter().cloned().collect(),
        }
    }
}

fn state_json(state: &ReplicaState, metadata: &BTreeMap<Dot, u64>) -> StateJson {
    match state {
        ReplicaState::Absent => StateJson::Absent,
        ReplicaState::Unreachable { reason } => StateJson::Unreachable { reason: reason.clone() },
        ReplicaState::Present { versions, digest } => {
            let versions = versions.iter().map(|version| KeyVersion {
                dot: version.dot.to_string(),
                written_at: moment(when(version.timestamp)),
                bytes: version.length,
                metadata_bytes: metadata.get(&version.dot).copied(),
            });
            StateJson::Present { digest: format!("{digest:032x}"), versions: versions.collect() }
        }
    }
}

/// A comparison of the replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Findings<'a> {
    /// Replicas by what they hold, the largest group first.
    groups: Vec<(Held, Vec<&'a Name>)>,
    /// Every live version with the replicas that hold it.
    pub versions: BTreeMap<Dot, (&'a VersionSummary, Vec<&'a Name>)>,
    /// Replicas that a LOCAL_QUORUM get in their datacenter would query.
    pub serving: BTreeSet<&'a Name>,
    /// Datacenters where too few replicas answer for a LOCAL_QUORUM.
    pub without_quorum: Vec<&'a Name>,
}

/// What a replica that answered holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Held {
    Nothing,
    Record { digest: u128 },
}

impl<'a> Findings<'a> {
    /// Compares the replicas.
    pub fn of(explained: &'a Explanation) -> Self {
        let mut groups: BTreeMap<Held, Vec<&Name>> = BTreeMap::new();
        let mut versions: BTreeMap<Dot, (&VersionSummary, Vec<&Name>)> = BTreeMap::new();
        for report in &explained.replicas {
            match &report.state {
                ReplicaState::Present { versions: live, digest } => {
                    groups.entry(Held::Record { digest: *digest }).or_default().push(&report.node);
                    for version in live {
                        let found = versions.entry(version.dot);
                        found.or_insert_with(|| (version, Vec::new())).1.push(&report.node);
                    }
                }
                ReplicaState::Absent => groups.entry(Held::Nothing).or_default().push(&report.node),
                ReplicaState::Unreachable { .. } => {}
            }
        }
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(_, nodes)| std::cmp::Reverse(nodes.len()));
        let (serving, without_quorum) = local_quorums(&explained.replicas);
        Self { groups, versions, serving, without_quorum }
    }

    /// A sentence on whether the replicas agree.
    pub fn agreement(&self, replicas: &[ReplicaReport]) -> String {
        let answered: usize = self.groups.iter().map(|(_, nodes)| nodes.len()).sum();
        let silent = match replicas.len() - answered {
            0 => String::new(),
            silent => format!("; {silent} did not answer"),
        };
        match self.groups.as_slice() {
            [] => "no replica answered".to_owned(),
            [(Held::Nothing, _)] => format!("no replica holds the key{silent}"),
            [_] => match answered {
                1 => format!("one replica holds the record{silent}"),
                _ => format!("all {answered} replicas that answered hold the same record{silent}"),
            },
            [(_, most), ..] if most.len() == 1 => {
                format!("no two of {answered} replicas hold the same record{silent}")
            }
            [(_, most), others @ ..] => {
                let differ = others.iter().flat_map(|(_, nodes)| nodes);
                let differ: Vec<&str> = differ.map(|node| node.as_str()).collect();
                format!(
                    "{} of {answered} replicas hold the same record; {} differ(s){silent}",
                    most.len(),
                    differ.join(" ")
                )
            }
        }
    }
}

/// The replicas that LOCAL_QUORUM gets would ask, and the datacenters that lack a majority.
fn local_quorums(replicas: &[ReplicaReport]) -> (BTreeSet<&Name>, Vec<&Name>) {
    let mut by_dc: BTreeMap<&Name, Vec<&ReplicaReport>> = BTreeMap::new();
    for report in replicas {
        by_dc.entry(&report.dc).or_default().push(report);
    }
    let (mut serving, mut without_quorum) = (BTreeSet::new(), Vec::new());
    for (dc, mut reports) in by_dc {
        let majority = reports.len() / 2 + 1;
        reports.retain(|report| !matches!(report.state, ReplicaState::Unreachable { .. }));
        if reports.len() < majority {
            without_quorum.push(dc);
            continue;
        }
        reports.sort_by_key(|report| report.local_order);
        serving.extend(reports.into_iter().take(majority).map(|report| &report.node));
    }
    (serving, without_quorum)
}

/// The time at which a version was written.
pub fn when(timestamp: Timestamp) -> SystemTime {
    UNIX_EPOCH.checked_add(Duration::from_micros(timestamp.0)).unwrap_or(UNIX_EPOCH)
}
