//! Exports load back unchanged.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::time::Duration;

use atoll_prng::Prng;
use bytes::Bytes;

use super::*;

const FORMATS: [ExportFormat; 3] =
    [ExportFormat::Jsonl, ExportFormat::RawCsv, ExportFormat::EscapedCsv];

/// Text that means something to a reader, separated by `~`.
const FRAGMENTS: &str = "key~value~atoll~ ~\t~\n~\r~,~;~|~\"~'~\\~\\N~\\.~\\x00~=~-~@~+1~\0~a\0b\0c\0~\u{feff}~ü~{~[~SET ~*1~true~{\"S\":\"x\"}";

type Record = (Bytes, Vec<ExpiringValue>);

fn value(bytes: impl Into<Bytes>, micros: Option<u64>) -> ExpiringValue {
    ExpiringValue {
        value_type: Default::default(),
        value: bytes.into(),
        expires_at: micros.map(|micros| UNIX_EPOCH + Duration::from_micros(micros)),
    }
}

fn arbitrary(prng: &mut Prng, parts_min: u64) -> Bytes {
    let fragments: Vec<&str> = FRAGMENTS.split('~').collect();
    let mut bytes = Vec::new();
    for _ in 0..prng.between(parts_min, 3) {
        if prng.per_mille(100) {
            bytes.extend(&prng.bits().to_le_bytes()[prng.index(8)..]);
        } else {
            let times = if prng.per_mille(50) { 30 } else { 1 };
            bytes.extend(prng.pick(&fragments).unwrap().repeat(times).bytes());
        }
    }
    bytes.into()
}

fn export(format: ExportFormat, records: &[Record]) -> Result<Vec<u8>, ExportError> {
    let mut exporter = Exporter::new(format);
    let mut file = exporter.header().to_vec();
    for (key, values) in records {
        exporter.write(&mut file, key, values.clone())?;
    }
    Ok(file)
}

fn round_trip(records: &[Record], label: &str) {
    for format in FORMATS {
        let source = source(export(format, records).unwrap(), &["--strict"]);
        let source = source.unwrap_or_else(|error| panic!("{label}, {format:?}: {error}"));
        let loaded: Vec<Record> =
            rows(&source).iter().map(|row| (row.key.clone(), row.values().collect())).collect();
        assert_eq!(loaded, records, "{label}, {format:?}");
        assert_eq!(source.remarks().is_empty(), !records.is_empty(), "{label}, {format:?}");
    }
}

#[test]
#[ignore = "slow"]
fn arbitrary_records_load_back_equal() {
    for seed in 0..1_000 {
        let prng = &mut Prng::stream(seed, "export");
        let mut records: Vec<Record> = Vec::new();
        for _ in 0..prng.below(6) {
            let count = [1, 2, 5, LIMITS.siblings][prng.weighted(&[80, 12, 7, 1])];
            // 2^57 microseconds reach the year 6536.
            let draw =
                |_| value(arbitrary(prng, 0), prng.per_mille(200).then(|| prng.below(1 << 57)));
            let mut values: Vec<_> = (0..count).map(draw).collect();
            values.sort();
            let key = arbitrary(prng, 1);
            // An export has each key once.
            records.retain(|(other, _)| *other != key);
            records.push((key, values));
        }
        round_trip(&records, &format!("seed {seed}"));
    }
}

#[test]
fn records_that_resemble_something_else_load_back_equal() {
    round_trip(&[], "empty");
    for (key, text) in [
        ("key", "value"),
        ("value", "key"),
        (" ", ""),
        ("\n", " "),
        ("utf16", &"a\0".repeat(4_000)),
    ] {
        round_trip(&[(key.into(), vec![value(text.to_owned(), None)])], key);
    }
    let longest = (1..=4).map(|byte| value(vec![byte; LIMITS.siblings_bytes / 4], None));
    round_trip(&[("a".into(), longest.collect())], "longest");
}

#[test]
fn a_formula_is_refused_unless_it_is_escaped_or_raw() {
    let record = |key: &'static str, text: &'static str| [(key.into(), vec![value(text, None)])];
    for text in ["=1+1", " @A1", "-2+3", "\t+A1"] {
        for records in [record(text, "a"), record("a", text)] {
            assert!(matches!(export(ExportFormat::Csv, &records), Err(ExportError::Formula)));
            round_trip(&records, text);
        }
    }
    assert!(export(ExportFormat::Csv, &record("-2.5", "'=1")).is_ok());
    let file = export(ExportFormat::EscapedCsv, &record("=1+1", "=1+1")).unwrap();
    assert!(file.starts_with(b"key,value,atoll\n\"'=1+1\",\"'=1+1\","));
}

#[test]
fn only_expired_siblings_are_dropped() {
    let row = Row::new(1, "a".into(), value("x", Some(1)), vec![value("y", Some(3))]);
    let at = |micros| row.clone().unexpired(UNIX_EPOCH + Duration::from_micros(micros));
    assert_eq!(at(0).as_ref(), Some(&row));
    assert_eq!(at(2), Some(Row::new(1, "a".into(), value("y", Some(3)), Vec::new())));
    assert_eq!(at(3), None);
}

#[test]
fn a_file_is_replaced_only_by_a_commit() {
    let folder = tempfile::tempdir().unwrap();
    let [target, link] = ["target", "link"].map(|name| folder.path().join(name));
    fs::write(&target, "old").unwrap();
    fs::set_permissions(&target, Permissions::from_mode(0o660)).unwrap();
    symlink(&target, &link).unwrap();
    let start = || {
        let mut file = AtomicFile::create(&link).unwrap();
        file.write_all(b"new").and_then(|()| file.flush()).unwrap();
        file
    };
    drop(start());
    assert_eq!(fs::read(&target).unwrap(), b"old");
    start().commit().unwrap();
    assert_eq!(fs::read(&target).unwrap(), b"new");
    assert_eq!(target.metadata().unwrap().permissions().mode() & 0o777, 0o660);
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 2);
    assert!(AtomicFile::create(folder.path()).is_err());
}
