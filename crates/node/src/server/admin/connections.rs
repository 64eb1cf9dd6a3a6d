//! Bounds the connections of the admin port by closing the least recently used one.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::Notify;

/// The open connections.
pub(super) struct Connections {
    most: usize,
    /// A logical clock that ticks on each connection and request.
    clock: Arc<AtomicU64>,
    open: Vec<Weak<State>>,
}

/// The slot of one connection, freed on drop.
pub(super) struct Slot {
    clock: Arc<AtomicU64>,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    used: AtomicU64,
    evicted: Notify,
}

impl Connections {
    pub(super) fn new(most: usize) -> Self {
        Self { most, clock: Arc::default(), open: Vec::new() }
    }

    /// Allocates a slot for a new connection, evicting another connection if none is free.
    pub(super) fn admit(&mut self) -> Slot {
        self.open.retain(|state| state.strong_count() > 0);
        if self.open.len() >= self.most {
            let open = self
                .open
                .iter()
                .enumerate()
                .filter_map(|(position, state)| Some((position, state.upgrade()?)));
            if let Some((position, state)) =
                open.min_by_key(|(_, state)| state.used.load(Ordering::Relaxed))
            {
                state.evicted.notify_one();
                self.open.swap_remove(position);
            }
        }
        let slot = Slot { clock: self.clock.clone(), state: Arc::default() };
        slot.touch();
        self.open.push(Arc::downgrade(&slot.state));
        slot
    }
}

impl Slot {
    /// Records that the connection has sent a request.
    pub(super) fn touch(&self) {
        self.state.used.store(self.clock.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Resolves when the connection has to close.
    pub(super) async fn evicted(&self) {
        self.state.evicted.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_connection_that_has_been_idle_longest_makes_room() {
        let mut connections = Connections::new(2);
        let is_evicted = |slot: &Slot| slot.evicted().now_or_never().is_some();
        let (first, second) = (connections.admit(), connections.admit());
        first.touch();
        let third = connections.admit();
        assert_eq!([&first, &second, &third].map(is_evicted), [false, true, false]);
        drop(third);
        let fourth = connections.admit();
        assert_eq!([&first, &fourth].map(is_evicted), [false, false]);
    }
}
