//! Touches that keep contexts valid, and expired contents that are dropped.

use super::*;

fn accepts(replicas: &Replicas, context: &Context) -> bool {
    let (body, now) = (CellBody::Value("new".into()), at(replicas.clock));
    match replacement(replicas.cluster, &replicas.stored[0], (&body, None), context, now) {
        Ok(_) => true,
        Err(failure) => {
            assert_eq!(failure.code(), Some(ErrorCode::StaleContext));
            false
        }
    }
}

#[test]
fn only_changes_of_the_expiry_keep_a_context_valid() {
    for (first, then, is_valid) in [
        ("set k 1 pxat 500", "getex k pxat 600", true),
        ("hset k a 1 b 2", "pexpireat k 600 | persist k", true),
        ("incr k", "pexpireat k 600", true),
        ("hset k a 1 b 2", "hdel k a", false),
        ("sadd k a b", "srem k a | pexpireat k 600", false),
        ("sadd k a b", "pexpireat k 600; srem k a", false),
        ("incr k", "incr k | pexpireat k 600", false),
        ("pfadd k a", "pfadd k b", false),
        ("set k 1", "del k | set k 1 | pexpireat k 600", false),
    ] {
        let mut replicas = Replicas::concurrent(first, "exists k", "exists k");
        let context = replicas.stored[0].context(0);
        for lines in then.split('|') {
            replicas.write(1, lines);
        }
        // A concurrent touch, and one that merges both.
        for replica in [2, 0] {
            replicas.write(replica, "pexpireat k 700");
            replicas.repair();
            assert_eq!(accepts(&replicas, &context), is_valid, "{first}, then {then}");
        }
    }
}

#[test]
fn a_touch_that_restores_expired_contents_is_a_change() {
    let mut replicas = Replicas::concurrent("hset k a 1; pexpireat k 50", "exists k", "exists k");
    replicas.write(0, "persist k");
    replicas.clock = 60;
    replicas.write(1, "hset k b 2");
    let context = replicas.stored[1].context(0);
    replicas.assert_converges_to("hash a 1 b 2");
    assert!(!accepts(&replicas, &context));
    replicas.write(0, "pexpireat k 900");
    assert!(!accepts(&replicas, &context));
}

#[test]
fn touches_are_marked_only_after_finalization() {
    let mut replicas = Replicas { cluster: ClusterVersion::V6, ..Replicas::new() };
    replicas.write(0, "set k 1");
    let context = replicas.stored[0].context(0);
    replicas.write(0, "pexpireat k 600");
    assert!(!accepts(&replicas, &context));
}

#[test]
fn expired_contents_are_dropped_once_their_successor_is_settled() {
    for write in ["zincrby k 1", "sadd k", "zadd k 1"] {
        let sizes = [ClusterVersion::V6, ClusterVersion::V7].map(|cluster| {
            let mut replicas = Replicas { cluster, ..Replicas::new() };
            let members: Vec<_> =
                (0..200).map(|member| format!("{write} member-{member}")).collect();
            replicas.write(0, &format!("{}; pexpireat k 50", members.join(";")));
            replicas.clock = 60;
            for _ in 0..4 {
                replicas.write(0, &format!("{write} ada"));
                let round =
                    Round::new(&replicas.stored[0], TYPES, at(replicas.clock), Timestamp(0));
                if round.in_version(cluster).awaits_settling() {
                    replicas.agree_on_frontier();
                }
            }
            replicas.stored[0].encoded_len()
        });
        assert!(sizes[0] > 2_000, "{write}: {sizes:?}");

        assert!(sizes[1] < 400, "{write}: {sizes:?}");
    }
}

#[test]
fn a_renewal_under_a_slow_clock_keeps_the_contents() {
    let mut replicas = Replicas::concurrent("hset k a 1; pexpireat k 50", "exists k", "exists k");
    replicas.clock = 3_600_000;
    replicas.agree_on_frontier();
    for field in ["b", "c", "d"] {
        replicas.write(1, &format!("hset k {field} 2"));
    }
    let mut slow =
        Round::new(&replicas.stored[0], TYPES, at(40), Timestamp(0)).in_version(replicas.cluster);
    slow.run(&[command("persist k")], TYPES, &NoScripts);
    let context = slow.context(0);
    replicas.store(0, slow.finish(), &context);
    replicas.assert_converges_to("hash a 1 b 2 c 2 d 2");
}
