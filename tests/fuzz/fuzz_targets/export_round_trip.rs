//! Arbitrary keys, values, siblings and expiry times, exported in each format and loaded back.

#![no_main]

use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use atoll_protocol::types::Kind;
use atoll_rows::{
    ExpiringValue, ExportFormat, Exporter, Input, Limits, LoadOptions, Losses, Options, Source,
    Target,
};
use libfuzzer_sys::fuzz_target;

/// Larger than any input.
const LARGE: usize = 1 << 30;

const LIMITS: Limits = Limits {
    key_bytes: LARGE,
    record_bytes: LARGE,
    siblings: LARGE,
    siblings_bytes: LARGE,
    text_bytes: LARGE,
};

const TARGET: Target = Target::Keyspace(Kind::Siblings);

fuzz_target!(|data: &[u8]| {
    let records: Vec<_> = data.split(|byte| *byte == 0xFF).filter_map(record).collect();
    for format in [ExportFormat::Jsonl, ExportFormat::RawCsv, ExportFormat::EscapedCsv] {
        let mut exporter = Exporter::new(format);
        let mut file = exporter.header().to_vec();
        for (key, values) in &records {
            exporter.write(&mut file, key, values.clone()).unwrap();
        }
        let input = Input::from_bytes(Path::new("export"), file.into()).unwrap();
        // Records may repeat a key.
        let mut options = LoadOptions::from(Options::default());
        options.losses = Losses::Accepted;
        let source = Source::prepare_with(input, options, LIMITS, TARGET, UNIX_EPOCH).unwrap();
        let mut loaded = Vec::new();
        let read = source.read(|row| {
            loaded.push((row.key.to_vec(), row.values().collect()));
            ControlFlow::Continue(())
        });
        read.unwrap();
        assert_eq!(loaded, records, "{format:?}");
    }
});

/// A key and its values, separated by 0xFE. A value that starts with 0xFD has an expiry time.
fn record(data: &[u8]) -> Option<(Vec<u8>, Vec<ExpiringValue>)> {
    let value = |part: &[u8]| {
        let (micros, value) = match part.split_at_checked(8) {
            Some(([0xFD, time @ ..], value)) => {
                (Some(time.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))), value)
            }
            _ => (None, part),
        };
        let expires_at = micros.map(|micros| UNIX_EPOCH + Duration::from_micros(micros));
        ExpiringValue { value_type: Default::default(), value: value.to_vec().into(), expires_at }
    };
    let mut parts = data.split(|byte| *byte == 0xFE);
    let key = parts.next().filter(|key| !key.is_empty())?;
    let mut values: Vec<_> = parts.map(value).collect();
    values.sort();
    (!values.is_empty()).then(|| (key.to_vec(), values))
}
