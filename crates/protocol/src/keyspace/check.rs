//! Validates a new keyspace definition against the topology, reporting all problems at once.
//!
//! The node that receives the request runs this before [`KeyspaceMap::insert_new`]. Definitions merged from a peer are not
//! checked again, because the peer's topology may be newer.

use std::time::Duration;

use super::{Keyspace, KeyspaceMap};
use crate::ids::Name;
use crate::limits::{KEYSPACES_MAX, RECORD_BYTES_MAX_CEILING, REPLICATION_FACTOR_MAX};
use crate::topology::problem::{Problems, fix_for_unknown};
use crate::topology::{Dc, Factors, Refusal, Topology};

/// The maximum encoded size of all keyspace definitions. It leaves room in a 1 MiB message for 1,024 nodes with the longest names
/// and addresses.
const DEFINITIONS_BYTES_MAX: usize = 600 << 10;

/// The encoded size of a definition without its name and datacenters.
const DEFINITION_BYTES: usize = 53;
/// The encoded size of one replication factor, excluding the datacenter's name: 8 bytes for the name's length, and 1 for the
/// factor.
const FACTOR_BYTES: usize = 9;

impl KeyspaceMap {
    /// Checks that the definitions, with `added` and the replication factors of `topology`, fit the metadata and a message.
    ///
    /// # Errors
    /// There are too many keyspaces for this many datacenters.
    #[doc(hidden)]
    pub fn check_size(&self, added: Option<&Keyspace>, topology: &Topology) -> Result<(), Refusal> {
        if self.encoded_bytes(topology) + added.map_or(0, |added| encoded_bytes(added, topology))
            <= DEFINITIONS_BYTES_MAX
        {
            return Ok(());
        }
        let found = format!(
            "the definitions of all keyspaces, erased ones included, would exceed {} KiB",
            DEFINITIONS_BYTES_MAX >> 10
        );
        Err(Refusal::new(
            found,
            "put the keys into an existing keyspace, or name fewer datacenters",
        ))
    }

    /// An upper bound for the encoded size, as defined and as changed by `topology`.
    #[doc(hidden)]
    pub fn encoded_bytes(&self, topology: &Topology) -> usize {
        self.iter().map(|keyspace| encoded_bytes(keyspace, topology)).sum()
    }

    /// Checks a new definition against the topology and the keyspace limit. Name conflicts are detected by [`Self::insert_new`].
    ///
    /// # Errors
    /// [`Problems`] lists every problem.
    pub fn check(&self, wanted: &Keyspace, topology: &Topology) -> Result<(), Problems> {
        let mut problems = Problems::default();
        let present = self.iter().filter(|known| !topology.is_erased(known.id)).count();
        if present >= KEYSPACES_MAX && self.by_name(&wanted.name).is_none() {
            let found = format!("{present} keyspaces, the limit is {KEYSPACES_MAX}");
            problems.add("keyspace", found, "put the keys into an existing keyspace, or drop one");
        }
        if self.by_name(&wanted.name).is_none()
            && let Err(Refusal { found, fix }) = self.check_size(Some(wanted), topology)
        {
            problems.add("keyspace", found, fix);
        }
        if wanted.replication_factor.is_empty() {
            let fix = "give a replication factor for at least one datacenter";
            problems.add("replication_factor", "no datacenter has a replica", fix);
        }
        for (dc, replicas) in &wanted.replication_factor {
            check_replicas(&mut problems, (dc, *replicas), topology);
        }
        if wanted.ttl == Some(Duration::ZERO) {
            problems.add(
                "ttl",
                "0: every record would be born expired",
                "leave it out for no expiry",
            );
        }
        let record_bytes_max = wanted.record_bytes_max;
        if record_bytes_max == 0 || record_bytes_max as usize > RECORD_BYTES_MAX_CEILING {
            let found =
                format!("{record_bytes_max} bytes, the limit is {RECORD_BYTES_MAX_CEILING}");
            let fix = format!("write 1 to {RECORD_BYTES_MAX_CEILING}, and split larger values");
            problems.add("record_bytes_max", found, fix);
        }
        if problems.problems.is_empty() { Ok(()) } else { Err(problems) }
    }
}

fn encoded_bytes(keyspace: &Keyspace, topology: &Topology) -> usize {
    let entry = |dc: &Name| FACTOR_BYTES + dc.as_str().len();
    let changed = |factors: &Factors| -> usize {
        factors.keys().filter_map(|dc| topology.dc(*dc)).map(|dc| entry(&dc.name)).sum()
    };
    let now = topology.factors_of(keyspace.id).map_or(0, changed);
    let next = topology.next_factors(keyspace.id).map_or(0, |next| changed(&next.factors));
    let defined: usize = keyspace.replication_factor.keys().map(entry).sum();
    DEFINITION_BYTES + keyspace.name.as_str().len() + defined.max(now).max(next)
}

fn check_replicas(problems: &mut Problems, (dc, replicas): (&Name, u8), topology: &Topology) {
    let path = format!("replication_factor.{dc}");
    let Some((index, Dc { name, .. })) = topology.dc_by_name(dc) else {
        let known = topology.dcs().iter().map(|dc| dc.name.as_str());
        let found = format!("there is no datacenter `{dc}`");
        problems.add(path, found, fix_for_unknown(dc.as_str(), known));
        return;
    };
    let nodes = topology.candidates(index).len();
    if replicas == 0 {
        let fix = format!("write at least 1, or leave `{name}` out");
        problems.add(path, format!("replication factor 0 in `{name}`"), fix);
    } else if replicas > REPLICATION_FACTOR_MAX {
        let found = format!(
            "replication factor {replicas} in `{name}`, the limit is {REPLICATION_FACTOR_MAX}"
        );
        let most = nodes.min(usize::from(REPLICATION_FACTOR_MAX));
        problems.add(path, found, format!("write at most {most}"));
    } else if usize::from(replicas) > nodes {
        let found = format!("replication factor {replicas}, but `{name}` has {nodes} node(s)");
        problems.add(path, found, format!("write at most {nodes}, or add nodes to `{name}`"));
    }
}
