use super::*;

/// A purge covers only its own writes and, in an `lww` keyspace, older ones. It applies only after its time.
#[test]
fn purged_versions_are_distinguished_from_lost_ones() {
    let dot = |actor, counter| Dot { incarnation: Incarnation(actor), counter };
    let at = MonoTime::from_nanos;
    for conflict in [Conflict::Siblings, Conflict::Lww] {
        let key = Key {
            keyspace: Name::new("default").unwrap(),
            conflict,
            key: Bytes::from_static(b"key"),
            token: 7,
            owners: Vec::new(),
            earlier_owners: Vec::new(),
            counts: Vec::new(),
            earlier_counts: Vec::new(),
        };
        let purge = Purge {
            at: at(10),
            expired_by: WallTime::default(),
            dots: BTreeSet::from([dot(3, 9)]),
            counters: BTreeMap::from([(Incarnation(1), 4)]),
            last: Some((Timestamp(50), dot(1, 4))),
        };
        let mut history = History { keys: vec![key], ..History::default() };
        history.purges.insert(KeyId(0), vec![purge]);
        let is_purged = |time, dot, before| {
            history.is_purged(KeyId(0), (Some(Timestamp(time)), dot), at(before))
        };
        let is_lww = conflict == Conflict::Lww;
        assert!(is_purged(50, dot(1, 4), 11) && !is_purged(50, dot(1, 4), 10));
        assert!(!is_purged(60, dot(1, 5), 11), "it is later");
        assert_eq!(is_purged(40, dot(2, 1), 11), is_lww, "it was beaten");
        assert_eq!(is_purged(60, dot(3, 9), 11), !is_lww, "one cell of several");
        assert!(!is_purged(60, dot(3, 8), 11));
    }
}
