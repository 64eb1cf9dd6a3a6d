//! Any bytes as a Redis or Valkey snapshot or log, loaded into a Redis database.

#![no_main]

use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use atoll_protocol::types::{Kind, is_valid};
use atoll_rows::{Format, Input, Limits, Options, Source, Target};
use libfuzzer_sys::fuzz_target;

/// The largest collection of the fixtures just fits.
const LIMITS: Limits = Limits {
    key_bytes: 40,
    record_bytes: 4_700,
    siblings: 1,
    siblings_bytes: 4_700,
    text_bytes: 5_000,
};

/// A time at which some hash fields of the fixtures have expired.
const NOW: Duration = Duration::from_secs(4_102_444_801);

fuzz_target!(|data: &[u8]| {
    let mut content = data.to_vec();
    // A checksum of zero is not verified.
    if let Some([0xFF, checksum @ ..]) = content.last_chunk_mut::<9>() {
        checksum.fill(0);
    }
    let options = Options {
        format: Some(Format::Redis),
        rejects: Some("/dev/null".into()),
        ..Options::default()
    };
    let target = Target::RedisDatabase(Kind::Serial);
    let input = Input::from_bytes(Path::new("input"), content.into());
    let source = match input
        .and_then(|input| Source::prepare_for(input, options, LIMITS, target, UNIX_EPOCH + NOW))
    {
        Ok(source) => source,
        Err(error) => {
            // The input is constant, so this message means that two passes disagree.
            assert!(!error.to_string().starts_with("input changed"), "{error}");
            return;
        }
    };
    let read = source.read(|row| {
        assert!(row.size() <= LIMITS.record_bytes);
        assert!(is_valid(row.first().value_type, &row.value), "a node accepts the value");
        ControlFlow::Continue(())
    });
    read.expect("a validated input can be read");
});
