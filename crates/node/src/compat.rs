//! Released names of renamed methods. The released module paths and type names are in `src/compat.rs` of the program.

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Activity, PeerReply, PeerRequest};

use crate::cluster::net::Peers;
use crate::healing::handoff::Handoff;
use crate::runtime::disk::DiskSpace;
use crate::store::replica::StoredKey;
use crate::telemetry::counters::{Counter, Counters};

impl Peers {
    /// The released name of [`Self::query`].
    #[deprecated(note = "renamed to `query`")]
    pub async fn told<T>(
        &self,
        to: NodeIndex,
        request: &PeerRequest,
        deadline: MonoTime,
        read: impl FnOnce(PeerReply) -> Option<T>,
    ) -> Result<T, String> {
        self.query(to, request, deadline, read).await
    }
}

impl Handoff {
    /// The released name of [`Self::schedule_repair`].
    #[deprecated(note = "renamed to `schedule_repair`")]
    pub fn owe(&self, target: NodeIndex, key: &StoredKey) {
        self.schedule_repair(target, key);
    }
}

impl DiskSpace {
    /// The released name of [`Self::from_activity`].
    #[deprecated(note = "renamed to `from_activity`")]
    pub fn told(activity: &Activity) -> Option<Self> {
        Self::from_activity(activity)
    }
}

impl Counters {
    /// The released name of [`Self::from_activity`].
    #[deprecated(note = "renamed to `from_activity`")]
    pub fn told(activity: &Activity, counter: Counter) -> Option<u64> {
        Self::from_activity(activity, counter)
    }
}
