//! Bounds how many operations a node coordinates at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use atoll_protocol::limits::Limit;

/// The maximum number of concurrent operations: 20,000 × (10 KiB record + 2 KiB of state) = 240 MiB. Most are waiting for
/// replies; the outboxes limit how many can start at once (`admission.rs`).
pub const OPERATIONS_MAX: usize = 20_000;

/// The further slots for the steps that end transactions. Refusing those would keep keys locked.
const RESERVED: usize = OPERATIONS_MAX / 4;

/// Counts the operations in flight, and limits them to [`OPERATIONS_MAX`].
#[derive(Clone, Default)]
pub(super) struct Slots {
    taken: Arc<AtomicUsize>,
}

/// The slot of one operation; free again when dropped.
pub struct OperationSlot {
    slots: Slots,
}

impl Slots {
    /// Takes a slot for one more operation.
    ///
    /// # Errors
    /// [`Limit::OperationsInflight`] when none is free.
    pub(super) fn take(&self) -> Result<OperationSlot, Limit> {
        self.take_below(OPERATIONS_MAX)
    }

    /// Like [`take`](Self::take), but also from the reserved slots.
    pub(super) fn take_reserved(&self) -> Result<OperationSlot, Limit> {
        self.take_below(OPERATIONS_MAX + RESERVED)
    }

    fn take_below(&self, limit: usize) -> Result<OperationSlot, Limit> {
        let before = self.taken.fetch_add(1, Ordering::Relaxed);
        let slot = OperationSlot { slots: self.clone() };
        if before >= limit { Err(Limit::OperationsInflight) } else { Ok(slot) }
    }

    /// The number of slots in use.
    pub(super) fn taken(&self) -> usize {
        self.taken.load(Ordering::Relaxed)
    }
}

impl Drop for OperationSlot {
    fn drop(&mut self) {
        self.slots.taken.fetch_sub(1, Ordering::Relaxed);
    }
}
