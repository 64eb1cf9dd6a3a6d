//! Clocks that are wrong.

use atoll_sim::plan::FaultKind;
use atoll_sim::run::Drill;

use crate::builder::Scenario;
use crate::trouble::{cut, kill};

/// The clock skew in these tests: ten minutes.
const SKEW_MS: i64 = 600_000;

/// P3: `lww` resolves by timestamp, and a node's timestamps are later than everything it has seen, however wrong its
/// clock is: a client that writes after having read wins, through whichever node.
#[test]
fn last_write_wins_with_clocks_ten_minutes_apart() {
    Scenario::nodes(3)
        .last_write_wins()
        .clocks_off_by(&[SKEW_MS, 0, -SKEW_MS])
        .run()
        .everything_succeeded()
        .nothing_was_lost();
}

#[test]
#[ignore = "slow"]
fn a_dropped_keyspace_survives_a_restart_with_a_fast_clock() {
    Scenario::nodes(3).seeds(1..=2).drill(Drill::RestartWithFastClock);
}

/// The reported replication lag is never too low (I38), whether the clock step is shorter or longer than the downtime.
#[test]
#[ignore = "slow"]
fn lag_includes_the_downtime_of_a_node_whose_clock_was_set_back() {
    for by_ms in [-1_500, -SKEW_MS] {
        Scenario::dcs(&[1, 1])
            .seeds(1..=2)
            .lasting(8_000)
            .adjusted(|plan| plan.workload.levels = vec!["LOCAL_QUORUM".to_owned()])
            .during(0..8_000, cut(&[0], &[1]))
            .during(2_000..6_000, kill(0))
            .at(3_000, FaultKind::ClockJump { node: 0, by_ms })
            .run()
            .all_had(&["lag compared with a missing write"]);
    }
}
