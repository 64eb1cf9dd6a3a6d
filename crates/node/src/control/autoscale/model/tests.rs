//! Tests of the scaling rules under a daily cycle and a traffic spike.

use std::time::Duration;

use atoll_protocol::scale::Rules;

use super::{Faults, Outcome, Policy, Scenario, ServerModel, Traffic, simulate};

/// A tenth of the traffic that needs the maximum number of servers.
const LOW: f64 = 60_000.0;

fn outcome(traffic: Traffic, policy: Policy, faults: Faults) -> Outcome {
    let scenario = Scenario {
        seed: 1,
        traffic,
        server: ServerModel::default(),
        racks: 3,
        data: 100 << 30,
        policy,
        faults,
    };
    simulate(&scenario).unwrap()
}

#[test]
#[ignore = "slow"]
fn a_day_with_ten_times_the_traffic_is_served() {
    let day = || Traffic::days(LOW, 10.0 * LOW, 1);
    let ours = outcome(day(), Policy::Rules(Rules::default()), Faults::None);
    assert_eq!((ours.over, ours.back_too_soon, ours.removed_with_data), (Duration::ZERO, 0, 0));
    assert!(ours.out > 0 && ours.back > 0, "{ours:?}");
    let fixed = outcome(day(), Policy::Fixed(10), Faults::None);
    assert!(ours.node_hours < fixed.node_hours * 0.9, "{ours:?} {fixed:?}");
}

#[test]
#[ignore = "slow"]
fn a_rise_within_half_an_hour_is_served() {
    let rise = Traffic::rise(LOW, 10.0 * LOW, Duration::from_mins(30));
    let ours = outcome(rise, Policy::Rules(Rules::default()), Faults::None);
    assert_eq!((ours.over, ours.removed_with_data), (Duration::ZERO, 0), "{ours:?}");
}

#[test]
#[ignore = "slow"]
fn servers_that_fail_cost_no_data() {
    let day = Traffic::days(LOW, 10.0 * LOW, 1);
    let ours = outcome(day, Policy::Rules(Rules::default()), Faults::Some);
    assert_eq!((ours.back_too_soon, ours.removed_with_data), (0, 0), "{ours:?}");
}
