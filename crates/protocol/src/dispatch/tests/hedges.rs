//! Hedges, and how they share the budget with retries.

use std::time::Duration;

use crate::dispatch::{
    Access, AttemptError, Condition, Dispatch, Hedge, NodeHealth, Nodes, Preference, Reach,
    RetryBudget, Silence, Watch,
};
use crate::ids::{DcIndex, NodeIndex};
use crate::limits::Limit;
use crate::time::MonoTime;
use crate::topology::{Topology, TopologyFile};
use crate::wire::Failure;

const DEADLINE: Duration = Duration::from_secs(1);
const OVERDUE: Duration = Duration::from_millis(400);

/// A client whose nodes are all connected.
struct Client {
    topology: Topology,
    preference: Preference,
    budget: RetryBudget,
}

impl Nodes for Client {
    fn topology(&self) -> &Topology {
        &self.topology
    }

    fn own_dc(&self) -> Option<DcIndex> {
        Some(DcIndex(0))
    }

    fn replicas(&self, _: DcIndex) -> &[NodeIndex] {
        &[NodeIndex(0), NodeIndex(1), NodeIndex(2)]
    }

    fn knows_keyspace(&self) -> bool {
        true
    }

    fn reach(&self) -> Reach {
        Reach::OwnDc
    }

    fn preference(&self) -> Preference {
        self.preference
    }

    fn condition(&self, _: NodeIndex) -> Condition {
        Condition::Up { rtt: Duration::from_millis(1), inflight: 0, burst: 0 }
    }

    fn connect(&self, _: NodeIndex) {}
}

impl Client {
    fn new() -> Self {
        let node = |n| format!("{{ id = 'n{n}', dc = 'd', rack = 'a', address = 'n{n}:1' }},");
        let nodes = String::from_iter((0..3).map(node));
        let file = format!("cluster = 'c'\ndc = [{{ name = 'd' }}]\nnode = [{nodes}]");
        let topology = TopologyFile::read(&file).unwrap();
        Self { topology, preference: Preference::Balanced, budget: RetryBudget::new(10) }
    }

    fn send(&self, access: Access) -> Dispatch {
        self.budget.earn();
        let mut dispatch = Dispatch::new(access, DEADLINE, OVERDUE, 3);
        dispatch.choose(self, 0).unwrap();
        let expected = if access == Access::Read { OVERDUE } else { DEADLINE };
        assert_eq!(dispatch.begin_attempt(&self.budget, DEADLINE), expected);
        dispatch
    }

    fn hedge(&self, silence: Silence) -> Option<Hedge> {
        self.send(Access::Read).begin_hedge(self, &self.budget, silence)
    }

    fn retries(&self, failure: &Failure) -> bool {
        let error = AttemptError::Failed(failure);
        self.send(Access::Write).should_retry(self, &self.budget, error, DEADLINE)
    }
}

#[test]
fn slow_reads_are_hedged_within_the_budget_even_if_the_node_seems_dead() {
    for (silence, expected) in [(Silence::Begins, 109), (Silence::Lasts, 145)] {
        let client = Client::new();
        let hedges = (0..1_000).filter_map(|_| client.hedge(silence));
        assert_eq!(hedges.inspect(|hedge| hedge.on_needless(&client.budget)).count(), expected);
        assert!((0..4).all(|_| client.retries(&Failure::Storage { detail: String::new() })));
    }
}

#[test]
fn refusals_stop_hedges_but_not_the_failover() {
    let client = Client::new();
    let refusal = Failure::Overloaded { what: Limit::StripeQueue, retry_after: Duration::ZERO };
    assert!((0..40).all(|_| client.retries(&refusal)), "a short burst is retried");
    assert_eq!((0..1_000).filter(|_| client.retries(&refusal)).count(), 103);
    assert!(client.hedge(Silence::Begins).is_none());
    assert!((0..5).all(|_| client.retries(&Failure::Storage { detail: String::new() })));
    assert!((0..1_000).all(|_| client.hedge(Silence::Lasts).is_some()));
}

#[test]
fn a_node_never_has_two_attempts_of_a_request() {
    let pinned = Client { preference: Preference::Only(Some(NodeIndex(0))), ..Client::new() };
    assert!(pinned.hedge(Silence::Lasts).is_none());

    let client = Client::new();
    let mut dispatch = client.send(Access::Read);
    let hedge = dispatch.begin_hedge(&client, &client.budget, Silence::Lasts).unwrap();
    assert_eq!(dispatch.next_pass(None), None);
    dispatch.end_hedge(&hedge);
    assert!(dispatch.next_pass(None).is_some());
}

#[test]
fn a_slow_or_refusing_node_is_not_sick() {
    let refusal = Failure::Overloaded { what: Limit::StripeQueue, retry_after: Duration::ZERO };
    let (mut health, now) = (NodeHealth::new(MonoTime::ZERO), MonoTime::ZERO.after(DEADLINE));
    health.on_heard(now);
    for _ in 0..10 {
        health.on_result(Some(&refusal));
        assert_eq!(health.on_overdue(now, OVERDUE), Silence::Begins);
    }
    assert_eq!(health.degraded(now), None);
    assert_eq!(health.on_overdue(now.after(OVERDUE), OVERDUE), Silence::Lasts);
    assert_eq!(health.degraded(now.after(OVERDUE)), Some(Condition::Suspect));
}

#[test]
fn a_watched_request_stays_at_a_node_that_answers_probes() {
    let (half, rtt) = (OVERDUE / 2, Duration::from_millis(1));
    let (mut health, mut now) = (NodeHealth::new(MonoTime::ZERO), MonoTime::ZERO);
    for _ in 0..10 {
        assert_eq!(health.watch(now, OVERDUE, rtt), Watch::Wait(half));
        now = now.after(half);
        assert_eq!(health.watch(now, OVERDUE, rtt), Watch::Probe(half));
        assert_eq!(health.watch(now, OVERDUE, rtt), Watch::Wait(half), "requests share a probe");
        health.on_heard(now);
    }
    assert_eq!(health.watch(now.after(half), OVERDUE, rtt), Watch::Probe(half));
    assert_eq!(health.watch(now.after(OVERDUE), OVERDUE, rtt), Watch::Hedge);
    assert_eq!(health.on_overdue(now.after(OVERDUE), OVERDUE), Silence::Lasts);
}

#[test]
fn a_far_node_has_time_to_answer_a_probe() {
    let (mut health, now) = (NodeHealth::new(MonoTime::ZERO), MonoTime::ZERO.after(DEADLINE));
    assert_eq!(health.watch(now, OVERDUE, OVERDUE), Watch::Probe(3 * OVERDUE));
    assert_eq!(health.watch(now.after(OVERDUE), OVERDUE, OVERDUE), Watch::Wait(2 * OVERDUE));
}

#[test]
fn a_write_is_hedged_only_if_it_is_watched() {
    let client = Client::new();
    assert_eq!(client.send(Access::Write).silence_max(&client.budget), None);
    let mut dispatch = client.send(Access::Write).watched(Some(OVERDUE));
    assert_eq!(dispatch.silence_max(&client.budget), Some(OVERDUE));
    assert_eq!(dispatch.silence_max(&RetryBudget::new(0)), None);
    assert!(dispatch.begin_hedge(&client, &client.budget, Silence::Lasts).is_some());
}
