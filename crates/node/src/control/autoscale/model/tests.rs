//! Tests of the scaling rules under a daily cycle, a traffic spike, and limits other than the CPU.

use std::time::Duration;

use atoll_protocol::bottleneck::Resource;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::scale::{Kind, Rules};

use super::run::run;
use super::world::World;
use super::{Faults, Outcome, Policy, Scenario, ServerModel, Traffic, simulate};

/// The off-peak traffic in requests per second. Ten times this rate needs the maximum number of servers.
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

/// Three servers get 12,000 requests per second each for `hours`, a fifth of what their CPUs allow. Then the traffic ends.
fn limited(hours: u64, limit: fn(NodeIndex) -> Option<(Resource, f64)>) -> Outcome {
    let (end, rules) = (hours * 3_600, Rules { per_rack_max: 3, ..Rules::default() });
    let rows = format!("0,36000\n{end},36000\n{},0\n{},0", end + 1, end + 600);
    let scenario = Scenario {
        seed: 1,
        traffic: Traffic::parse(&rows).unwrap(),
        server: ServerModel::default(),
        racks: 3,
        data: 1 << 30,
        policy: Policy::Rules(rules),
        faults: Faults::None,
    };
    let mut world = World::new(&scenario, 1, Kind::Fixed).unwrap();
    world.limit = limit;
    run(&scenario, world, rules, |_| false).unwrap()
}

#[test]
fn saturated_disks_get_servers_and_keep_them_until_the_traffic_falls() {
    let ours = limited(4, |_| Some((Resource::Disk, 5_000.0)));
    assert!(ours.over > Duration::ZERO && ours.over < Duration::from_mins(10), "{ours:?}");
    assert_eq!((ours.servers_most, ours.back), (9, 1), "{ours:?}");
}

#[test]
fn one_sick_disk_or_a_full_link_gets_no_servers() {
    let sick = limited(1, |node| (node.0 == 0).then_some((Resource::Disk, 100.0)));
    for ours in [sick, limited(1, |_| Some((Resource::Link, 5_000.0)))] {
        assert!(ours.over > Duration::from_mins(59) && ours.out == 0, "{ours:?}");
    }
}
