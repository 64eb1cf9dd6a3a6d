//! Valid and invalid inputs of the parsers.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use super::{
    Precision, expand_home, format_span, format_timestamp, is_host_and_port, is_word,
    parse_positive_span, parse_rate, parse_size, parse_span, parse_timestamp,
    parse_timestamp_or_utc,
};

#[test]
fn spans_have_terms_in_any_order_and_many_unit_names() {
    let (second, day) = (1_000_000_000, 86_400_000_000_000);
    for (names, nanos) in [
        ("ns nsec nanos", 1),
        ("us µs usec", 1_000),
        ("ms msec millis", 1_000_000),
        ("s sec secs second seconds", second),
        ("m min mins minute minutes", 60 * second),
        ("h hr hrs hour hours", 3_600 * second),
        ("d day days", day),
        ("w wk wks week weeks", 7 * day),
        ("month months", 3_044 * (day / 100)),
        ("y yr yrs year years", 36_525 * (day / 100)),
    ] {
        for name in names.split(' ') {
            assert_eq!(
                parse_span(&format!("2{name}")),
                Ok(Duration::from_nanos(2 * nanos)),
                "{name}"
            );
        }
    }
    for (text, seconds) in [("30m1h 1h", 9_000), ("1.5d 0.5m", 129_630), ("1 000 s", 1_000)] {
        assert_eq!(parse_span(text), Ok(Duration::from_secs(seconds)), "{text}");
    }
    for text in ["1h 30", "1.s", ".5s", "+1s", "1h,2m", "0.5ns", "18446744073709551615s 1000ms"] {
        assert!(parse_span(text).is_err(), "{text}");
    }
}

#[test]
fn spans_are_printed_as_they_are_read() {
    for text in ["0s", "1day", "14days", "1h 30m", "2years 1month 3days 4h 5m 6s 7ms 8us 9ns"] {
        assert_eq!(format_span(parse_span(text).unwrap()), text);
    }
}

#[test]
fn timestamps() {
    let at = |micros| UNIX_EPOCH + Duration::from_micros(micros);
    let time = at(1_801_418_459_012_900);
    for text in [
        "2027-01-31T18:00:59.0129Z",
        "2027-01-31 18:00:60.0129+00:00",
        "2027-01-31T19:00:59.0129+01:00",
    ] {
        assert_eq!((parse_timestamp(text), parse_timestamp_or_utc(text)), (Ok(time), Ok(time)));
    }
    assert_eq!(parse_timestamp_or_utc("2027-01-31 18:00:59.0129"), Ok(time));
    for text in ["2027-01-31T18:00:59", "2027-02-29T00:00:00Z", "1969-12-31T23:59:59Z", "today"] {
        assert!(parse_timestamp(text).is_err(), "{text}");
    }
    for (time, precision, text) in [
        (time, Precision::Seconds, "2027-01-31T18:00:59Z"),
        (time, Precision::Millis, "2027-01-31T18:00:59.012Z"),
        (time, Precision::Micros, "2027-01-31T18:00:59.012900Z"),
        (UNIX_EPOCH - Duration::from_secs(1), Precision::Millis, "1970-01-01T00:00:00.000Z"),
        (at(u64::MAX), Precision::Micros, "9999-12-31T23:59:59.999999Z"),
    ] {
        assert_eq!(format_timestamp(time, precision), text);
    }
}

#[test]
fn spans() {
    let cases = [
        ("500ms", 500),
        ("30s", 30_000),
        ("30S", 30_000),
        ("30M", 30 * 60_000),
        ("30 min", 30 * 60_000),
        ("1.5h", 90 * 60_000),
        ("1h 30m", 90 * 60_000),
        ("7D", 7 * 86_400_000),
        ("2 Weeks", 14 * 86_400_000),
        ("0", 0),
        ("0s", 0),
    ];
    for (text, millis) in cases {
        assert_eq!(parse_span(text), Ok(Duration::from_millis(millis)), "{text}");
    }
    for text in ["", "30", "-5s", "5 parsecs", "s", "1e3s", "200y", "99999999999999999999d", "1.5"]
    {
        let error = parse_span(text).unwrap_err().to_string();
        assert!(error.contains("time span"), "{text}: {error}");
    }
    assert!(parse_positive_span("0s").is_err());
}

#[test]
fn sizes() {
    let cases = [
        ("0", 0),
        ("4096", 4_096),
        ("10_240", 10_240),
        ("4KiB", 4_096),
        ("4k", 4_096),
        ("32 MiB", 32 << 20),
        ("32mb", 32 << 20),
        ("1.5G", 3 << 29),
        ("0.5k", 512),
        ("2T", 2 << 40),
        ("7 bytes", 7),
    ];
    for (text, bytes) in cases {
        assert_eq!(parse_size(text), Ok(bytes), "{text}");
    }
    for text in ["", "k", "-1", "1.2.3k", "0.3", "4 KiBs", "99999999T", "1e6", "٣"] {
        assert!(parse_size(text).is_err(), "{text}");
    }
}

#[test]
fn words() {
    for text in ["LOCAL_QUORUM", "local-quorum", "Local Quorum", "localQuorum", " local_quorum "] {
        assert!(is_word(text, "LOCAL_QUORUM"), "{text}");
    }
    assert!(!is_word("LOCAL_QUORUMS", "LOCAL_QUORUM") && !is_word("", "ONE"));
}

#[test]
fn addresses() {
    for good in ["db-1.example:7400", "10.0.0.1:1", "[::1]:7400", "[fe80::1]:65535"] {
        assert!(is_host_and_port(good), "{good}");
    }
    for bad in
        ["db-1", ":7400", "::1:7400", "db:0", "db:65536", "db:+1", "[db]:7400", "a b:7400", ""]
    {
        assert!(!is_host_and_port(bad), "{bad}");
    }
}

#[test]
fn home() {
    let cases = [
        ("~/certs/ca.crt", "/home/ada/certs/ca.crt"),
        ("~", "/home/ada"),
        ("~bo/ca.crt", "~bo/ca.crt"),
        ("certs/~/ca.crt", "certs/~/ca.crt"),
        ("/etc/atoll", "/etc/atoll"),
    ];
    for (path, expected) in cases {
        let home = || Some(PathBuf::from("/home/ada"));
        assert_eq!(expand_home(Path::new(path), home), Path::new(expected), "{path}");
    }
    assert_eq!(expand_home(Path::new("~/x"), || None), Path::new("~/x"));
}

#[test]
fn a_rate_says_whether_it_is_bits_or_bytes() {
    for (text, bytes) in
        [("50Mbit/s", 6_250_000), ("0.5 mbit", 62_500), ("1Gbps", 125_000_000), ("1.5KiB/s", 1_536)]
    {
        assert_eq!(parse_rate(text).unwrap().get(), bytes, "{text}");
    }
    for text in [
        "",
        "50",
        "50M",
        "50MB/s",
        "50mbps",
        "0Mbit/s",
        "-1Mbit/s",
        "1.2.3Mbit",
        "Mbit",
        "99999999999999GiB/s",
    ] {
        assert!(parse_rate(text).unwrap_err().to_string().contains("50Mbit/s"), "{text}");
    }
}
