//! Consecutive queries of a sorted set, and which operations leave the request thread.

use super::*;
use crate::record::{Cell, CellBody};
use crate::time::WallTime;
use crate::topology::IfAbsent;
use crate::version::Timestamp;

const RULES: Rules = Rules {
    kind: Kind::Serial,
    if_absent: IfAbsent::Refuse,
    bytes_max: 1 << 20,
    default_ttl: None,
};

const QUERIES: [&str; 15] = [
    "zrank k c",
    "zrevrank k c",
    "zrange k 0 -1 withscores",
    "zrange k 1 2 rev",
    "zrange k 9 20",
    "zcount k (1 3",
    "zcount k 3 1",
    "zcount k -inf +inf",
    "zrangebyscore k -0 (3 limit 1 2",
    "zrevrangebyscore k 3 (0 limit 1 -1",
    "zrangebyscore k 0 9 limit -1 2",
    "zlexcount k (a [d",
    "zrangebylex k [b + limit 1 2",
    "zrevrangebylex k (e -",
    "zrangebylex k + -",
];

fn run(key: &mut Key, line: &str) -> Reply {
    key.run(&[command(line)], RULES, &NoScripts).remove(0)
}

#[test]
fn consecutive_queries_have_the_replies_of_single_ones() {
    let missing = Cell { timestamp: Timestamp(0), expires_at: None, body: CellBody::Tombstone };
    let open = |cell: &Cell| Key::new(cell, RULES, WallTime::from_micros(1));
    let mut key = open(&missing);
    for edit in [
        "zadd k 0 e 0 c 0 a 0 d 0 b",
        "zadd k 3 a 1 d 1 b -0 f -inf g 2.5 c",
        "zincrby k 9 c",
        "zrem k d",
        "zremrangebyscore k 0 1",
        "zpopmax k",
        "del k",
    ] {
        assert!(!matches!(run(&mut key, edit), Reply::Error(_)), "{edit}");
        for query in QUERIES.repeat(2) {
            let alone = run(&mut open(&key.to_cell()), query);
            assert!(!matches!(alone, Reply::Error(_)), "{query}");
            assert_eq!(run(&mut key, query), alone, "{query} after {edit}");
        }
        assert_eq!(key.read(SortedSet).unwrap().ranking().is_some(), key.exists());
    }
}

#[test]
fn operations_are_heavy_if_they_walk_many_bytes() {
    let large_add = format!("zadd k 1 {}", "m".repeat(300_000));
    for (lines, stored_bytes, is_heavy) in [
        (vec!["zrank k a"], 10_000, false),
        (vec!["zrank k a"], 400_000, true),
        (vec!["zrank k a"; 100], 10_000, true),
        (vec![&*large_add, "zrank k a"], 0, true),
        (vec!["get k", "hget k a", "set k v"], 1 << 20, false),
        (vec!["get k"; 2_000], 0, true),
    ] {
        let operations: Vec<_> = lines.iter().map(|line| command(line)).collect();
        assert_eq!(Operation::are_heavy(operations.iter(), stored_bytes), is_heavy, "{lines:.9?}");
    }
}
