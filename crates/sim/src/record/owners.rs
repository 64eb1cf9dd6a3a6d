//! Tracks each key's owners across topology changes, and checks that new owners have the acknowledged writes (I14).
//!
//! Reports
//! - `I14/P1 new owners have what was acknowledged`: When the owners of a key change, as many of
//!   the new ones have an acknowledged write as its level needs.

use atoll_protocol::ids::{DcIndex, KeyspaceId, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{Factors, Placement, Topology};

use super::Recorder;
use super::state::State;
use crate::check::levels::{fewest, satisfies};
use crate::history::{Key, KeyId, Op, Outcome};

/// How the owners of a key have just changed.
struct Moved {
    /// The added owners.
    came: Vec<NodeIndex>,
    /// Whether any owner was removed.
    has_left: bool,
    /// The number of writes that an added owner once held, and that all their holders have lost.
    lost_writes: usize,
}

impl Recorder {
    /// Updates the owners of every key from `topology`, unless a newer one is known.
    pub(super) fn note_owners(&self, topology: &Topology, digest: u64) {
        let moved = {
            let state = &mut *self.state();
            let latest = state
                .topologies
                .keys()
                .next_back()
                .max(state.client_topologies.keys().next_back())
                .copied();
            // Also look for former owners: once added servers have left again, the placement may equal the initial one although
            // keys have moved.
            let mut keys = state.history.keys.iter();
            let has_moved = topology.has_moved() || keys.any(|key| !key.earlier_owners.is_empty());
            if !has_moved || latest.is_some_and(|latest| latest > topology.epoch()) {
                return;
            }
            // Skip repeats: the same topology is reported four times a second.
            let noted = Some((digest, state.history.keys.len()));
            if std::mem::replace(&mut state.noted, noted) == noted {
                return;
            }
            state.latest = Some(topology.clone());
            let tables = &mut Placement::default();
            let keys = (0..state.history.keys.len()).map(KeyId);
            keys.filter_map(|key| Some((key, state.moves(key, topology, tables)?)))
                .collect::<Vec<_>>()
        };
        for (key, Moved { came, has_left, lost_writes }) in moved {
            if lost_writes > 0 {
                self.reach("owner returned after losing the only copy");
            }
            came.into_iter().for_each(|node| self.check_purged_stays_gone(key, node));
            if has_left {
                self.reach("key moved to other owners");
                self.check_moved(key);
            }
        }
    }

    /// Checks that enough of the new owners hold each acknowledged write to satisfy its consistency level.
    fn check_moved(&self, id: KeyId) {
        let (key, ops) = {
            let state = self.state();
            let Some(key) = state.history.keys.get(id.0).cloned() else { return };
            // Skip the check after data loss or a purge, because writes may then legitimately be missing.
            if key.all_owners().any(|(node, _)| state.history.has_forgotten(node))
                || state.history.purges.contains_key(&id)
            {
                return;
            }
            let ops = state.history.ops.iter().filter(|op| op.key == id && op.end.is_some());
            (key, ops.cloned().collect::<Vec<Op>>())
        };
        let held = key.owners.iter().map(|&(node, dc)| (dc, self.read(node, id)));
        let held: Vec<_> = held.collect();
        for op in ops {
            let Outcome::Acked { context, acked } = &op.outcome else { continue };
            let mut count = vec![0; key.counts.len()];
            for (dc, record) in &held {
                let has_seen = match record {
                    Some(Ok(Some(record))) => record.has_seen(context),
                    Some(Ok(None)) => false,
                    // No verdict is possible while an owner is down or unreadable.
                    Some(Err(_)) | None => return,
                };
                if let Some(here) = count.get_mut(usize::from(dc.0)).filter(|_| has_seen) {
                    *here += 1;
                }
            }
            let asked = (op.level, op.local);
            let needed = key.all_counts().filter_map(|counts| fewest(counts, asked)).max();
            let is_strict = needed.is_some_and(|needed| *acked >= needed);
            // If the write's datacenter no longer has replicas, one replica elsewhere must have it.
            let is_possible = fewest(&key.counts, asked).is_some();
            let asked_now = if is_possible { asked } else { (Level::One, op.local) };
            if is_strict && !satisfies(&key.counts, asked_now, &count) {
                let detail = format!(
                    "an acked write stands on {count:?} of the new owners {:?}; {} needs more",
                    key.owners, op.level
                );
                return self.find_for(id, "I14/P1 new owners have what was acknowledged", detail);
            }
        }
    }
}

impl State {
    /// Updates the owners of a key, and returns the change.
    fn moves(&mut self, id: KeyId, topology: &Topology, tables: &mut Placement) -> Option<Moved> {
        let (keyspace, _, partition) = self.ids.get(&id)?;
        let key = self.history.keys.get_mut(id.0)?;
        note_counts(topology, *keyspace, key);
        let now = owners(topology, tables, *keyspace, key, Partition(*partition));
        let before = std::mem::replace(&mut key.owners, now);
        let is_in =
            |all: &[(NodeIndex, DcIndex)], node| all.iter().any(|(owner, _)| *owner == node);
        let gone: Vec<_> =
            before.iter().filter(|(node, _)| !is_in(&key.owners, *node)).copied().collect();
        let came = key.owners.iter().map(|(node, _)| *node).filter(|node| !is_in(&before, *node));
        let came: Vec<_> = came.collect();
        // A returning owner gets no credit for the writes that it held before it left. A loss that it had stays on record.
        let losses = &self.history.forgettings;
        let has_lost = |node, held| losses.iter().any(|loss| loss.node == node && loss.takes(held));
        let held = self.history.holders.iter_mut().filter(|((keyspace, _), _)| *keyspace == id);
        let mut lost_writes = 0;
        for (_, nodes) in held {
            let is_lost = nodes.iter().all(|(node, held)| has_lost(*node, *held));
            lost_writes += usize::from(is_lost && nodes.keys().any(|node| came.contains(node)));
            nodes.retain(|node, held| !came.contains(node) || has_lost(*node, *held));
        }
        let has_left = !gone.is_empty();
        let known = &mut key.earlier_owners;
        known.extend(gone.into_iter().filter(|node| !known.contains(node)).collect::<Vec<_>>());
        Some(Moved { came, has_left, lost_writes })
    }
}

/// Records the current replica counts of a key's keyspace.
fn note_counts(topology: &Topology, keyspace: KeyspaceId, key: &mut Key) {
    let counts = |factors: &Factors| -> Vec<u8> {
        topology.dc_indices().map(|dc| factors.get(&dc).copied().unwrap_or(0)).collect()
    };
    // During the joint stage the new replication factors apply too, even if the change is later rolled back.
    let joint = topology.next_factors(keyspace).filter(|next| next.joint.is_some());
    let next = joint.map(|next| counts(&next.factors));
    key.earlier_counts.extend(next.filter(|next| !key.earlier_counts.contains(next)));
    let Some(now) = topology.factors_of(keyspace).map(counts) else { return };
    if now != key.counts {
        let before = std::mem::replace(&mut key.counts, now);
        key.earlier_counts.push(before);
    }
}

/// The nodes that count towards a key's quorums. In the joint stage of a move or factor change, both old and new owners do.
fn owners(
    topology: &Topology,
    tables: &mut Placement,
    keyspace: KeyspaceId,
    key: &Key,
    partition: Partition,
) -> Vec<(NodeIndex, DcIndex)> {
    let mut owners = Vec::new();
    for (dc, factor) in present_factors(topology, key) {
        owners.extend(replicas(topology, tables, [(dc, factor)], partition));
        let joint = topology.joint_handovers((dc, partition), factor);
        owners.extend(joint.into_iter().map(|handover| (handover.to, dc)));
    }
    let next = topology.next_factors(keyspace).filter(|next| next.joint.is_some());
    let next = next.into_iter().flat_map(|next| &next.factors).map(|(dc, factor)| (*dc, *factor));
    let mut next = replicas(topology, tables, next, partition);
    next.retain(|node| !owners.contains(node));
    owners.extend(next);
    owners
}

/// The datacenters in which a key has replicas now, and how many.
pub(super) fn present_factors(topology: &Topology, key: &Key) -> Vec<(DcIndex, u8)> {
    let factors = topology.dc_indices().zip(key.counts.iter().copied());
    factors.filter(|(_, factor)| *factor > 0).collect()
}

/// The replicas of a partition at these replication factors, excluding handover targets. `tables` caches the
/// placement of `topology`.
pub(super) fn replicas(
    topology: &Topology,
    tables: &mut Placement,
    factors: impl IntoIterator<Item = (DcIndex, u8)>,
    partition: Partition,
) -> Vec<(NodeIndex, DcIndex)> {
    let mut replicas = Vec::new();
    for (dc, factor) in factors {
        tables.extend(topology, dc, factor);
        let row = tables.replicas(partition, dc, factor).unwrap_or(&[]);
        replicas.extend(row.iter().map(|node| (*node, dc)));
    }
    replicas
}

#[cfg(test)]
mod tests {
    use crate::run::tests::{KEY, PUT, assert_clean, assert_reported, plan, started, write};

    #[test]
    fn a_new_owner_without_an_acknowledged_write_is_reported() {
        let mut world = started(&plan(2, 1));
        write(&mut world, PUT);
        world.recorder.check_moved(KEY);
        assert_clean(&world);
        world.recorder.state().history.keys[KEY.0].owners[0].0.0 ^= 1;
        world.recorder.check_moved(KEY);
        assert_reported("I14/P1 new owners have what was acknowledged", &world);
    }
}
