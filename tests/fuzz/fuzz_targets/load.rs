//! Any bytes as the input of `atoll load`. The first two bytes choose the format and the options.

#![no_main]

use std::ops::ControlFlow;
use std::path::Path;
use std::time::UNIX_EPOCH;

use atoll_rows::{
    Charset, FieldEncoding, Format, Header, Input, Limits, Options, Source, ValueField,
};
use libfuzzer_sys::fuzz_target;

/// Small enough for the fuzzer to exceed each one.
const LIMITS: Limits =
    Limits { key_bytes: 40, record_bytes: 200, siblings: 3, siblings_bytes: 300, text_bytes: 700 };

const FORMATS: [Format; 11] = [
    Format::Csv,
    Format::Tsv,
    Format::Json,
    Format::Jsonl,
    Format::Map,
    Format::Postgres,
    Format::Cassandra,
    Format::Redis,
    Format::DynamoDb,
    Format::MongoDb,
    Format::Consul,
];

fuzz_target!(|data: &[u8]| {
    let [format, flags, content @ ..] = data else { return };
    let flag = |bit: u8| flags & (1 << bit) != 0;
    let options = Options {
        format: FORMATS.get(usize::from(format % 16)).copied(),
        header: [Header::Present, Header::Absent].get(usize::from(format / 16)).copied(),
        charset: flag(0).then_some(Charset::Bytes),
        value_field: flag(1).then_some(ValueField::WholeRow),
        key_encoding: flag(2).then_some(FieldEncoding::Hex),
        value_encoding: flag(3).then_some(FieldEncoding::Base64),
        columns: flag(4).then(|| vec!["key".into(), "value".into()]),
        null: flag(5).then(|| "-".into()),
        redis_db: flag(6).then_some(1),
        rejects: flag(7).then(|| "/dev/null".into()),
        ..Options::default()
    };
    let input = Input::from_bytes(Path::new("input"), content.to_vec().into());
    let source = match input.and_then(|input| Source::prepare(input, options, LIMITS, UNIX_EPOCH)) {
        Ok(source) => source,
        Err(error) => {
            // The input is constant, so this message means that a reader stopped early.
            assert!(!error.to_string().starts_with("input changed"), "{error}");
            return;
        }
    };
    let mut rows = 0;
    let read = source.read(|row| {
        assert!((1..=LIMITS.key_bytes).contains(&row.key.len()));
        assert!(row.values().all(|value| row.key.len() + value.value.len() <= LIMITS.record_bytes));
        rows += 1;
        ControlFlow::Continue(())
    });
    read.expect("a validated input can be read");
    assert_eq!(rows, source.counts().valid);
});
