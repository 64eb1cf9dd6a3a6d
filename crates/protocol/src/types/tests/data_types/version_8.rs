//! Writes that outlast an expiry which they have not seen.

use super::*;

/// Replica 0 makes the result of `first` expire at 50 ms. Replica 1 is cut off, and runs `early` before that and `late` after it.
fn missed_expiry(cluster: ClusterVersion, [first, early, late]: [&str; 3]) -> Replicas {
    let mut replicas = Replicas { cluster, ..Replicas::new() };
    replicas.write(0, first);
    replicas.repair();
    replicas.write(0, "pexpireat k 50");
    replicas.write(1, early);
    replicas.clock = 60;
    replicas.write(1, late);
    replicas
}

fn cart() -> Replicas {
    let steps = ["hset k a 1; hincrby k n 10; pexpireat k 900", "hset k b 2", "hset k c 3"];
    missed_expiry(ClusterVersion::V8, steps)
}

#[test]
fn later_assignments_outlast_an_expiry() {
    for (steps @ [first, early, late], expected) in [
        (["hset k a 1", "hset k b 2", "hset k c 3"], "hash c 3"),
        (["hset k a 1 b 2", "exists k", "hset k a 1"], "hash a 1"),
        (["hincrby k a 5", "exists k", "hset k b 2"], "hash b 2"),
        (["sadd k a b", "sadd k c", "sadd k b d"], "set b d"),
        (["zadd k 1 a", "zadd k 2 b", "zadd k 3 c"], "zset c 3"),
        (["set k old", "exists k", "set k new keepttl"], "string new"),
        (["hset k a 1 b 2", "hset k c 3", "hdel k a"], "none"),
        (["pfadd k a", "exists k", "pfadd k b"], "none"),
    ] {
        for (ttl, end) in [("exists k", None), ("pexpireat k 900", Some(at(900)))] {
            let mut replicas =
                missed_expiry(ClusterVersion::V8, [&format!("{first}; {ttl}"), early, late]);
            replicas.assert_converges_to(expected);
            assert_eq!(
                replicas.shown(0).expires_at,
                end.filter(|_| expected != "none"),
                "{steps:?}"
            );
            // Two replicas store the merge concurrently.
            replicas.write(0, "pexpireat k 700");
            replicas.write(2, "pexpireat k 800");
            replicas.assert_converges_to(expected);
        }
    }
}

#[test]
fn additions_outlast_an_expiry_only_with_a_later_one() {
    for ([first, early, late], expected) in [
        (["incrby k 10; pexpireat k 900", "incrby k 2", "incr k"], "string 3"),
        (["set k 10 pxat 900", "exists k", "incr k"], "string 1"),
        (["hincrby k a 10; pexpireat k 900", "hset k b 5", "hincrby k b 1"], "hash b 1"),
        (["incrby k 10; pexpireat k 900", "incr k", "exists k"], "none"),
        (["incrby k 10", "incrby k 2", "incr k"], "none"),
        (["hincrby k a 10", "exists k", "hincrby k a 1; hset k b 2"], "hash b 2"),
    ] {
        missed_expiry(ClusterVersion::V8, [first, early, late]).assert_converges_to(expected);
    }
}

#[test]
fn a_default_ttl_does_not_prolong_a_window() {
    let rules = Rules { default_ttl: Some(Duration::from_secs(86_400)), ..TYPES };
    let mut replicas = Replicas::new();
    let mut round = Round::new(&replicas.stored[0], rules, at(0), Timestamp(0));
    round.run(&[command("incr k")], rules, &NoScripts);
    let context: Context = round.context(0);
    replicas.store(0, round.finish(), &context);
    replicas.repair();
    replicas.write(0, "pexpireat k 50");
    replicas.clock = 60;
    replicas.write(1, "incr k");
    assert!(replicas.shown(1).expires_at > Some(at(900)));
    replicas.assert_converges_to("none");
}

#[test]
fn a_sibling_without_an_expiry_does_not_make_additions_permanent() {
    let mut replicas = Replicas::concurrent("incrby k 100", "exists k", "exists k");
    replicas.write(0, "pexpireat k 900");
    replicas.send(0, 1);
    replicas.write(0, "pexpireat k 50");
    replicas.clock = 60;
    replicas.write(1, "incr k");
    replicas.write(2, "incrby k 10");
    replicas.assert_converges_to("string 1");
    assert_eq!(replicas.shown(0).expires_at, Some(at(900)));
}

#[test]
fn the_expired_contents_stay_expired_beside_further_writes() {
    let mut replicas = cart();
    replicas.send(1, 0);
    replicas.write(0, "hset k d 4");
    replicas.write(1, "hincrby k n 1");
    replicas.assert_converges_to("hash c 3 d 4 n 1");
}

#[test]
fn a_renewal_restores_what_the_merge_let_expire() {
    let mut replicas = cart();
    replicas.send(0, 2);
    replicas.send(1, 0);
    replicas.write(0, "hset k d 4");
    let now = std::mem::replace(&mut replicas.clock, 40);
    replicas.write(2, "persist k");
    replicas.clock = now;
    replicas.assert_converges_to("hash a 1 b 2 c 3 d 4 n 10");
}

#[test]
fn the_outlasting_writes_are_neither_swept_nor_purged() {
    let mut replicas = cart();
    replicas.agree_on_frontier();
    assert!(!replicas.stored[0].needs_sweep(at(70)));
    assert_eq!((replicas.purge(0), replicas.stored[0].live_until()), (Trimmed::Nothing, at(900)));
    replicas.assert_converges_to("hash c 3");
}

#[test]
fn cells_from_before_finalization_merge_as_before() {
    let mut replicas = missed_expiry(ClusterVersion::V7, ["hset k a 1", "exists k", "hset k b 2"]);
    replicas.cluster = ClusterVersion::V8;
    replicas.assert_converges_to("none");
}

#[test]
fn a_node_that_lags_behind_the_finalization_keeps_the_later_writes() {
    let mut replicas = cart();
    replicas.cluster = ClusterVersion::V7;
    replicas.write(1, "hset k d 4");
    replicas.assert_converges_to("hash c 3 d 4");
}

#[test]
fn timestamps_ahead_of_the_clock_do_not_bring_an_expiry_forward() {
    let mut replicas = Replicas::concurrent("hset k a 1", "exists k", "exists k");
    replicas.write(0, "pexpireat k 50");
    let mut round =
        Round::new(&replicas.stored[1], TYPES, at(10), Timestamp(0)).in_version(replicas.cluster);
    round.run(&[command("hset k b 2")], TYPES, &NoScripts);
    let context: Context = round.context(0);
    replicas.clock = 60;
    replicas.store(1, round.finish(), &context);
    replicas.clock = 20;
    replicas.assert_converges_to("hash a 1 b 2");
    assert_eq!(replicas.shown(0).expires_at, Some(at(50)));
    replicas.clock = 70;
    replicas.assert_converges_to("none");
}

/// Replica 0 makes the result of `first` expire at 50 s. Replica 1 is cut off, and runs `fast` while its clock shows `clock`.
fn after_fast_clock(first: &str, fast: &str, clock: u64) -> Replicas {
    let mut replicas = Replicas::concurrent(first, "exists k", "exists k");
    replicas.write(0, "pexpireat k 50000");
    replicas.clock = clock;
    replicas.write(1, fast);
    replicas.clock = 20;
    replicas
}

#[test]
fn a_fast_writer_does_not_bring_an_expiry_forward() {
    for ([first, fast, next], [merged, written]) in [
        (["hset k a 1", "hset k b 2", "hset k c 3"], ["hash a 1 b 2", "hash a 1 b 2 c 3"]),
        (["incrby k 100; expire k 9000", "incr k", "incr k"], ["string 101", "string 102"]),
    ] {
        for clock in [55_000, 3_600_000] {
            let mut replicas = after_fast_clock(first, fast, clock);
            replicas.assert_converges_to(merged);
            let (record, shown) = (&replicas.stored[0], replicas.shown(0));
            assert_eq!(shown.expires_at, Some(at(50_000)));
            assert_eq!(portable(record, at(20))[0].1, shown);
            let length = shown.body.value().map(|value| u32::try_from(value.len()).unwrap());
            assert_eq!(record.value_bytes(at(20)), length);

            replicas.write(0, next);
            replicas.assert_converges_to(written);
            replicas.write(0, "expire k 9999");
            replicas.clock = 60_000;
            replicas.assert_converges_to(written);
        }
    }
}

#[test]
fn reads_writes_and_purges_agree_on_what_a_fast_writer_leaves() {
    let mut replicas = after_fast_clock("hset k a 1", "hset k b 2", 3_600_000);
    replicas.clock = 49_999;
    replicas.assert_converges_to("hash a 1 b 2");
    assert_eq!(replicas.stored[0].live_until(), WallTime::MAX);
    replicas.clock = 50_000;
    replicas.assert_converges_to("hash b 2");
    replicas.write(0, "hset k c 3");
    replicas.assert_converges_to("hash b 2 c 3");
}
