//! Bounds the bytes that request and response bodies hold, over all connections.
//!
//! The last quarter of a budget is kept for small requests, so that stalled large ones do not lock other clients out.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

/// The most that a small request holds: a value of the default size limit, and its overhead.
const SMALL_BYTES: usize = 16 << 10;

/// A number of bytes to share.
pub(crate) struct Budget {
    limit: usize,
    used: AtomicUsize,
}

/// A part of a budget; returned on drop.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    bytes: usize,
}

/// The budget has too little left.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Exhausted;

struct ReservedBytes {
    bytes: Bytes,
    _reservation: Reservation,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, used: AtomicUsize::new(0) })
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Whether more than half is in use.
    pub(crate) fn is_scarce(&self) -> bool {
        self.used() > self.limit / 2
    }

    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize) -> Result<Reservation, Exhausted> {
        let mut reservation = Reservation { budget: self.clone(), bytes: 0 };
        reservation.grow(bytes)?;
        Ok(reservation)
    }
}

impl Reservation {
    /// Grows or shrinks it to `bytes`.
    pub(crate) fn resize(&mut self, bytes: usize) -> Result<(), Exhausted> {
        match self.bytes.checked_sub(bytes) {
            None => return self.grow(bytes - self.bytes),
            Some(0) => {}
            Some(freed) => {
                self.budget.used.fetch_sub(freed, Ordering::Relaxed);
                self.bytes = bytes;
            }
        }
        Ok(())
    }

    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), Exhausted> {
        let Budget { limit, used } = &*self.budget;
        let limit = if self.bytes + bytes > SMALL_BYTES { limit - limit / 4 } else { *limit };
        let add = |used| Some(used + bytes).filter(|sum| bytes == 0 || *sum <= limit);
        used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).map_err(|_| Exhausted)?;
        self.bytes += bytes;
        Ok(())
    }

    /// Keeps the reservation until the last part of `bytes` has been sent or dropped.
    pub(crate) fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes { bytes, _reservation: self })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsent_large_bodies_leave_space_for_small_ones() {
        let budget = Budget::new(8 * SMALL_BYTES);
        let unsent = budget.reserve(6 * SMALL_BYTES).unwrap().attach("body".into()).slice(2..);
        assert!(budget.reserve(SMALL_BYTES + 1).is_err());
        let small = [(); 3].map(|()| budget.reserve(SMALL_BYTES));
        assert_eq!(small.each_ref().map(Result::is_ok), [true, true, false]);
        drop((unsent, small));
        assert!(budget.reserve(6 * SMALL_BYTES).is_ok());
    }
}
