use atoll_protocol::ids::NodeIndex;
use atoll_protocol::index::Bounds;

use super::*;

const ONE: &str = r#"{"n":1}"#;
const ALSO_ONE: &str = r#"{"n":1.0}"#;
const TWO: &str = r#"{"n":2}"#;
const KEY: Bytes = Bytes::from_static(b"g0/0");
const INTACT: Losses = Losses { forgettings: Vec::new(), replicas: 3 };
const READING: Reading = Reading { begin: 100, end: 101, reach: Some(Reach::Quorum) };

fn bytes(values: &[&'static str]) -> Vec<Bytes> {
    values.iter().copied().map(Bytes::from).collect()
}

fn attempt(begin: u64, ending: Ending) -> Attempt {
    Attempt { begin, reach: Reach::Quorum, ending }
}

/// [`ONE`] is acknowledged. Then `value` is written after a get of `seen`.
fn two_writes(kind: Kind, value: &'static str, seen: &[&'static str], ending: Ending) -> Writes {
    let mut writes = Writes::new(kind);
    for (begin, value, seen, ending) in
        [(0, ONE, &[][..], Ending::Applied(1)), (2, value, seen, ending)]
    {
        let body = Body::Lasting(value.into());
        let number = writes.begin(KEY, body, attempt(begin, Ending::Unknown), &bytes(seen));
        writes.end(number, ending, None);
    }
    writes
}

/// What is wrong with a query of all numbers that returns [`KEY`] with each of these lists of values.
fn verdict(writes: &Writes, losses: &Losses, items: &[&[&'static str]]) -> Option<&'static str> {
    let selection =
        Selection { sorting: Sorting::ByNumber, bounds: Bounds::default(), order: Order::Forward };
    let items = items.iter().map(|values| (KEY, bytes(values))).collect();
    let answer = Answer { selection, reading: READING, items, is_complete: true };
    writes.judge(&answer, losses).map(|(invariant, _)| invariant)
}

#[test]
fn a_key_appears_once_for_each_sibling_and_with_all_of_them() {
    let writes = two_writes(Kind::Siblings, TWO, &[], Ending::Applied(3));
    let both: &[&str] = &[ONE, TWO];
    assert_eq!(verdict(&writes, &INTACT, &[both, both]), None);
    assert_eq!(verdict(&writes, &INTACT, &[both]), Some(COMPLETE));
    assert_eq!(verdict(&writes, &INTACT, &[both, both, both]), Some(MATCHING));
    assert_eq!(verdict(&writes, &INTACT, &[&[ONE], &[TWO]]), Some(MATCHING));
}

#[test]
fn a_replaced_or_refused_value_is_no_answer() {
    let replaced = two_writes(Kind::Serial, TWO, &[], Ending::Applied(3));
    assert_eq!(verdict(&replaced, &INTACT, &[&[TWO]]), None);
    assert_eq!(verdict(&replaced, &INTACT, &[&[ONE]]), Some(MATCHING));
    let refused = two_writes(Kind::Lww, TWO, &[ONE], Ending::Refused);
    assert_eq!(verdict(&refused, &INTACT, &[&[ONE]]), None);
    assert_eq!(verdict(&refused, &INTACT, &[&[TWO]]), Some(MATCHING));
}

#[test]
fn an_unknown_write_hides_a_key_only_if_it_changes_a_field() {
    for kind in [Kind::Siblings, Kind::Lww, Kind::Serial] {
        let changed = two_writes(kind, TWO, &[ONE], Ending::Unknown);
        assert_eq!(verdict(&changed, &INTACT, &[]), None);
        assert_eq!(verdict(&changed, &INTACT, &[&[ONE], &[TWO]]), None);
        let kept = two_writes(kind, ALSO_ONE, &[ONE], Ending::Unknown);
        assert_eq!(verdict(&kept, &INTACT, &[]), Some(COMPLETE));
    }
}

#[test]
fn one_noticed_loss_excuses_nothing() {
    let writes = two_writes(Kind::Lww, TWO, &[ONE], Ending::Applied(3));
    let loss = |node, how| Forgetting { node: NodeIndex(node), at: MonoTime::from_nanos(9), how };
    for (forgettings, expected) in [
        (vec![loss(0, LossKind::Replaced)], Some(COMPLETE)),
        (vec![loss(0, LossKind::Unnoticed)], None),
        (vec![loss(0, LossKind::Replaced), loss(1, LossKind::Replaced)], None),
    ] {
        assert_eq!(verdict(&writes, &Losses { forgettings, replicas: 3 }, &[]), expected);
    }
}

#[test]
fn a_read_has_the_acknowledged_members_and_no_refused_one() {
    let additions =
        [Ending::Applied(1), Ending::Unknown, Ending::Refused].map(|end| attempt(0, end));
    let is_valid = |found: &[usize]| {
        INTACT.judge_members(&additions, READING, &found.iter().copied().collect()).is_none()
    };
    assert_eq!([&[0][..], &[0, 1], &[1], &[0, 2]].map(is_valid), [true, true, false, false]);
}
