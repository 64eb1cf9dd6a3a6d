//! Limits the requests that start in one round of the scheduler. The others wait here, where they take no CPU time.
//!
//! The limit follows the length of the rounds, so that a request that has started also ends soon. With enough CPU time, it is never reached.
//! Otherwise the client names take turns. Callers that wait for their replies are only slowed down, up to [`PATIENCE`] of their timeout.
//!
//! In a *flood*, callers do not wait: the queue keeps growing, or they abandon connections. The excess is then refused at once, which frees
//! the open connections for their next requests, and the rounds are [paced](pace).

mod pace;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use atoll_node::runtime::env::Env;
use atoll_protocol::identity::Role;
use atoll_protocol::limits::KEY_TIMEOUT_DEFAULT;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use pace::Pace;

/// The share of its timeout for which a request may wait. With less than the rest, a write would often end with an unknown outcome.
const PATIENCE: f64 = 0.75;

/// During a flood, a request may be queued for this share of its timeout, and for half of what that has beyond the default.
/// With a longer timeout, there is time to see whether a growing queue is only a pool that starts.
const FLOOD_PATIENCE: f64 = 0.05;

/// A flood ends after this time without a refusal.
const CALM_AFTER: Duration = Duration::from_secs(1);

/// It also ends this long after its last sign, because callers that retry at once would keep the refusals going.
const FLOOD_MAX: Duration = Duration::from_secs(30);

/// The queue keeps growing if it is longer in this many samples in a row. A pool that starts fills it sooner.
const GROWTHS_MIN: u32 = 4;
/// The time between two samples. Four take 0.28 s, so refusals begin well before a timeout of 1 s.
const GROWTH_INTERVAL: Duration = Duration::from_millis(70);

/// The fewest requests that start in a round. Smaller groups share too few packets and syncs.
const STARTS_MIN: usize = 12;

/// How many start before any round was measured: those that 5% of a core can serve in [`ROUND`].
const STARTS_FIRST: usize = 32;

/// The most that start in a round: one for each of the default number of connections.
const STARTS_MAX: usize = 4_096;

/// Rounds are paced while at most so many connections wait: those that a short stall brings.
const PACED_CONNECTIONS_MAX: usize = 768;

/// The length of a round under overload. A write takes about five.
const ROUND: Duration = Duration::from_millis(60);

/// The queue of one listener.
pub(crate) struct RequestQueue {
    env: Env,
    state: Mutex<State>,
    /// Notified when a new round is needed.
    due: Notify,
    /// Whether `State::flooded_at` is set.
    is_flooded: AtomicBool,
}

/// The time budget of a request.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub(super) arrived: MonoTime,
    pub(super) timeout: Duration,
}

struct Waiter {
    budget: Budget,
    queued: MonoTime,
    /// Dropping it refuses the request.
    start: oneshot::Sender<()>,
}

#[derive(Default)]
struct State {
    starts_per_round: usize,
    /// The requests that may still start in this round. It is 0 while any wait.
    starts_left: usize,
    /// By client name; `None` before a connection's first login. No queue is empty.
    waiting: BTreeMap<Option<Role>, VecDeque<Waiter>>,
    /// The connections that wait to start.
    connections: usize,
    growth: Growth,
    pace: Pace,
    /// The length of the recent rounds. Short ones lower it slowly, because a CPU quota makes them alternate with long ones.
    round: Duration,
    refused_at: Option<MonoTime>,
    /// The last sign of the current flood.
    flooded_at: Option<MonoTime>,
}

/// The trend of the queue's length.
#[derive(Default)]
struct Growth {
    sampled_at: MonoTime,
    length: usize,
    /// The consecutive samples with a longer queue.
    streak: u32,
}

impl Growth {
    /// Returns whether the queue, which has `length` now, keeps growing.
    fn observe(&mut self, length: usize, now: MonoTime) -> bool {
        if length == 0 || now.since(self.sampled_at) >= GROWTH_INTERVAL {
            let streak = if length > self.length { self.streak + 1 } else { 0 };
            *self = Self { sampled_at: now, length, streak };
        }
        self.streak >= GROWTHS_MIN
    }
}

/// How long a request with `timeout` may be queued during a flood.
pub(super) fn flood_patience(timeout: Duration) -> Duration {
    timeout.mul_f64(FLOOD_PATIENCE) + timeout.saturating_sub(KEY_TIMEOUT_DEFAULT) / 2
}

impl RequestQueue {
    pub(super) fn new(env: Env) -> Self {
        Self { env, state: Mutex::new(State::new()), due: Notify::new(), is_flooded: false.into() }
    }

    /// Takes one of this round's starts, if any is left.
    pub(super) fn try_start(&self) -> bool {
        let mut state = self.state.lock();
        let Some(left) = state.starts_left.checked_sub(1) else { return false };
        state.starts_left = left;
        // An early round keeps light traffic from ever waiting.
        if left == state.starts_per_round / 2 {
            self.due.notify_one();
        }
        true
    }

    /// Returns whether a request of `client` may start, once it is its turn.
    pub(super) async fn wait(&self, client: Option<Role>, budget: Budget) -> bool {
        let turn = self.state.lock().push(client, budget, self.env.mono());
        self.due.notify_one();
        turn.await.is_ok()
    }

    /// Notes how many connections wait to start. Each has a request.
    pub(crate) fn note_connections(&self, waiting: usize) {
        self.state.lock().connections = waiting;
    }

    /// Notes that a caller has closed its connection before that could start.
    pub(crate) fn on_abandoned(&self) {
        let mut state = self.state.lock();
        state.flooded_at = Some(self.env.mono());
        self.is_flooded.store(true, Relaxed);
    }

    /// During a flood, how long a new request of `client` would be queued; `None` if it would start in the next round.
    pub(super) fn flood_wait(&self, client: impl FnOnce() -> Option<Role>) -> Option<Duration> {
        let client = self.is_flooded.load(Relaxed).then(client)?;
        self.state.lock().wait_of(client)
    }

    /// Notes a refusal because of [`flood_wait`](Self::flood_wait).
    pub(super) fn on_refused(&self) {
        self.state.lock().refused_at = Some(self.env.mono());
    }

    /// Counts the rounds.
    pub(super) async fn run(&self) {
        loop {
            self.due.notified().await;
            loop {
                let began = self.env.mono();
                tokio::task::yield_now().await;
                let (period, mut pause) = (self.state.lock().period(), Duration::ZERO);
                if let Some(period) = period {
                    pause = period.saturating_sub(self.env.mono().since(began));
                    self.env.sleep(pause).await;
                }
                let (mut state, now) = (self.state.lock(), self.env.mono());
                state.next_round(now.since(began), pause, now);
                self.is_flooded.store(state.flooded_at.is_some(), Relaxed);
                if state.starts_left > state.starts_per_round / 2 {
                    break;
                }
            }
        }
    }

    /// Starts all requests, now and later. It follows [`run`](Self::run) when the gateway stops.
    pub(super) fn open(&self) {
        let mut state = self.state.lock();
        state.starts_left = usize::MAX;
        for waiter in std::mem::take(&mut state.waiting).into_values().flatten() {
            let _ = waiter.start.send(());
        }
    }
}

impl State {
    fn new() -> Self {
        Self { starts_per_round: STARTS_FIRST, starts_left: STARTS_FIRST, ..Self::default() }
    }

    fn wait_of(&self, client: Option<Role>) -> Option<Duration> {
        let rounds = self.waiting.get(&client)?.len() / self.starts_per_round;
        Some(ROUND * u32::try_from(rounds).ok().filter(|rounds| *rounds > 0)?)
    }

    fn push(
        &mut self,
        client: Option<Role>,
        budget: Budget,
        now: MonoTime,
    ) -> oneshot::Receiver<()> {
        let (start, turn) = oneshot::channel();
        // A round may have begun since `try_start`.
        if self.starts_left > 0 {
            let _ = start.send(());
        } else {
            self.waiting.entry(client).or_default().push_back(Waiter {
                budget,
                queued: now,
                start,
            });
        }
        turn
    }

    /// The shortest length of the current round. A backlog of connections would use up the pauses, and leave the requests too little.
    fn period(&self) -> Option<Duration> {
        let period = self.pace.period(self.starts_per_round);
        self.flooded_at.filter(|_| self.connections <= PACED_CONNECTIONS_MAX).and(period)
    }

    /// Starts the requests of a round that follows one of `length`, including a `pause`, and refuses those that have waited too long.
    fn next_round(&mut self, length: Duration, pause: Duration, now: MonoTime) {
        self.adjust(length, length.saturating_sub(pause));
        self.refuse(now, |Waiter { budget, .. }| {
            now.since(budget.arrived) > budget.timeout.mul_f64(PATIENCE)
        });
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
        self.detect_flood(now);
        if self.flooded_at.is_some() {
            self.refuse(now, |waiter| {
                now.since(waiter.queued) > flood_patience(waiter.budget.timeout)
            });
        }
    }

    fn adjust(&mut self, length: Duration, lag: Duration) {
        self.round = length.max(self.round * 7 / 8);
        let (starts, is_limit) = (self.starts_per_round, !self.waiting.is_empty());
        // A request's work is spread over several rounds, so larger steps would oscillate.
        let step = starts.div_ceil(32);
        let period = self.period();
        self.pace.observe(lag);
        let next = if let Some(period) = period {
            let most = if is_limit && self.connections == 0 { STARTS_MAX } else { starts };
            self.pace.next_starts(starts, period, length).min(most)
        } else if length > ROUND * 3 {
            starts / 2
        } else if length > ROUND {
            starts - step
        } else if is_limit && self.round < ROUND / 10 {
            starts * 2
        } else if is_limit && length > self.round / 8 && self.connections == 0 {
            starts + step
        } else {
            starts
        };
        self.starts_per_round = next.clamp(STARTS_MIN, STARTS_MAX);
    }

    fn detect_flood(&mut self, now: MonoTime) {
        let length = self.connections + self.waiting.values().map(VecDeque::len).sum::<usize>();
        let rounds = u32::try_from(length / self.starts_per_round).unwrap_or(u32::MAX);
        // A short wait is harmless, whatever its trend.
        if self.growth.observe(length, now) && self.round.saturating_mul(rounds) > ROUND * 2 {
            // Refusals free connections sooner than replies do. Paced rounds correct themselves.
            if self.period().is_none() {
                self.halve_round();
            }
            self.flooded_at = Some(now);
        }
        let (refused_at, is_paced) = (self.refused_at, self.period().is_some());
        let ended = self.flooded_at.take_if(|at| {
            now.since(*at) > FLOOD_MAX || now.since(refused_at.unwrap_or(*at).max(*at)) > CALM_AFTER
        });
        // Paced rounds are twice as long. Shrinking them step by step would make the queue grow, which is a sign of a flood.
        if ended.is_some() && is_paced {
            self.halve_round();
        }
    }

    fn halve_round(&mut self) {
        self.starts_per_round = STARTS_MIN.max(self.starts_per_round / 2);
    }

    fn refuse(&mut self, now: MonoTime, is_overdue: impl Fn(&Waiter) -> bool) {
        self.waiting.retain(|_, queue| {
            while queue.pop_front_if(|waiter| is_overdue(waiter)).is_some() {
                self.refused_at = Some(now);
            }
            !queue.is_empty()
        });
    }
}
