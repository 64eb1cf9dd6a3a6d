//! Dials a list of nodes, three at a time.
//!
//! A dial that ends makes room for the next. A dead node may stay silent for seconds, so the limit doubles while the caller waits:
//! 12 nodes have been dialled after 75 ms, 96 after 375 ms, and 1,024 after 1.1 s.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use crate::runtime;

/// The dials that start at once: one for each of the usual three racks or datacenters.
pub(super) const AT_ONCE: usize = 3;

/// The wait before the limit first doubles, and by which each further wait grows. A local handshake takes 2 to 20 ms.
const STEP: Duration = Duration::from_millis(25);

/// Dials in progress, and those that have not started. Dropping it cancels them.
pub(super) struct Dials<F> {
    /// With their positions in the caller's list.
    waiting: VecDeque<(usize, F)>,
    running: FuturesUnordered<F>,
    doublings: u32,
    double_at: Instant,
}

impl<F: Future> Dials<F> {
    /// Lists are usually sorted by datacenter, so each round takes from all thirds of `dials`. The order within a third is random,
    /// which spreads clients over the nodes.
    pub(super) fn new(dials: Vec<F>) -> Self {
        let third = dials.len().div_ceil(AT_ONCE).max(1);
        let mut rounds: Vec<_> = (0..third).collect();
        runtime::shuffle(&mut rounds);
        let mut waiting: Vec<_> = dials.into_iter().enumerate().collect();
        waiting.sort_by_cached_key(|(position, _)| rounds.get(position % third).copied());
        let double_at = (runtime::now() + STEP).into();
        Self { waiting: waiting.into(), running: FuturesUnordered::new(), doublings: 0, double_at }
    }

    /// The next result; `None` once all dials have ended. Cancelling it loses none.
    pub(super) async fn next(&mut self) -> Option<F::Output> {
        loop {
            let room = (AT_ONCE << self.doublings).saturating_sub(self.running.len());
            for (_, dial) in self.waiting.drain(..room.min(self.waiting.len())) {
                self.running.push(dial);
            }
            if self.waiting.is_empty() {
                return self.running.next().await;
            }
            if let Ok(result) = timeout_at(self.double_at, self.running.next()).await {
                return result;
            }
            self.doublings += 1;
            self.double_at = (runtime::now() + STEP * (self.doublings + 1)).into();
        }
    }

    /// The next result of the dials that have started.
    pub(super) async fn next_started(&mut self) -> Option<F::Output> {
        self.running.next().await
    }

    /// Starts the dials whose position `is_wanted`, regardless of the limit.
    pub(super) fn start(&mut self, mut is_wanted: impl FnMut(usize) -> bool) {
        for (position, dial) in std::mem::take(&mut self.waiting) {
            if is_wanted(position) {
                self.running.push(dial)
            } else {
                self.waiting.push_back((position, dial))
            }
        }
    }

    pub(super) fn have_all_started(&self) -> bool {
        self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn three_start_and_come_from_all_thirds() {
        let mut dials = Dials::new((0..999).map(|position| ready(position / 333)).collect());
        let mut thirds: Vec<_> = dials.next().await.into_iter().collect();
        while let Some(third) = dials.next_started().await {
            thirds.push(third);
        }
        thirds.sort_unstable();
        assert_eq!(thirds, [0, 1, 2]);
    }

    #[tokio::test]
    async fn silent_nodes_do_not_block_the_others() {
        let dial =
            |position| async move { if position == 40 { position } else { pending().await } };
        let mut dials = Dials::new((0..48).map(dial).collect());
        assert_eq!(dials.next().await, Some(40));
        assert!(dials.doublings <= 4);
    }
}
