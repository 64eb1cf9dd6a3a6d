use tokio::sync::oneshot::error::TryRecvError;

use super::*;

/// A queue in simulated time, and the requests that are in it.
struct Model {
    state: State,
    now: MonoTime,
    timeout: Duration,
    turns: Vec<(&'static str, oneshot::Receiver<()>)>,
}

fn client(name: &str) -> Option<Role> {
    Some(Role::Client { name: name.parse().unwrap() })
}

impl Model {
    fn new() -> Self {
        Self {
            state: State::new(),
            now: MonoTime::ZERO,
            timeout: KEY_TIMEOUT_DEFAULT,
            turns: Vec::new(),
        }
    }

    fn push(&mut self, name: &'static str, count: usize) {
        self.state.starts_left = 0;
        let budget = Budget { arrived: self.now, timeout: self.timeout };
        for _ in 0..count {
            self.turns.push((name, self.state.push(client(name), budget, self.now)));
        }
    }

    /// Ends a round that is busy for `millis`. Returns the names of the requests that have started, and the number of refusals.
    fn round(&mut self, millis: u64) -> (Vec<&'static str>, usize) {
        let busy = Duration::from_millis(millis);
        let length = busy.max(self.state.period().unwrap_or_default());
        self.now = self.now.after(length);
        self.state.next_round(length, length - busy, self.now);
        let (mut started, mut refused) = (Vec::new(), 0);
        self.turns.retain_mut(|(name, turn)| {
            let result = turn.try_recv();
            started.extend(result.is_ok().then_some(*name));
            refused += usize::from(result == Err(TryRecvError::Closed));
            result == Err(TryRecvError::Empty)
        });
        (started, refused)
    }

    /// Ends a round that takes 1.5 ms for each request that the previous one has started.
    fn busy_round(&mut self) -> (usize, usize) {
        let (started, refused) = self.round(self.state.starts_per_round as u64 * 3 / 2);
        (started.len(), refused)
    }

    /// Offers twice the capacity until that is noticed.
    fn flood(&mut self) {
        while self.state.flooded_at.is_none() {
            self.push("shop", 2 * self.state.starts_per_round);
            assert!(self.now < MonoTime::ZERO.after(Duration::from_millis(500)));
            self.busy_round();
        }
    }
}

#[test]
fn callers_that_wait_are_only_slowed_down() {
    let mut model = Model::new();
    model.push("shop", 400);
    for round in 0..200 {
        let (started, refused) = model.busy_round();
        assert!(started >= STARTS_FIRST && refused == 0, "round {round}: {started}, {refused}");
        model.push("shop", started);
    }
}

#[test]
fn a_light_client_passes_the_queue_of_a_heavy_one() {
    let mut model = Model::new();
    model.push("heavy", 500);
    model.push("light", 5);
    assert_eq!(model.round(50).0.iter().filter(|name| **name == "light").count(), 5);
}

#[test]
fn an_expired_request_never_starts() {
    let mut model = Model::new();
    model.push("shop", 3);
    assert_eq!(model.round(800), (Vec::new(), 3));
}

#[test]
fn a_flood_refuses_only_the_excess_of_its_client_and_ends_with_it() {
    let mut model = Model::new();
    model.flood();
    model.round(60);
    assert!(model.turns.is_empty());
    model.push("shop", model.state.starts_per_round);
    model.push("light", 1);
    assert!(model.state.wait_of(client("shop")) > Some(flood_patience(model.timeout)));
    assert_eq!(model.state.wait_of(client("light")), None);
    (0..30).for_each(|_| drop(model.round(50)));
    assert_eq!(model.state.flooded_at, None);
}

#[test]
fn callers_that_retry_at_once_do_not_keep_a_flood_going() {
    let mut model = Model::new();
    model.flood();
    let mut refused_last = MonoTime::ZERO;
    for _ in 0..1_500 {
        let (_, refused) = model.busy_round();
        refused_last = if refused > 0 { model.now } else { refused_last };
        model.push("shop", 300 - model.turns.len().min(300));
    }
    assert!(refused_last.since(MonoTime::ZERO) < FLOOD_MAX + CALM_AFTER * 2);
    assert!(model.now.since(refused_last) > FLOOD_MAX / 2);
}

#[test]
fn short_rounds_raise_the_limit_and_long_ones_lower_it() {
    let mut model = Model::new();
    model.push("shop", 1_000);
    let started = [1, 1, 1, 70, 200].map(|millis| model.round(millis).0.len());
    assert_eq!(started, [64, 128, 256, 248, 124]);
}

#[test]
fn a_pool_that_starts_slowly_is_not_refused_within_its_timeout() {
    let mut model = Model { timeout: Duration::from_secs(10), ..Model::new() };
    for round in 0..300 {
        let (started, refused) = model.busy_round();
        assert_eq!(refused, 0, "round {round}");
        model.push("shop", started + if round < 40 { 20 } else { 0 });
    }
}

#[test]
fn a_flood_is_served_in_large_groups_although_its_rounds_vary() {
    let mut model = Model::new();
    model.flood();
    let mut groups = Vec::new();
    for percent in [50, 100, 50, 200].into_iter().cycle().take(120) {
        let starts = model.state.starts_per_round;
        model.push("shop", 2 * starts);
        groups.push(model.round(starts as u64 * 2 * percent / 100).0.len());
    }
    assert!(groups[60..].iter().all(|group| (40..80).contains(group)), "{groups:?}");
}

#[test]
fn a_stall_does_not_pace_a_node_with_enough_cpu_time() {
    let mut model = Model::new();
    model.round(2_000);
    model.state.flooded_at = Some(model.now);
    assert_eq!(model.state.period(), None);
    (0..5).for_each(|_| drop(model.round(60)));
    assert!(model.state.period().is_some());
    model.state.connections = 1_000;
    assert_eq!(model.state.period(), None, "a backlog of connections suspends the pacing");
    model.state.connections = 0;
    for _ in 0..30 {
        model.state.flooded_at = Some(model.now);
        model.round(1);
    }
    assert_eq!(model.state.period(), None);
}

#[test]
fn refusals_end_soon_after_the_cpu_is_free_again() {
    let mut model = Model::new();
    model.flood();
    for _ in 0..20 {
        model.push("shop", 150);
        model.round(300);
    }
    let end = model.now.after(Duration::from_secs(3));
    while model.now < end {
        let length = model.state.period().map_or(5, |period| period.as_millis() as usize);
        model.push("shop", length * 3 / 2);
        model.round(5);
    }
    let offered = model.state.period().map_or(5, |period| period.as_millis() as usize) * 3 / 2;
    model.push("shop", offered);
    assert_eq!(model.round(5), (vec!["shop"; offered], 0));
}
