//! Bounds the bytes that request and response bodies hold, over all connections.
//!
//! A client name may hold only a multiple of the bytes that remain free. Clients that want more converge on equal shares, and always
//! leave some for a client that holds less. The multiple is higher for small requests, so that a client's stalled large ones do not
//! lock its other connections out.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use atoll_protocol::identity::Role;
use bytes::Bytes;

use crate::per_client::PerClient;

/// The most that a small request holds: a value of the default size limit, and its overhead.
const SMALL_BYTES: usize = 16 << 10;

/// Bytes that a client may hold per free byte after a large request. A single client gets two thirds of the budget.
const LARGE_FACTOR: usize = 2;

/// The same after a small request: four fifths.
const SMALL_FACTOR: usize = 4;

/// A number of bytes to share.
pub struct Budget {
    limit: usize,
    free: Arc<AtomicUsize>,
    anonymous: Arc<Share>,
    clients: PerClient<Share>,
}

/// One client's use of a budget.
pub struct Share {
    free: Arc<AtomicUsize>,
    held: AtomicUsize,
}

/// A part of a budget; returned on drop.
pub struct Reservation {
    share: Arc<Share>,
    bytes: usize,
}

/// The budget has too little left for this client.
#[derive(Debug, PartialEq, Eq)]
pub struct Exhausted;

struct ReservedBytes {
    bytes: Bytes,
    _reservation: Reservation,
}

impl Budget {
    /// A budget of `limit` bytes.
    pub fn new(limit: usize) -> Self {
        let free = Arc::new(AtomicUsize::new(limit));
        Self { limit, anonymous: Arc::new(Share::new(&free)), free, clients: PerClient::default() }
    }

    pub(crate) fn used(&self) -> usize {
        self.limit - self.free.load(Ordering::Relaxed)
    }

    /// The share of `client`. All unauthenticated callers have one together.
    pub fn share(&self, client: Option<&Role>) -> Arc<Share> {
        match client {
            Some(client) => self.clients.get_or_insert(client, || Share::new(&self.free)),
            None => self.anonymous.clone(),
        }
    }
}

impl Share {
    fn new(free: &Arc<AtomicUsize>) -> Self {
        Self { free: free.clone(), held: AtomicUsize::new(0) }
    }

    /// Whether the client holds more than remains free.
    pub(crate) fn is_excessive(&self) -> bool {
        self.held.load(Ordering::Relaxed) > self.free.load(Ordering::Relaxed)
    }

    /// Reserves `bytes`.
    ///
    /// # Errors
    /// Too little is left.
    pub fn reserve(self: Arc<Self>, bytes: usize) -> Result<Reservation, Exhausted> {
        let mut reservation = Reservation::new(self);
        reservation.grow(bytes)?;
        Ok(reservation)
    }
}

impl Reservation {
    /// An empty reservation.
    pub fn new(share: Arc<Share>) -> Self {
        Self { share, bytes: 0 }
    }

    /// The share that it counts against.
    pub fn share(&self) -> &Arc<Share> {
        &self.share
    }

    /// Grows or shrinks it to `bytes`.
    pub(crate) fn resize(&mut self, bytes: usize) -> Result<(), Exhausted> {
        match self.bytes.checked_sub(bytes) {
            None => return self.grow(bytes - self.bytes),
            Some(0) => {}
            Some(freed) => self.release(freed),
        }
        Ok(())
    }

    /// Adds `bytes`.
    ///
    /// # Errors
    /// Too little is left.
    pub fn grow(&mut self, bytes: usize) -> Result<(), Exhausted> {
        let Share { free, held } = &*self.share;
        let factor = if self.bytes + bytes > SMALL_BYTES { LARGE_FACTOR } else { SMALL_FACTOR };
        let take = |free: usize| {
            let left = free.checked_sub(bytes)?;
            (bytes == 0 || held.load(Ordering::Relaxed) + bytes <= factor * left).then_some(left)
        };
        free.try_update(Ordering::Relaxed, Ordering::Relaxed, take).map_err(|_| Exhausted)?;
        held.fetch_add(bytes, Ordering::Relaxed);
        self.bytes += bytes;
        Ok(())
    }

    fn release(&mut self, bytes: usize) {
        self.share.held.fetch_sub(bytes, Ordering::Relaxed);
        self.share.free.fetch_add(bytes, Ordering::Relaxed);
        self.bytes -= bytes;
    }

    /// Keeps the reservation until the last part of `bytes` has been sent or dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes { bytes, _reservation: self })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release(self.bytes);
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
        let budget = Budget::new(15 * SMALL_BYTES);
        let reserve = |bytes| budget.share(None).reserve(bytes);
        let unsent = reserve(10 * SMALL_BYTES).unwrap().attach("body".into()).slice(2..);
        assert!(reserve(SMALL_BYTES + 1).is_err());
        let small = [(); 3].map(|()| reserve(SMALL_BYTES));
        assert_eq!(small.each_ref().map(Result::is_ok), [true, true, false]);
        drop((unsent, small));
        assert!(reserve(10 * SMALL_BYTES).is_ok());
    }

    #[test]
    fn greedy_clients_converge_on_equal_shares_and_leave_space() {
        let budget = Budget::new(100 << 20);
        let share = |name: &str| budget.share(Some(&Role::Client { name: name.parse().unwrap() }));
        let fill = |name| std::iter::from_fn(move || share(name).reserve(1 << 20).ok());
        let mut first: Vec<_> = fill("first").collect();
        let mut second: Vec<_> = fill("second").collect();
        assert_eq!([first.len(), second.len()], [66, 22]);
        for _ in 0..50 {
            first.pop();
            first.extend(fill("first"));
            second.extend(fill("second"));
        }
        assert!(first.len().abs_diff(second.len()) <= 2);
        let light = share("light").reserve(4 << 20).unwrap();
        assert!(share("first").is_excessive() && !light.share().is_excessive());
    }
}
