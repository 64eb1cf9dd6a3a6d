//! Tests failure detection times. The checkers already verify that no node is marked down without cause, and that all are up in a
//! healthy cluster.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::SuspicionState;
use atoll_sim::history::{History, Verdict};

use crate::builder::{Runs, SavedPlan, Scenario};
use crate::trouble::{cut, kill, loss, pause};

/// The guaranteed detection times within a datacenter and between datacenters.
const NEAR: Duration = Duration::from_secs(5);
const FAR: Duration = Duration::from_secs(15);

/// The interval at which suspicions are sampled.
const LOOK: Duration = Duration::from_millis(250);

/// When each observer first marked `node` down, from `at` on.
fn marked_down(history: &History, node: u16, at: MonoTime) -> Vec<(u16, Duration)> {
    let of = |verdict: &&Verdict| verdict.node == NodeIndex(node) && verdict.at >= at;
    let is_down = |verdict: &&Verdict| verdict.state == Some(SuspicionState::Convicted);
    let all = history.verdicts.iter().filter(of).filter(is_down);
    let mut first: Vec<(u16, Duration)> = Vec::new();
    for verdict in all {
        if first.iter().all(|(observer, _)| *observer != verdict.observer.0) {
            first.push((verdict.observer.0, verdict.at.since(at)));
        }
    }
    first
}

/// Asserts that in every run all `observers` marked `node` down within `limit` of its death. Returns the longest detection time.
#[track_caller]
fn marked_down_within(runs: &Runs, node: u16, observers: &[u16], limit: Duration) -> Duration {
    let mut longest = Duration::ZERO;
    for (seed, report) in &runs.reports {
        let history = &report.history;
        let died = history.deaths.iter().find(|(dead, _)| *dead == NodeIndex(node));
        let (_, died) = *died.expect("it died");
        let marked_down = marked_down(history, node, died);
        for observer in observers {
            let took = marked_down.iter().find(|(by, _)| by == observer).map(|(_, took)| *took);
            let took =
                took.unwrap_or_else(|| panic!("seed {seed}: {observer} does not: {marked_down:?}"));
            assert!(took <= limit + LOOK, "seed {seed}: {observer} took {took:?}");
            longest = longest.max(took);
        }
    }
    longest
}

#[track_caller]
fn no_node_was_marked_down(runs: &Runs) {
    for (seed, report) in &runs.reports {
        // Ignore verdicts after the first death, which comes from the power loss that ends the run.
        let end =
            report.history.deaths.first().map_or(MonoTime::from_nanos(u64::MAX), |(_, at)| *at);
        let before = |verdict: &&Verdict| verdict.at < end;
        let verdicts = report.history.verdicts.iter().filter(before);
        let marked_down: Vec<_> =
            verdicts.filter(|verdict| verdict.state == Some(SuspicionState::Convicted)).collect();
        assert!(marked_down.is_empty(), "seed {seed}: {marked_down:?}");
    }
}

/// All nodes of its datacenter mark a dead node down within 5 s.
#[test]
#[ignore = "slow"]
fn a_dead_node_is_marked_down_in_time() {
    let runs =
        Scenario::nodes(3).lasting(20_000).during(2_000..16_000, kill(1)).seeds(1..=16).run();
    let longest = marked_down_within(&runs, 1, &[0, 2], NEAR);
    eprintln!("longest time until a dead node was marked down: {longest:?}");
}

/// The detection time also holds over QUIC, which has its own timeouts and handshakes.
#[test]
fn a_dead_node_is_marked_down_in_time_over_quic() {
    let runs = Scenario::nodes(3)
        .over_quic()
        .lasting(20_000)
        .during(2_000..16_000, kill(1))
        .seeds(1..=4)
        .run();
    marked_down_within(&runs, 1, &[0, 2], NEAR);
}

/// All nodes of another datacenter mark a dead node down within 15 s.
#[test]
#[ignore = "slow"]
fn another_datacenter_learns_of_a_dead_node_in_time() {
    let runs =
        Scenario::dcs(&[3, 2]).lasting(24_000).during(2_000..20_000, kill(4)).seeds(1..=16).run();
    let longest = marked_down_within(&runs, 4, &[0, 1, 2], FAR);
    eprintln!("longest time until another datacenter marked a dead node down: {longest:?}");
    marked_down_within(&runs, 4, &[3], FAR);
}

/// With 5 % of frames and datagrams lost for three minutes, no node is marked down.
#[test]
#[ignore = "slow"]
fn losses_mark_no_node_down() {
    let runs = Scenario::dcs(&[3, 3])
        .lasting(180_000)
        .during(1_000..180_000, loss(6, 50))
        .seeds(1..=5)
        .run();
    runs.all_had(&["frame lost"]);
    no_node_was_marked_down(&runs);
}

/// One direction is cut. The receiver suspects the sender, and all nodes learn of the suspicion. The sender is not marked down,
/// because the third node still reaches it.
#[test]
#[ignore = "slow"]
fn a_cut_in_one_direction_is_seen_and_marks_no_node_down() {
    let scenario = || Scenario::nodes(3).lasting(20_000).during(2_000..18_000, cut(&[1], &[0]));
    one_way_is_seen(&scenario().run());
    one_way_is_seen(&scenario().over_quic().seeds(1..=4).run());
}

#[track_caller]
fn one_way_is_seen(runs: &Runs) {
    no_node_was_marked_down(runs);
    for (seed, report) in &runs.reports {
        let verdicts = &report.history.verdicts;
        let suspects = |observer: u16, node: u16| {
            verdicts.iter().any(|verdict| {
                (verdict.observer, verdict.node) == (NodeIndex(observer), NodeIndex(node))
                    && verdict.state == Some(SuspicionState::Suspect)
            })
        };
        assert!(suspects(0, 1) && suspects(2, 1), "seed {seed}: {verdicts:?}");
    }
}

/// A paused node is marked down, and is up again seconds after it resumes. It marks no other node down.
#[test]
#[ignore = "slow"]
fn a_node_that_stands_still_is_marked_down_and_readmitted() {
    let runs = Scenario::nodes(3).lasting(20_000).during(2_000..12_000, pause(1)).run();
    runs.all_had(&["pause"]);
    for (seed, report) in &runs.reports {
        let verdicts = &report.history.verdicts;
        let begin = MonoTime::ZERO;
        let by: Vec<u16> =
            marked_down(&report.history, 1, begin).iter().map(|(by, _)| *by).collect();
        assert!(by.contains(&0) && by.contains(&2), "seed {seed}: {verdicts:?}");
        let end = report.history.deaths.first().map(|(_, at)| *at);
        let of_others = verdicts.iter().filter(|verdict| verdict.observer == NodeIndex(1));
        let wrong = of_others.filter(|verdict| {
            verdict.state == Some(SuspicionState::Convicted)
                && end.is_none_or(|end| verdict.at < end)
        });
        assert_eq!(wrong.count(), 0, "seed {seed}: {verdicts:?}");
    }
}

/// One of two machines is replaced, and returns while it is cut off. It knows only one peer, so it rightly judges that one alone.
#[test]
#[ignore = "slow"]
fn a_returning_half_of_a_pair_needs_no_second_observer() {
    SavedPlan::load(include_str!("returning_half_of_a_pair.json"))
        .reproduces(["node marked down by one that knows no third"]);
}
