//! Which datacenters the scan of a backup has covered.
//!
//! A write at `LOCAL_QUORUM` may be in only one datacenter, so a backup scans at `EACH_QUORUM`. While a datacenter lacks its quorum,
//! the keyspaces with replicas there are read at `QUORUM`.
//!
//! Invariant: a keyspace is read below `EACH_QUORUM` only if it is serial, or if one of its datacenters is named as uncovered.

use std::collections::BTreeSet;

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::wire::Failure;
use parking_lot::Mutex;

use crate::cluster::SendError;
use crate::mutants::{Mutant, seeded_bug};

/// The datacenters that have failed during one backup. They are not asked again, so the backup waits for each only once.
#[derive(Default)]
pub(crate) struct Coverage(Mutex<BTreeSet<Name>>);

impl Coverage {
    /// Whether the next read of `keyspace` is at `EACH_QUORUM`. A serial keyspace has no writes at `LOCAL_QUORUM`.
    pub(crate) fn needs_each_quorum(&self, keyspace: &Keyspace) -> bool {
        let uncovered = self.0.lock();
        !keyspace.id.is_serial()
            && !datacenters(keyspace).any(|dc| uncovered.contains(dc))
            && !seeded_bug(Mutant::BackupSkipsDatacenter)
    }

    /// Notes that a read of `keyspace` at `EACH_QUORUM` has failed. Returns whether one at `QUORUM` may succeed.
    pub(crate) fn fall_back(&self, keyspace: &Keyspace, error: &SendError) -> bool {
        let named = match error {
            SendError::Failed(Failure::Unavailable { dc, .. } | Failure::Deadline { dc, .. }) => {
                dc.as_ref()
            }
            SendError::Failed(Failure::Storage { .. }) | SendError::Transient(_) => None,
            SendError::Failed(_) | SendError::Permanent(_) => return false,
        };
        // In a single datacenter, both levels need the same replicas.
        if datacenters(keyspace).chain(named).collect::<BTreeSet<_>>().len() < 2 {
            return false;
        }
        let mut uncovered = self.0.lock();
        match named {
            Some(dc) => _ = uncovered.insert(dc.clone()),
            None => uncovered.extend(datacenters(keyspace).cloned()),
        }
        true
    }

    pub(crate) fn uncovered(&self) -> BTreeSet<Name> {
        self.0.lock().clone()
    }
}

fn datacenters(keyspace: &Keyspace) -> impl Iterator<Item = &Name> {
    keyspace.replication_factor.iter().filter(|(_, factor)| **factor > 0).map(|(dc, _)| dc)
}
