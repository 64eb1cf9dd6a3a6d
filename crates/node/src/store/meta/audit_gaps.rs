//! When this node first noticed each loss of audit records. Older releases ignore the entry.

use atoll_protocol::collections::{VecMap, VecSet};
use atoll_protocol::ids::Epoch;
use atoll_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use super::{Meta, MetaError};

const AUDIT_GAPS: &str = "audit-gaps";

/// An event in which audit files were lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum AuditGap {
    /// The topology of this epoch removed nodes, and their audit files left the cluster with them.
    Removal(Epoch),
    /// This node's data directory was replaced or rolled back, and then got this generation.
    Refill(u64),
}

impl Meta {
    /// Returns when each of `gaps` was first noticed. Stores `now` for new ones, and forgets those that are not listed.
    pub(crate) fn date_audit_gaps(
        &self,
        gaps: &VecSet<AuditGap>,
        now: WallTime,
    ) -> Result<VecMap<AuditGap, WallTime>, MetaError> {
        let stored: VecMap<AuditGap, WallTime> = self.read(AUDIT_GAPS)?.unwrap_or_default();
        let dated =
            VecMap::from_iter(gaps.iter().map(|gap| (*gap, *stored.get(gap).unwrap_or(&now))));
        if dated != stored {
            self.write(AUDIT_GAPS, &dated)?;
        }
        Ok(dated)
    }
}
