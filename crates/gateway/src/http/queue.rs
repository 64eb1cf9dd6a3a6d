//! Limits the requests that start in one round of the scheduler. The others wait here, where they take no CPU time.
//!
//! With enough CPU time, rounds are short and the limit grows, so nothing waits. Otherwise the client names take turns, and a request is
//! refused once it has waited for a share of its timeout:
//!
//! | situation | share |
//! |---|---|
//! | normally, so that callers that wait for their replies are only slowed down | [`PATIENCE`] |
//! | while requests are refused | [`PATIENCE_WHILE_REFUSING`] |
//! | after a caller has abandoned a new connection, so that the open ones become free | from 0, growing by [`PATIENCE_PER_SECOND`] |

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_protocol::identity::Role;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// With less than the rest of its timeout, a write would often end with an unknown outcome.
const PATIENCE: f64 = 0.75;
const PATIENCE_WHILE_REFUSING: f64 = 0.4;
const PATIENCE_PER_SECOND: f64 = 0.01;

/// How long a refusal lowers the patience.
const REFUSING_FOR: Duration = Duration::from_secs(1);

/// The limits of the number of requests that start in a round.
const STARTS_MIN: usize = 32;
const STARTS_MAX: usize = 4_096;

/// The number doubles after a shorter round if requests are left, and halves after a longer one.
const SHORT_ROUND: Duration = Duration::from_millis(15);
const LONG_ROUND: Duration = Duration::from_millis(60);

/// The queue of one listener.
pub(super) struct RequestQueue {
    env: Env,
    state: Mutex<State>,
    /// Notified when a new round is needed.
    due: Notify,
}

/// The time budget of a request.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub(super) arrived: MonoTime,
    pub(super) timeout: Duration,
}

struct Waiter {
    budget: Budget,
    /// Dropping it refuses the request.
    start: oneshot::Sender<()>,
}

struct State {
    starts_per_round: usize,
    /// The requests that may still start in this round. It is 0 while any wait.
    starts_left: usize,
    /// By client name; `None` before a connection's first login. No queue is empty.
    waiting: BTreeMap<Option<Role>, VecDeque<Waiter>>,
    refused_at: Option<MonoTime>,
    abandoned_at: Option<MonoTime>,
}

impl Budget {
    fn has_used(self, share: f64, now: MonoTime) -> bool {
        now.since(self.arrived).as_secs_f64() > self.timeout.as_secs_f64() * share
    }
}

impl RequestQueue {
    pub(super) fn new(env: Env) -> Self {
        Self { env, state: Mutex::new(State::new()), due: Notify::new() }
    }

    /// Takes one of this round's starts, if any is left.
    pub(super) fn try_start(&self) -> bool {
        let mut state = self.state.lock();
        let Some(left) = state.starts_left.checked_sub(1) else { return false };
        state.starts_left = left;
        // An early round keeps light traffic from ever waiting.
        if left == STARTS_MIN / 2 {
            self.due.notify_one();
        }
        true
    }

    /// Returns whether a request of `client` may start, once it is its turn.
    pub(super) async fn wait(&self, client: Option<Role>, budget: Budget) -> bool {
        let Some(turn) = self.state.lock().push(client, budget, self.env.mono()) else {
            return false;
        };
        self.due.notify_one();
        turn.await.is_ok()
    }

    pub(super) fn on_abandoned(&self) {
        self.state.lock().abandoned_at = Some(self.env.mono());
    }

    /// Starts all requests, now and later. It follows [`run`](Self::run) when the gateway stops.
    pub(super) fn open(&self) {
        let mut state = self.state.lock();
        state.starts_left = usize::MAX;
        for waiter in std::mem::take(&mut state.waiting).into_values().flatten() {
            let _ = waiter.start.send(());
        }
    }

    /// Counts the rounds.
    pub(super) async fn run(&self) {
        loop {
            self.due.notified().await;
            loop {
                let began = self.env.mono();
                tokio::task::yield_now().await;
                let (mut state, now) = (self.state.lock(), self.env.mono());
                state.next_round(now.since(began), now);
                if state.starts_left > STARTS_MIN / 2 {
                    break;
                }
            }
        }
    }
}

impl State {
    fn new() -> Self {
        Self {
            starts_per_round: STARTS_MIN,
            starts_left: STARTS_MIN,
            waiting: BTreeMap::new(),
            refused_at: None,
            abandoned_at: None,
        }
    }

    /// The share of its timeout for which a request may wait.
    fn patience(&self, now: MonoTime) -> f64 {
        let is_refusing = self.refused_at.is_some_and(|at| now.since(at) < REFUSING_FOR);
        let most = if is_refusing { PATIENCE_WHILE_REFUSING } else { PATIENCE };
        self.abandoned_at
            .map_or(most, |at| most.min(now.since(at).as_secs_f64() * PATIENCE_PER_SECOND))
    }

    /// Queues a request. Returns `None` if the next round would refuse it.
    fn push(
        &mut self,
        client: Option<Role>,
        budget: Budget,
        now: MonoTime,
    ) -> Option<oneshot::Receiver<()>> {
        let (start, turn) = oneshot::channel();
        // A round may have begun since `try_start`.
        if self.starts_left > 0 {
            let _ = start.send(());
            return Some(turn);
        }
        let ahead = self.waiting.get(&client).map_or(0, VecDeque::len);
        if ahead >= self.starts_per_round && budget.has_used(self.patience(now), now) {
            self.refused_at = Some(now);
            return None;
        }
        self.waiting.entry(client).or_default().push_back(Waiter { budget, start });
        Some(turn)
    }

    /// Starts the requests of a round that follows one of `length`, and refuses those that have waited too long.
    fn next_round(&mut self, length: Duration, now: MonoTime) {
        let count: usize = self.waiting.values().map(VecDeque::len).sum();
        if length < SHORT_ROUND && count > self.starts_per_round {
            self.starts_per_round = STARTS_MAX.min(self.starts_per_round * 2);
        } else if length > LONG_ROUND {
            self.starts_per_round = STARTS_MIN.max(self.starts_per_round / 2);
        }
        self.refuse(PATIENCE, now);
        self.starts_left = self.starts_per_round;
        while self.starts_left > 0 && !self.waiting.is_empty() {
            // The last turn is completed, so that the order of the names gives no advantage.
            self.waiting.retain(|_, queue| {
                if queue.pop_front().is_some_and(|waiter| waiter.start.send(()).is_ok()) {
                    self.starts_left = self.starts_left.saturating_sub(1);
                }
                !queue.is_empty()
            });
        }
        self.refuse(self.patience(now), now);
        if self.starts_left > 0 && self.refused_at.is_none_or(|at| now.since(at) > REFUSING_FOR) {
            self.abandoned_at = None;
        }
    }

    fn refuse(&mut self, patience: f64, now: MonoTime) {
        self.waiting.retain(|_, queue| {
            while queue.pop_front_if(|waiter| waiter.budget.has_used(patience, now)).is_some() {
                self.refused_at = Some(now);
            }
            !queue.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    const ROUND: Duration = Duration::from_millis(50);

    fn at(millis: u64) -> MonoTime {
        MonoTime::ZERO.after(Duration::from_millis(millis))
    }

    fn push(
        state: &mut State,
        name: &str,
        count: usize,
        millis: u64,
    ) -> Vec<oneshot::Receiver<()>> {
        state.starts_left = 0;
        let client = Some(Role::Client { name: name.parse().unwrap() });
        let budget = Budget { arrived: at(millis), timeout: Duration::from_secs(1) };
        (0..count).map(|_| state.push(client.clone(), budget, at(millis)).unwrap()).collect()
    }

    /// Removes the requests that have started or were refused, and counts both.
    fn decided(turns: &mut Vec<oneshot::Receiver<()>>) -> (usize, usize) {
        let (mut started, mut refused) = (0, 0);
        turns.retain_mut(|turn| {
            let result = turn.try_recv();
            started += usize::from(result.is_ok());
            refused += usize::from(result == Err(TryRecvError::Closed));
            result == Err(TryRecvError::Empty)
        });
        (started, refused)
    }

    #[test]
    fn callers_that_wait_are_not_refused_below_three_quarters_of_the_timeout() {
        let mut state = State::new();
        let mut turns = push(&mut state, "shop", 15 * STARTS_MIN, 0);
        for round in 1..=100 {
            state.next_round(ROUND, at(round * 50));
            assert_eq!(decided(&mut turns), (STARTS_MIN, 0), "round {round}");
            turns.extend(push(&mut state, "shop", STARTS_MIN, round * 50));
        }
    }

    #[test]
    fn a_light_client_passes_the_queue_of_a_heavy_one() {
        let mut state = State::new();
        let (mut heavy, mut light) = (push(&mut state, "a", 500, 0), push(&mut state, "b", 5, 0));
        state.next_round(ROUND, at(50));
        assert_eq!((decided(&mut heavy), decided(&mut light)), ((STARTS_MIN - 5, 0), (5, 0)));
    }

    #[test]
    fn an_expired_request_never_starts() {
        let mut state = State::new();
        let mut turns = push(&mut state, "shop", 3, 0);
        state.next_round(ROUND, at(800));
        assert_eq!(decided(&mut turns), (0, 3));
    }

    #[test]
    fn the_excess_is_refused_at_once_while_callers_give_up_and_not_afterwards() {
        let mut state = State::new();
        state.abandoned_at = Some(at(0));
        let mut turns = push(&mut state, "shop", 100, 0);
        state.next_round(ROUND, at(50));
        assert_eq!(decided(&mut turns), (STARTS_MIN, 100 - STARTS_MIN));
        state.next_round(ROUND, at(2_000));
        let mut turns = push(&mut state, "shop", 100, 2_000);
        state.next_round(ROUND, at(2_500));
        assert_eq!(decided(&mut turns), (STARTS_MIN, 0));
    }

    #[test]
    fn short_rounds_raise_the_limit_and_long_ones_lower_it() {
        let mut state = State::new();
        let mut turns = push(&mut state, "shop", 1_000, 0);
        let started = [1, 1, 1, 70, 70].map(|millis| {
            state.next_round(Duration::from_millis(millis), at(0));
            decided(&mut turns).0
        });
        assert_eq!(started, [64, 128, 256, 128, 64]);
    }
}
