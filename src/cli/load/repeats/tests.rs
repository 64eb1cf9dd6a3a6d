use std::time::UNIX_EPOCH;

use atoll_protocol::record::ValueType;
use atoll_rows::More;
use bytes::Bytes;

use super::*;

fn row(line: u64, key: u32) -> Row {
    Row { line, key: key.to_string().into(), value: Bytes::new(), more: None }
}

fn repeats(keys: impl Iterator<Item = u32>) -> Repeats {
    let mut repeats = Repeats::new(100);
    for (line, key) in (1..).zip(keys) {
        repeats.add(&row(line, key), UNIX_EPOCH);
        assert!(repeats.seen.len() <= 100);
    }
    repeats
}

#[test]
fn the_count_is_exact_within_the_bound() {
    let warning = repeats((0..140).map(|row| row % 7)).warning().unwrap();
    assert!(warning.starts_with("warning: 133 rows replaced"), "{warning}");
    assert!(warning.contains("`0` at line 8, leaving 7 keys"), "{warning}");
}

#[test]
fn beyond_the_bound_the_count_is_never_too_high() {
    assert_eq!(repeats(0..5_000).warning(), None);
    assert_eq!(repeats((0..5_000).map(|row| row / 2)).rows, 2_500);
    let twice: Repeats = repeats((0..5_000).chain(0..5_000));
    assert!((25..=100).contains(&twice.rows), "{}", twice.rows);
    assert!(twice.warning().unwrap().contains("at least"));
}

#[test]
fn an_expired_row_replaces_nothing() {
    let mut repeats: Repeats = repeats(0..1);
    let more =
        More { expires_at: Some(UNIX_EPOCH), value_type: ValueType::PLAIN, siblings: Vec::new() };
    repeats.add(&Row { more: Some(Box::new(more)), ..row(2, 0) }, UNIX_EPOCH);
    assert_eq!(repeats.warning(), None);
}
