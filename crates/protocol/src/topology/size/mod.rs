//! Size checks before a vote. Every later ballot must adopt an accepted change, so one that cannot be stored or sent would block
//! the cluster.
//!
//! Invariant: a change that does not enlarge the topology is never refused, so moves finish and passwords can be revoked.

#[cfg(test)]
mod tests;

use super::agreed::COMMON_FACTOR_MAX;
use super::{ClusterVersion, Edit, Refusal, TableId, Topology};
use crate::codec;
use crate::ids::DcIndex;
use crate::limits::{META_BYTES_MAX, NODES_MAX, PAYLOAD_BYTES_MAX};

/// The longest topology document that releases before cluster version 3 can store: the message limit, less an 8-byte length.
const RELEASED_BYTES_MAX: usize = META_BYTES_MAX - 8;

/// The longest topology document. It leaves room in a frame's payload for the keyspace definitions that clients get with it.
const DOCUMENT_BYTES_MAX: usize = PAYLOAD_BYTES_MAX - META_BYTES_MAX;

/// The size limit of the encoded placement. The rest of a document is for nodes, grants, passwords and settings.
const PLACEMENT_BYTES_MAX: usize = 12 << 20;

/// Space that a change of nodes must leave for small changes, such as new passwords.
const HEADROOM_BYTES: usize = 16 << 10;

/// The longest node address: a DNS name of 253 bytes, a colon, and a five-digit port.
const ADDRESS_BYTES_MAX: usize = 253 + 6;

/// The size of an encoded node index (`owners/encoding.rs`).
const INDEX_BYTES: usize = 2;
/// The encoded size of a move without its lists of new owners: datacenter (1 byte), partition (4), epoch (8) and list count (1).
const MOVE_BYTES: usize = 14;
/// The encoded size of a partition's minimum request epoch (its floor): datacenter (1 byte), partition (4) and epoch (8).
const FLOOR_BYTES: usize = 13;
/// The encoded size of a node's data directory entry: ID (8 bytes) and generation (8).
const DIRECTORY_BYTES: usize = 16;

impl Topology {
    /// Applies `edits` that a voter has accepted, possibly from an older release that does not check sizes. If the result is too
    /// large even for this release, no node can have stored it, so the next epoch is returned without the edits.
    ///
    /// # Errors
    /// Those of [`Self::after`].
    #[doc(hidden)]
    pub fn after_accepted(&self, edits: &[Edit]) -> Result<Self, Refusal> {
        let next = self.after(edits)?;
        if next.eventual_bytes() <= DOCUMENT_BYTES_MAX { Ok(next) } else { self.after(&[]) }
    }

    /// Checks that `edits`, which turn `before` into this topology, can be voted on, stored and sent.
    ///
    /// # Errors
    /// The limit that would be exceeded, and how to proceed.
    #[doc(hidden)]
    pub fn check_size(&self, before: &Self, edits: &[Edit]) -> Result<(), Refusal> {
        check_edits(edits)?;
        if self.client_entries() > NODES_MAX.max(before.client_entries()) {
            let found =
                format!("the limit is {NODES_MAX} nodes, and each empty datacenter counts as one");
            return Err(Refusal::new(found, "remove a node first"));
        }
        let is_compact = self.cluster_version() >= ClusterVersion::V3;
        if before.agreed.is_some()
            && self.placement_bytes(Self::is_open) > before.placement_bytes(Self::is_agreed)
        {
            self.check_placement_size()?;
        }
        let (bytes, bytes_before) = (self.eventual_bytes(), before.eventual_bytes());
        let adds_nodes = self.nodes.len() > before.nodes.len();
        // Use the higher limit if the document is already too large for older releases. Such a cluster cannot roll back anyway,
        // and may need further changes before it can be finalized.
        let was_oversized = bytes_before > RELEASED_BYTES_MAX && !adds_nodes;
        let limit =
            if is_compact || was_oversized { DOCUMENT_BYTES_MAX } else { RELEASED_BYTES_MAX };
        let replans = self.earlier_aims().next() != before.earlier_aims().next();
        let limit = limit - if adds_nodes || replans { HEADROOM_BYTES } else { 0 };
        if bytes > limit.max(bytes_before) {
            let found = format!(
                "the topology would exceed its limit of {} KiB, and nothing was changed",
                limit >> 10
            );
            return Err(Refusal::new(found, self.fix_for_size()));
        }
        if self.nodes != before.nodes
            || self.factors != before.factors
            || self.scaling != before.scaling
        {
            self.to_operator_document().map_err(|error| {
                let found = format!("clients could not fetch the topology: {error}");
                Refusal::new(found, "use fewer nodes, or shorter names and addresses")
            })?;
        }
        Ok(())
    }

    /// Checks that nodes can be added, removed and lost in every datacenter, one datacenter at a time.
    ///
    /// # Errors
    /// The partitions, datacenters and replication factors cannot be combined.
    #[doc(hidden)]
    pub fn check_placement_size(&self) -> Result<(), Refusal> {
        let bytes = self.placement_bytes(Self::is_open);
        if bytes <= PLACEMENT_BYTES_MAX {
            return Ok(());
        }
        let found = format!(
            "the placement of {} partitions in {} datacenter(s) could grow to {} MiB with these replication factors, and the limit is {} MiB",
            self.partitions.count(),
            self.populated_dcs().count(),
            bytes.div_ceil(1 << 20),
            PLACEMENT_BYTES_MAX >> 20
        );
        let fix = "use fewer datacenters or fewer distinct replication factors above 3, or a new cluster with fewer partitions";
        Err(Refusal::new(found, fix))
    }

    /// An upper bound for the encoded size of the placement while all partitions of one datacenter move. `counts` selects which
    /// of the optional tables are included.
    fn placement_bytes(&self, counts: fn(&Self, TableId) -> bool) -> usize {
        let (mut settled, mut moving) = (0, 0);
        for dc in self.populated_dcs() {
            let open = self.optional_tables().filter(|table| table.0 == dc && counts(self, *table));
            let mut factors: Vec<u8> =
                (1..=COMMON_FACTOR_MAX).chain(open.map(|table| table.1)).collect();
            let default = self.dc(dc).map(|dc| dc.replication_factor);
            factors.extend(default.filter(|factor| *factor > 0 && !factors.contains(factor)));
            let rows: usize = factors.iter().map(|factor| usize::from(*factor) * INDEX_BYTES).sum();
            settled += rows + FLOOR_BYTES;
            moving = moving.max(MOVE_BYTES + factors.len() + rows);
        }
        (settled + moving) * self.partitions.count() as usize
    }

    /// The number of nodes in a client's topology, including a placeholder for each empty datacenter.
    fn client_entries(&self) -> usize {
        self.membership.present.len() + self.dcs.len() - self.populated_dcs().count()
    }

    fn populated_dcs(&self) -> impl Iterator<Item = DcIndex> {
        self.dc_indices().filter(|dc| self.present().any(|(_, node)| node.dc == *dc))
    }

    /// The length of the document once all nodes have recorded their data directories.
    fn eventual_bytes(&self) -> usize {
        let unknown = self.present().filter(|(node, _)| self.member(*node).directory.is_none());
        let reserved = unknown.count() * DIRECTORY_BYTES;
        self.to_document().map_or(usize::MAX, |document| document.len() + reserved)
    }

    fn fix_for_size(&self) -> &'static str {
        if self.cluster_version() < ClusterVersion::V3 {
            "upgrade all nodes, run `atoll upgrade finalize`, and repeat the change. If a node is permanently gone, first start an \
             empty one under its name"
        } else if self.optional_tables().any(|table| !self.is_open(table)) {
            "start all nodes, so that unused placement tables are dropped, and repeat the change"
        } else {
            "wait until the current moves have finished, and change one datacenter at a time"
        }
    }
}

fn check_edits(edits: &[Edit]) -> Result<(), Refusal> {
    if !codec::encode(&edits).is_ok_and(|bytes| bytes.len() <= META_BYTES_MAX - HEADROOM_BYTES) {
        return Err(Refusal::new(
            "the change is too large for one vote",
            "split it into smaller ones",
        ));
    }
    for edit in edits {
        if let Edit::Add { node, address, .. } | Edit::Move { node, address } = edit
            && address.len() > ADDRESS_BYTES_MAX
        {
            let found = format!("the address of `{node}` has {} characters", address.len());
            return Err(Refusal::new(found, "use a host name of at most 253"));
        }
    }
    Ok(())
}
