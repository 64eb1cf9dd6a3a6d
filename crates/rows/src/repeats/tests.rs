use std::time::UNIX_EPOCH;

use super::*;

/// The result for these keys and values, which is the same in memory and with runs of any size.
fn replaced(rows: impl Iterator<Item = (u32, u32)> + Clone) -> Option<Replaced> {
    let results = [RUN_ENTRIES, 2 * READ_ENTRIES + 1, 100].map(|run_entries| {
        let mut repeats = Repeats::new(run_entries, UNIX_EPOCH);
        for (key, value) in rows.clone() {
            let (key, value) = (key.to_string().into(), value.to_string().into());
            repeats.add(&Row { line: 1, key, value, more: None });
            assert!(repeats.entries.len() < run_entries);
        }
        repeats.finish().unwrap()
    });
    assert_eq!(results, [results[0]; 3]);
    results[0]
}

#[test]
fn one_distant_repeat_is_found() {
    let rows = (0..5_000).map(|key| (key, 0));
    assert_eq!(replaced(rows.clone().chain([(17, 0)])), None);
    assert_eq!(replaced(rows.chain([(17, 1)])), Some(Replaced { rows: 1, first: 5_000 }));
}

#[test]
fn every_replacing_row_is_counted() {
    let rows = (0..5_000).map(|row| (row % 2_500, row));
    assert_eq!(replaced(rows), Some(Replaced { rows: 2_500, first: 2_500 }));
}

#[test]
fn a_run_that_cannot_be_written_is_an_error() {
    let mut repeats = Repeats::new(1, UNIX_EPOCH);
    repeats.file = File::open("/dev/null").map(Some);
    for key in ["a", "b"] {
        repeats.add(&Row { line: 1, key: key.into(), value: "1".into(), more: None });
    }
    assert!(repeats.finish().unwrap_err().to_string().contains("TMPDIR"));
}
