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
            "only Cubic reacts to a single loss"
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
