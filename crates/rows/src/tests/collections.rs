//! Collections in snapshots and exports. Redis 6.2.6, Redis 8.8.0 and Valkey 9.1.0 wrote the fixtures, from the same commands.

use std::time::Duration;

use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::types::{Kind, elements_of, is_valid};

use super::*;

const REDIS_6: &[u8] = include_bytes!("../../fixtures/redis-6.2/dump.rdb");
const REDIS_8: &[u8] =
    include_bytes!("../../fixtures/redis-8.8/appendonlydir/appendonly.aof.1.base.rdb");
const VALKEY: &[u8] =
    include_bytes!("../../fixtures/valkey-9.1/appendonlydir/appendonly.aof.1.base.rdb");

/// When the key `hash` and the fields `a` of the keys `ttl*` expire. The field `c` expires 5 s later.
const EXPIRY_SECONDS: u64 = 4_102_444_800;

/// The keys of every fixture. `<N>` stands for N times `x`.
const COMMON: [&str; 11] = [
    "hash hash:table=a,<70>",
    "hash hash=,b,a,1@4102444800",
    "list list=0,12,127,-1,-4096,4095,-30000,-8000000,-2000000000,-5000000000,b,b,<70>,<280>,<4200>,end",
    "set set:16=-2,1",
    "set set:32=-70000,1",
    "set set:64=-5000000000,1",
    "set set:table=a,<70>",
    "set set=a,b",
    "string text=Ada",
    "zset zset:table=a,-0.25,<70>,inf",
    "zset zset=a,1.5,b,-inf,c,3",
];

const SERIAL: Load = Load {
    target: Target::RedisDatabase(Kind::Serial),
    limits: LIMITS,
    losses: Losses::Accepted,
    seconds: 0,
};

#[derive(Clone, Copy)]
struct Load {
    target: Target,
    limits: Limits,
    losses: Losses,
    /// The Unix time of the load.
    seconds: u64,
}

struct Loaded {
    rows: Vec<String>,
    /// The `text` of the rejected rows.
    rejected: Vec<String>,
    remarks: String,
}

impl Load {
    fn bytes(self, content: &[u8]) -> Result<Loaded, Error> {
        self.input(Input::from_bytes(Path::new("input"), content.to_vec().into())?)
    }

    fn input(self, input: Input) -> Result<Loaded, Error> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let base = Options { rejects: Some(file.path().into()), ..Options::default() };
        let options = LoadOptions { losses: self.losses, ..base.into() };
        let now = UNIX_EPOCH + Duration::from_secs(self.seconds);
        let source = Source::prepare_with(input, options, self.limits, self.target, now)?;
        let mut rows: Vec<_> =
            rows(&source).into_iter().filter_map(|row| row.unexpired(now)).map(show).collect();
        let entries = serde_json::Deserializer::from_reader(std::io::BufReader::new(file))
            .into_iter::<serde_json::Value>();
        let mut rejected: Vec<_> =
            entries.map(|entry| entry.unwrap()["text"].as_str().unwrap().to_owned()).collect();
        rows.sort();
        rejected.sort();
        Ok(Loaded { rows, rejected, remarks: source.remarks().concat() })
    }
}

fn show(row: Row) -> String {
    let ExpiringValue { value, value_type, expires_at } = row.first();
    assert!(is_valid(value_type, &value));
    let elements =
        if value_type.is_collection() { elements_of(value).unwrap() } else { vec![value] };
    let texts = elements.iter().map(|element| match element.len() {
        length @ 70.. if element.iter().all(|byte| *byte == b'x') => format!("<{length}>"),
        _ => element.escape_ascii().to_string(),
    });
    let expiry =
        expires_at.map(|at| format!("@{}", at.duration_since(UNIX_EPOCH).unwrap().as_secs()));
    format!(
        "{} {}={}{}",
        value_type.name(),
        row.key.escape_ascii(),
        texts.collect::<Vec<_>>().join(","),
        expiry.unwrap_or_default()
    )
}

#[test]
fn every_encoding_loads_and_unsupported_types_reject_only_their_keys() {
    for (snapshot, rejected) in
        [(REDIS_6, "stream"), (REDIS_8, "array array:cursor stream"), (VALKEY, "stream")]
    {
        let mut loaded = SERIAL.bytes(snapshot).unwrap();
        loaded.rows.retain(|row| !row.contains("ttl"));
        assert_eq!(loaded.rows, COMMON);
        assert_eq!(loaded.rejected.join(" "), rejected);
    }
}

#[test]
fn legacy_and_rare_encodings_load() {
    let entries: [(&[u8], &str); 6] = [
        (b"\x01\x01k\x02\x01b\xC0\x07", "list k=b,7"),
        (b"\x03\x01k\x02\x01a\x032.5\x01b\xFF", "zset k=a,2.5,b,-inf"),
        (b"\x09\x01k\x09\x01\x01f\x01\x02v..\xFF", "hash k=f,v"),
        (b"\x0A\x01k\x0E\x0E\0\0\0\x0A\0\0\0\x01\0\0\x01a\xFF", "list k=a"),
        (b"\x12\x01k\x01\x01\x05plain", "list k=plain"),
        (b"\xF3\x01meta\x02\x09\0\0\x01k\x01v", "string k=v"),
    ];
    for (entry, expected) in entries {
        assert_eq!(
            SERIAL.bytes(&[b"REDIS0004", entry, b"\xFF"].concat()).unwrap().rows,
            [expected]
        );
    }
    fails(b"VALKEY080\xF3", &[], "slot migration");
    fails(b"VALKEY081\x1A", &[], "Valkey value of the unknown type 26");
}

#[test]
fn the_target_decides_which_types_load() {
    for (target, expected) in [
        (Target::RedisDatabase(Kind::Siblings), "hash set string"),
        (Target::RedisDatabase(Kind::Merged), "hash set string zset"),
        (Target::RedisDatabase(Kind::Lww), "string"),
        (Target::Keyspace(Kind::Serial), "string"),
    ] {
        let loaded = Load { target, ..SERIAL }.bytes(VALKEY).unwrap();
        let mut types: Vec<_> =
            loaded.rows.iter().filter_map(|row| row.split(' ').next()).collect();
        types.dedup();
        assert_eq!(types.join(" "), expected);
        assert_eq!(loaded.rows.len() + loaded.rejected.len(), 14);
    }
}

#[test]
fn an_oversized_collection_rejects_only_its_key() {
    for limits in [Limits { record_bytes: 200, ..LIMITS }, Limits { text_bytes: 200, ..LIMITS }] {
        assert_eq!(Load { limits, ..SERIAL }.bytes(VALKEY).unwrap().rejected, ["list", "stream"]);
    }
}

#[test]
fn field_ttls_are_reported_and_expired_fields_are_omitted() {
    for snapshot in [REDIS_8, VALKEY] {
        for (seconds, expected, warning) in [
            (
                EXPIRY_SECONDS - 1,
                ["hash ttl:table=a,1,b,<70>,c,3", "hash ttl=a,1,b,2"],
                "of 2 hash",
            ),
            (EXPIRY_SECONDS, ["hash ttl:table=b,<70>,c,3", "hash ttl=b,2"], "keys: `ttl:table`"),
            (EXPIRY_SECONDS + 5, ["hash ttl:table=b,<70>", "hash ttl=b,2"], ""),
        ] {
            let mut loaded = Load { seconds, ..SERIAL }.bytes(snapshot).unwrap();
            loaded.rows.retain(|row| row.contains("ttl"));
            assert_eq!(loaded.rows, expected);
            assert!(loaded.remarks.contains(warning), "{}", loaded.remarks);
            assert_eq!(loaded.remarks.contains("field TTLs"), !warning.is_empty());
        }
        let default = Load { losses: Losses::Refused, ..SERIAL };
        assert_eq!(default.bytes(snapshot).unwrap().rows, COMMON);
        // Without a running TTL, nothing is dropped.
        let later = Load { seconds: EXPIRY_SECONDS + 5, ..default }.bytes(snapshot).unwrap();
        assert!(later.rows.iter().any(|row| row == "hash ttl=b,2"));
    }
    let expired = b"VALKEY080\x16\x01k\x01\x01f\x01v\x01\0\0\0\0\0\0\0\xFF\0\0\0\0\0\0\0\0";
    let loaded = Load { seconds: 1, ..SERIAL }.bytes(expired).unwrap();
    assert!(loaded.rows.is_empty() && loaded.rejected.is_empty());
}

#[test]
fn a_directory_never_loads_a_collection_that_its_log_changed() {
    for server in ["redis-8.8", "valkey-9.1"] {
        let path = format!("{}/fixtures/{server}/appendonlydir", env!("CARGO_MANIFEST_DIR"));
        let rows = SERIAL.input(Input::begin(Path::new(&path)).unwrap()).unwrap().rows;
        let strings: Vec<_> = rows.iter().filter_map(|row| row.strip_prefix("string ")).collect();
        assert_eq!(
            strings.join(" "),
            "m1=1@4102444800 m2=2@4102444801 m3=3 n=1.5@4102444800 text=Grace"
        );
        let others = rows.iter().filter(|row| !row.starts_with("string"));
        let keys: Vec<_> = others.filter_map(|row| row.split([' ', '=']).nth(1)).collect();
        assert_eq!(keys.join(" "), "hash:table ttl:table list set:32 set:64 set:table zset:table");
    }
}

#[test]
#[ignore = "slow"]
fn damage_without_a_checksum_never_yields_an_invalid_value() {
    for snapshot in [REDIS_6, REDIS_8, VALKEY] {
        let end = snapshot.len() - 8;
        for at in 9..end {
            let mut damaged = [&snapshot[..end], &[0; 8]].concat();
            damaged[at] ^= 1 << (at % 8);
            // `show` validates each value that loads.
            drop(SERIAL.bytes(&damaged));
        }
    }
}

#[test]
#[ignore = "slow"]
fn an_oversized_merge_loads_where_a_node_accepts_it() {
    let ceiling = RECORD_BYTES_MAX_CEILING;
    let value = format!(r#"[\"a\",\"{}\"]"#, "x".repeat(ceiling));
    for (name, kind, record_bytes, valid) in [
        ("hash", Kind::Siblings, ceiling, 1),
        ("set", Kind::Siblings, ceiling, 1),
        ("hash", Kind::Merged, ceiling, 1),
        ("string", Kind::Siblings, ceiling, 0),
        ("hash", Kind::Siblings, ceiling - 1, 0),
        ("hash", Kind::Serial, ceiling, 0),
    ] {
        let limits =
            Limits { record_bytes, siblings_bytes: 2 * ceiling, text_bytes: 2 * ceiling, ..LIMITS };
        let row = format!(r#"{{"key":"k","value":"{value}","atoll":{{"type":"{name}"}}}}"#);
        let loaded =
            Load { target: Target::Keyspace(kind), limits, ..SERIAL }.bytes(row.as_bytes());
        assert_eq!(loaded.unwrap().rows.len(), valid, "{name} in {kind:?}");
    }
}

#[test]
fn a_merged_keyspace_takes_collections_up_to_the_size_of_all_siblings() {
    for (name, bytes, valid) in [("hash", 100, 1), ("hash", 640, 0), ("string", 100, 0)] {
        let value = format!(r#"[\"a\",\"{}\"]"#, "x".repeat(bytes));
        let row = format!(r#"{{"key":"k","value":"{value}","atoll":{{"type":"{name}"}}}}"#);
        let limits =
            Limits { record_bytes: 10, siblings_bytes: 1_000, text_bytes: 1_000, ..LIMITS };
        let load = Load { target: Target::Keyspace(Kind::Merged), limits, ..SERIAL };
        assert_eq!(load.bytes(row.as_bytes()).unwrap().rows.len(), valid, "{name} of {bytes}");
    }
}
