//! Renewals, corrected clocks, reused IDs, deleted sketches and removed members.

use super::*;
use crate::record::ValueType::{Hash, SortedSet};

const HOUR: u64 = 3_600_000;

#[test]
fn a_renewal_keeps_the_contents() {
    for (first, before_expiry, after_expiry, expected) in [
        ("hset k a 1 b 2", "hset k c 3; hdel k b", "hset k d 4", "hash a 1 c 3 d 4"),
        ("hincrby k a 1", "hincrby k a 2", "hincrby k a 4", "hash a 11"),
        ("hincrby k a 1", "hincrby k b 2", "hset k a 9", "hash a 9 b 2"),
        ("set k 10", "incr k", "incrby k 2", "string 15"),
        ("sadd k a b", "sadd k c", "sadd k b; srem k b", "set a c"),
        ("zadd k 1 a", "zincrby k 2 a", "zadd k 5 b", "zset a 3 b 5"),
        ("hset k a 1", "hincrby k b 1", "del k; hset k c 1", "hash c 1"),
    ] {
        for renewal in ["persist k", "pexpireat k 900"] {
            let first = format!("{first}; pexpireat k 50");
            let mut replicas = Replicas::concurrent(&first, "exists k", "exists k");
            replicas.write(0, renewal);
            replicas.write(1, before_expiry);
            replicas.clock = 60;
            replicas.write(1, after_expiry);
            replicas.write(2, after_expiry);
            // The two cut-off regions merge with each other first.
            replicas.send(1, 2);
            replicas.write(2, "pexpireat k 800");
            replicas.assert_converges_to(expected);
            replicas.write(1, "pexpireat k 700");
            replicas.assert_converges_to(expected);
        }
    }
}

#[test]
fn a_rename_leaves_the_expired_contents() {
    for (first, after_expiry, expected) in
        [("incrby k 100", "incr k", "string 100"), ("hset k a 1", "hset k b 2", "hash a 1")]
    {
        let first = format!("{first}; pexpireat k 50");
        let mut replicas = Replicas::concurrent(&first, "exists k", "exists k");
        replicas.write(0, "persist k");
        replicas.clock = 60;
        replicas.write(1, after_expiry);
        let mut round = Round::new(&replicas.stored[1], TYPES, at(replicas.clock), Timestamp(0))
            .sparing_expired();
        round.run(&[command("del k")], TYPES, &NoScripts);
        let context: Context = round.context(0);
        replicas.store(1, round.finish(), &context);
        replicas.assert_converges_to(expected);
    }
}

#[test]
fn expired_contents_are_carried_for_seven_days() {
    for (days, expected) in [(6, "hash a 1 b 2 c 3"), (8, "hash c 3")] {
        let first = "hset k a 1; hincrby k b 2; pexpireat k 50";
        let mut replicas = Replicas::concurrent(first, "exists k", "exists k");
        replicas.write(0, "persist k");
        replicas.clock = days * 24 * HOUR;
        replicas.write(1, "hset k c 3");
        replicas.assert_converges_to(expected);
    }
}

#[test]
fn a_put_that_extends_the_expiry_is_a_renewal() {
    let put = |replicas: &mut Replicas, value: &'static str, expires_at| {
        let (body, now, blind) =
            (CellBody::Value(value.into()), at(replicas.clock), Context::new(0));
        let (body, context) =
            replacement(ClusterVersion::V6, &replicas.stored[0], (&body, expires_at), &blind, now)
                .unwrap();
        replicas.store(0, Update::Put(body, expires_at), &context);
    };
    for expires_at in [None, Some(at(900))] {
        let mut replicas = Replicas::new();
        put(&mut replicas, "10", Some(at(50)));
        replicas.repair();
        put(&mut replicas, "100", expires_at);
        replicas.write(1, "incrby k 3");
        replicas.clock = 60;
        replicas.write(1, "incr k");
        replicas.assert_converges_to("string 104");
    }
}

#[test]
fn expired_windows_never_return() {
    let mut replicas = Replicas::new();
    for window in 0..60 {
        replicas.clock = 10 * window as u64;
        replicas.write(window % 2, "incr k");
        replicas.write(window % 2, "pexpire k 18");
        assert!(replicas.stored[window % 2].tally_bytes() < 500);
    }
    replicas.assert_converges_to("string 2");
}

#[test]
fn additions_survive_a_corrected_clock() {
    let mut replicas = Replicas { clock: HOUR, ..Replicas::new() };
    replicas.write(2, "incr k");
    replicas.repair();
    replicas.write(2, "incrby k 10");
    replicas.clock = 0;
    replicas.write(0, "incrby k 100; expire k 600");
    replicas.write(1, "incrby k 1000; expire k 700");
    replicas.assert_converges_to("string 1111");
}

#[test]
fn a_write_restores_what_an_unseen_future_creation_hides() {
    let mut replicas = Replicas { clock: HOUR, ..Replicas::new() };
    replicas.write(0, "incr k");
    replicas.clock = 0;
    replicas.write(1, "incrby k 100; expire k 600");
    replicas.repair();
    assert_eq!(replicas.write(2, "incr k"), Reply::Integer(102));
    replicas.assert_converges_to("string 102");
}

#[test]
fn a_correction_refuses_only_the_ids_from_before_it() {
    // The frontier jumped ahead at 4 s, and it is now 9 s.
    let frontier = Timestamp(at(HOUR).as_micros());
    let horizon = RequestHorizon::new(frontier, Duration::from_secs(5));
    let attempt = |replicas: &mut Replicas, replica: usize, created: u64| {
        let round = Round::new(&replicas.stored[replica], TYPES, at(9_000), frontier);
        let mut round: Round = round.with_version_6().with_horizon(horizon);
        let request: Option<RequestId> = Some(RequestId::from_parts(at(created), 1));
        let replies =
            round.run(&[KeyEdit { request, ..addition(10, 0) }.into()], TYPES, &NoScripts);
        let context: Context = round.context(0);
        replicas.store(replica, round.finish(), &context);
        Edited::from_reply(&replies[0])
            .map(|edited| edited.is_repeat)
            .map_err(|failure| failure.code())
    };
    let mut replicas = Replicas { clock: HOUR - 5, ..Replicas::new() };
    for _ in 0..5 {
        replicas.write(2, "incr k");
        replicas.agree_on_frontier();
    }
    for created in [3_000, 300_000] {
        assert_eq!(attempt(&mut replicas, 0, created), Err(Some(ErrorCode::RequestExpired)));
    }
    assert_eq!([0, 1].map(|replica| attempt(&mut replicas, replica, 8_000)), [Ok(false); 2]);
    replicas.assert_converges_to("string 15");
    replicas.write(2, "del k");
    assert!(replicas.stored[2].cells().all(|(_, cell)| cell.awaits_retry(frontier)));
    assert_eq!(attempt(&mut replicas, 2, 8_000), Ok(true));
}

#[test]
fn an_id_for_another_edit_is_refused() {
    let once = |changes: &str| KeyEdit { action: edit_of(Hash, changes).action, ..addition(0, 1) };
    let mut replicas = Replicas::new();
    let replies: Vec<Reply> = replicas.round(0, &[once("a+1 b+2").into(), once("c+1").into()]);
    Edited::from_reply(&replies[1]).unwrap_err();
    for other in [once("a+1"), once("a+2 b+1"), once("a+1 b+2 c+3"), addition(1, 1)] {
        assert!(replicas.edit(0, other).unwrap_err().to_string().contains("another edit"));
    }
    assert!(replicas.edit(0, once("b+2.0 a+1")).unwrap().is_repeat);
    replicas.assert_converges_to("hash a 1 b 2");
}

#[test]
fn a_deletion_wins_against_additions_to_its_sketch() {
    for (other, expected) in [("del k", "none"), ("set k v", "string v")] {
        for added in ["pfadd k a", "pfadd k b", "pfmerge k"] {
            Replicas::concurrent("pfadd k a", other, added).assert_converges_to(expected);
            Replicas::concurrent("pfadd k a", added, other).assert_converges_to(expected);
        }
    }
}

#[test]
fn an_expiry_elsewhere_spares_additions_to_a_living_sketch() {
    for (living, expected) in [("pfadd k c d", 5), ("pexpireat k 900", 1)] {
        let mut replicas = Replicas::concurrent("pfadd k a b", "exists k", "exists k");
        replicas.write(1, "pexpireat k 50");
        replicas.clock = 60;
        replicas.write(1, "pfadd k e");
        replicas.write(0, living);
        replicas.repair();
        assert_eq!(replicas.write(2, "pfcount k"), Reply::Integer(expected), "{living}");
    }
}

#[test]
fn sketches_of_any_origin_and_version_are_united() {
    let mut replicas = Replicas { cluster: ClusterVersion::V5, ..Replicas::new() };
    for step in 0..9 {
        if step == 4 {
            replicas.cluster = ClusterVersion::V6;
        }
        replicas.write(step % 3, &format!("pfadd k {step}"));
        if step % 3 == 2 {
            replicas.repair();
        }
    }
    assert_eq!(replicas.write(0, "pfcount k"), Reply::Integer(9));
}

#[test]
fn a_removed_member_is_kept_until_its_writer_has_seen_the_removal() {
    let mut replicas = Replicas::concurrent("zincrby k 10 m", "exists k", "exists k");
    replicas.write(1, "zrem k m");
    replicas.write(0, "zincrby k 3 m");
    replicas.assert_converges_to("zset m 3");
    replicas.write(2, "zadd k 1 other");
    replicas.write(0, "zrem k m");
    assert_eq!(replicas.stored[0].tally_count(), 0);
    replicas.assert_converges_to("zset other 1");
}

/// Three regions concurrently add 100 players each, and trim the list to 100. Nothing is ever compacted.
fn pass_through_a_leaderboard(players: usize) {
    let mut replicas = Replicas::new();
    for batch in 0..players / 100 {
        let changes: Vec<String> =
            (100 * batch..).take(100).map(|n| format!("{n:036}+{n}")).collect();
        replicas.edit(batch % 3, edit_of(SortedSet, &changes.join(" "))).unwrap();
        replicas.write(batch % 3, "zremrangebyrank k 0 -101");
        if batch % 3 == 2 {
            replicas.repair();
            let bytes = replicas.stored[0].encode().len();
            assert!(bytes < 160 << 10, "{bytes} bytes after batch {batch}");
        }
    }
    replicas.repair();
    let best = format!("zremrangebyrank k 0 -101; zcount k {} inf", players - 100);
    assert_eq!(replicas.write(0, &best), Reply::Integer(100));
}

#[test]
fn a_leaderboard_stays_small() {
    pass_through_a_leaderboard(1_500);
}

#[test]
#[ignore = "slow"]
fn a_leaderboard_outlasts_many_players() {
    // The cancelled totals of this many players would exceed the limit of the ledger.
    pass_through_a_leaderboard(36_000);
}
