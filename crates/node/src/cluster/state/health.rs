//! The impairments of this node: states in which it runs, but other nodes are better coordinators.

use std::sync::atomic::{AtomicU8, Ordering};

use tokio::sync::Notify;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Impairment {
    Isolated,
    /// This node reaches some peers, but not several neighbours that those peers hear.
    PartlyIsolated,
    DiskStalled,
    /// A disk stall has lasted for seconds.
    DiskHung,
    ClockDisputed,
    Stopping,
}

impl Impairment {
    fn name(self) -> &'static str {
        match self {
            Self::Isolated => "isolated",
            Self::PartlyIsolated => "partly-isolated",
            Self::DiskStalled => "disk-stalled",
            Self::DiskHung => "disk-hung",
            Self::ClockDisputed => "clock-disputed",
            Self::Stopping => "stopping",
        }
    }
}

/// The set of this node's current impairments, such as a stalled disk. Every request reads it.
#[derive(Debug, Default)]
pub(crate) struct OwnHealth {
    bits: AtomicU8,
    changed: Notify,
}

impl OwnHealth {
    pub(crate) fn is_impaired(&self) -> bool {
        self.bits.load(Ordering::Relaxed) != 0
    }

    pub(crate) fn has(&self, impairment: Impairment) -> bool {
        self.bits.load(Ordering::Relaxed) & 1 << impairment as u8 != 0
    }

    /// Adds or removes impairments. Each one has a single writer.
    pub(crate) fn update(&self, states: &[(Impairment, bool)]) {
        for &(impairment, is_present) in states {
            if self.has(impairment) != is_present {
                self.bits.fetch_xor(1 << impairment as u8, Ordering::Relaxed);
                tracing::info!(impairment = %impairment.name(), is_present, "the node's health has changed");
                self.changed.notify_one();
            }
        }
    }

    /// Waits for a change. Only gossip calls it.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}
