use std::time::Duration;

use atoll_protocol::ids::Name;

use super::*;

fn node_in(dc: &str) -> Identity {
    let name = |text: &str| Name::new(text).unwrap();
    let role = Role::Node { dc: name(dc), rack: name("a"), node: name("n") };
    Identity { cluster: name("c"), role }
}

#[test]
fn only_nodes_of_two_datacenters_have_a_wan_between_them() {
    let client = Role::Client { name: Name::new("app").unwrap() };
    let client = Identity { role: client, ..node_in("eu") };
    let cases = [
        (node_in("eu"), node_in("eu"), Profile::Lan),
        (node_in("eu"), node_in("us"), Profile::Wan),
        (node_in("eu"), client.clone(), Profile::Lan),
        (client, node_in("us"), Profile::Lan),
    ];
    for (own, peer, expected) in cases {
        assert_eq!(Profile::between(&own, &peer), expected, "{own} to {peer}");
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a controller wants a time, whichever")]
fn a_connection_keeps_the_controller_of_its_profile() {
    let now = Instant::now();
    for chosen in [Profile::Lan, Profile::Wan] {
        let mut controller = Arc::new(Factory(Profile::ByPeer)).build(now, 1_200);
        let clone = controller.clone_box().into_any().downcast::<Selectable>().unwrap();
        clone.chosen.set(chosen).unwrap();
        let before = controller.window();
        let later = now + Duration::from_millis(1);
        controller.on_congestion_event(later, later, false, 1_200);
        assert_eq!(
            controller.window() < before,
            chosen == Profile::Lan,
            "only plain Cubic reacts to a single loss"
        );
    }
}

#[test]
fn the_allowance_follows_the_window_and_keeps_room_for_small_writes() {
    let allowance = Allowance::new(4_800, 1_200);
    assert_eq!(allowance.take(100_000), 3 * 1_150);
    assert_eq!(allowance.take(100_000), 0);
    assert!(allowance.take_small(500));
    assert!(!allowance.take_small(1_000));
    allowance.on_ack(4_800, 0, 0);
    assert_eq!(allowance.take(100_000), 0, "unsent grants count as in flight");
    allowance.on_sent(4_200);
    allowance.on_ack(4_800, 0, 4_200);
    assert_eq!(allowance.take(100_000), 3 * 1_150);
    allowance.on_ack(4_800, 6_000, 4_800);
    assert_eq!(allowance.take(100_000), 1_150, "other lanes do not starve the channels");
}

/// Acknowledges ten packets a second during `seconds`.
fn acknowledge(filter: &mut LossFilter, seconds: std::ops::Range<u64>, rtt_millis: u64) {
    for now in seconds.map(Duration::from_secs) {
        filter.on_ack(now, Duration::from_millis(rtt_millis), 12_000);
    }
}

#[test]
fn a_single_loss_counts_only_beside_a_lasting_queue() {
    let mut filter = LossFilter::default();
    for (seconds, rtt_millis, expected, why) in [
        (0..3, 80, false, "no delay"),
        (3..4, 200, false, "a brief delay"),
        (4..6, 200, true, "a queue"),
        (6..7, 90, false, "the queue has drained"),
        (7..120, 200, true, "a queue that many connections keep up"),
        (120..610, 200, false, "a longer route"),
    ] {
        acknowledge(&mut filter, seconds, rtt_millis);
        assert_eq!(filter.on_loss(1_200, 120_000, 1_200), expected, "{why}");
    }
}

#[test]
fn heavy_loss_counts_without_a_queue() {
    for (seconds_per_loss, expected) in [(3, false), (1, true)] {
        let mut filter = LossFilter::default();
        let has_counted = (0..100).any(|loss| {
            acknowledge(&mut filter, loss * seconds_per_loss..(loss + 1) * seconds_per_loss, 80);
            filter.on_loss(1_200, 120_000, 1_200)
        });
        assert_eq!(has_counted, expected);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a controller wants a time, whichever")]
fn an_ecn_mark_counts_once_per_round_trip_and_an_outage_resets_the_window() {
    let origin = Instant::now();
    let at = |seconds| origin + Duration::from_secs(seconds);
    let mut controller = Arc::new(Factory(Profile::Wan)).build(origin, 1_200);
    let initial = controller.window();
    controller.on_congestion_event(at(2), at(1), false, 0);
    let reduced = controller.window();
    assert!(reduced < initial);
    controller.on_congestion_event(at(2), at(1), false, 12_000);
    assert_eq!(controller.window(), reduced);
    controller.on_congestion_event(at(9), at(8), true, 1_200);
    assert!(controller.window() < reduced * 2 / 3);
}
