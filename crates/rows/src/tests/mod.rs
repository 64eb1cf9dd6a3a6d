//! What a file says is what is loaded: files as people, spreadsheets and other stores write them.

use std::io::Write;
use std::ops::ControlFlow;
use std::path::Path;
use std::time::UNIX_EPOCH;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;

mod accounting;
mod collections;
mod detection;
mod encodings;
mod export;
mod fields;
mod losses;
mod redis;
mod stores;

const LIMITS: Limits = Limits {
    key_bytes: 1_024,
    record_bytes: 10_240,
    siblings: 64,
    siblings_bytes: 32 * 1_024,
    text_bytes: 256 * 1_024,
};

/// The options for the command line `words`.
fn options(words: &[&str]) -> LoadOptions {
    use Format::{
        Cassandra, Consul, Csv, DynamoDb, Json, Jsonl, Map, MongoDb, Postgres, Redis, Tsv,
    };
    fn named<T: Copy + std::fmt::Debug>(all: &[T], name: &str) -> Option<T> {
        Some(
            *all.iter()
                .find(|candidate| format!("{candidate:?}").eq_ignore_ascii_case(name))
                .unwrap(),
        )
    }
    let formats =
        [Cassandra, Consul, Csv, DynamoDb, Json, Jsonl, Map, MongoDb, Postgres, Redis, Tsv];
    let encodings = [FieldEncoding::Text, FieldEncoding::Hex, FieldEncoding::Base64];
    let (mut options, mut words) = (LoadOptions::from(Options::default()), words.iter().copied());
    while let Some(option) = words.next() {
        let mut value = || words.next().unwrap();
        match option {
            "--format" => options.base.format = named(&formats, value()),
            "--encoding" => options.base.charset = Some(value().parse().unwrap()),
            "--rows-at" => options.rows_at = Some(value().into()),
            "--key-separator" => options.key_separator = value().as_bytes()[0],
            "--key-field" if options.key_field.is_some() => {
                options.more_key_fields.push(value().into())
            }
            "--key-field" => options.base.key_field = Some(value().into()),
            "--value-field" => options.base.value_field = Some(ValueField::Named(value().into())),
            "--whole-row" => options.base.value_field = Some(ValueField::WholeRow),
            "--key-encoding" => options.base.key_encoding = named(&encodings, value()),
            "--value-encoding" => options.base.value_encoding = named(&encodings, value()),
            "--columns" => {
                options.base.columns = Some(value().split(',').map(str::to_owned).collect())
            }
            "--header" => {
                options.base.header =
                    Some(if value() == "yes" { Header::Present } else { Header::Absent })
            }
            "--null" => options.base.null = Some(value().into()),
            "--redis-db" => options.base.redis_db = value().parse().ok(),
            "--strict" => options.base.extra = Extra::Refused,
            "--lossy" => options.losses = Losses::Accepted,
            "--rejects" => options.base.rejects = Some(value().into()),
            _ => panic!("unknown option {option}"),
        }
    }
    options
}

fn prepare(input: Result<Input, Error>, words: &[&str]) -> Result<Source, String> {
    let target = Target::Keyspace(atoll_protocol::types::Kind::Siblings);
    let source = input
        .and_then(|input| Source::prepare_with(input, options(words), LIMITS, target, UNIX_EPOCH));
    source.map_err(|error| error.to_string())
}

fn source(content: impl AsRef<[u8]>, words: &[&str]) -> Result<Source, String> {
    prepare(Input::from_bytes(Path::new("input"), content.as_ref().to_vec().into()), words)
}

fn rows(source: &Source) -> Vec<Row> {
    let mut rows = Vec::new();
    let read = source.read(|row| {
        rows.push(row);
        ControlFlow::Continue(())
    });
    read.unwrap();
    assert_eq!(rows.len() as u64, source.counts().valid);
    rows
}

/// The rows as `key=value`, followed by `@seconds` if they expire.
fn listed(source: &Source) -> Vec<String> {
    let show = |row: Row| {
        let expiry = row.more.and_then(|more| more.expires_at);
        let expiry =
            expiry.map(|at| format!("@{}", at.duration_since(UNIX_EPOCH).unwrap().as_secs()));
        String::from_utf8_lossy(&[row.key, row.value].join(&b'=')).into_owned()
            + &expiry.unwrap_or_default()
    };
    rows(source).into_iter().map(show).collect()
}

/// Loads with a rejects file, and returns its entries too.
fn with_rejects(
    content: impl AsRef<[u8]>,
    words: &[&str],
) -> Result<(Source, Vec<serde_json::Value>), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let source = source(content, &[words, &["--rejects", file.path().to_str().unwrap()]].concat())?;
    let entries: Vec<_> =
        serde_json::Deserializer::from_reader(file).into_iter().map(Result::unwrap).collect();
    assert_eq!(entries.len() as u64, source.counts().rejected);
    Ok((source, entries))
}

/// Checks that the whole input is refused, even with a rejects file.
#[track_caller]
fn fails(content: impl AsRef<[u8]>, words: &[&str], expected: &str) {
    let error = with_rejects(content, words).map(|(_, rejects)| rejects).unwrap_err();
    assert!(error.contains(expected), "{error}");
}

/// Checks that one row is rejected.
#[track_caller]
fn rejects(content: impl AsRef<[u8]>, words: &[&str], expected: &str) {
    let error = source(content, words).map(|source| listed(&source)).unwrap_err();
    assert!(error.contains("has 1 malformed") && error.contains(expected), "{error}");
}

/// Checks rows, written as `key=value` with `;` between them, and words of the remarks.
#[track_caller]
fn check(content: impl AsRef<[u8]>, words: &[&str], expected: &str, said: &str) {
    let shown = String::from_utf8_lossy(content.as_ref()).into_owned();
    let source = source(content, words).unwrap_or_else(|error| panic!("{shown:?}: {error}"));
    let remarks = source.remarks().join("\n");
    assert_eq!(listed(&source).join(";"), expected, "{shown:?}");
    assert!(remarks.contains(said), "{shown:?}: {remarks:?}");
    assert!(!said.is_empty() || remarks.is_empty(), "{shown:?}: {remarks:?}");
}

#[test]
fn separated_values_of_every_dialect() {
    let rows: &[(&str, &[&str], &str, &str)] = &[
        ("key,value\na,1\nb,\n", &[], "a=1;b=", ""),
        (
            "key,value\r\n\"a,b\",\"say \"\"hi\"\"\r\nthere\"\r\n\r\nc,1",
            &[],
            "a,b=say \"hi\"\r\nthere;c=1",
            "",
        ),
        ("key,value\ra,1\rb,2\r", &[], "a=1;b=2", ""),
        ("\u{feff}Value;KEY\n1;a\n", &[], "a=1", ""),
        ("key, value\na,1\n   \n,\n,,,\n", &[], "a=1", ""),
        ("key, value, x\na, 1, y\nb,2,\n", &["--lossy"], "a=1;b=2", "not loaded: x"),
        ("\"key\"|\"value\"\na|1,5\n", &[], "a=1,5", ""),
        ("sep=;\nkey;value\na;1\n", &[], "a=1", ""),
        ("Customers 2026,,\n,,\nkey,value,\na,1,\n", &[], "a=1", ""),
        ("key,value,note,more\na,1,x,\n", &["--lossy"], "a=1", "not loaded: more, note"),
        ("id,name\na,1\n", &["--key-field", "ID", "--value-field", "name"], "a=1", ""),
        ("a,1\nb,2\n", &["--columns", "key,value"], "a=1;b=2", ""),
        ("key,value\na,12\" pipe\n", &[], "a=12\" pipe", ""),
        // TSV: quoted as spreadsheets do, or not at all.
        ("key\tvalue\r\na\t\"{\"\"n\"\":\"\"x\"\"}\"\r\n", &[], "a={\"n\":\"x\"}", ""),
        (
            "key\tvalue\na\t{\"n\":\"x\"}\nb\t\"open\n",
            &[],
            "a={\"n\":\"x\"};b=\"open",
            "quotes are taken as they are",
        ),
        ("key\tvalue\na\tC:\\temp\n", &[], "a=C:\\temp", "warning: values with a backslash"),
        // COPY of PostgreSQL and Cassandra.
        ("a\tx\\ty\\\\z\\n\\101\nb\t\n\\.\n", &["--format", "postgres"], "a=x\ty\\z\nA;b=", ""),
        ("key\tvalue\na\t1\n", &["--format", "postgres"], "a=1", ""),
        (
            "a,say \\\"hi\\\"\nb,\"x,\\\"y\\\"\nz\"\nc,a\\\\b\n",
            &["--format", "cassandra"],
            "a=say \"hi\";b=x,\"y\"\nz;c=a\\b",
            "one layer",
        ),
    ];
    for (content, words, expected, said) in rows {
        check(content, words, expected, said);
    }
}

/// Content, options, rows, and words of the remarks.
type Case = (&'static str, &'static [&'static str], &'static str, &'static str);

const JSON: &[Case] = &[
    (
        "{\"key\":\"a\",\"value\":\"x\"}\n\n{\"value\": {\"b\": 1.50, \"a\": [2, \"c d\"]}, \"key\": \"c\"}",
        &[],
        "a=x;c={\"b\":1.50,\"a\":[2,\"c d\"]}",
        "",
    ),
    (
        "{\"key\":\"a\",\"value\":12345678901234567890123.10}\n{\"key\":7,\"value\":null}",
        &[],
        "a=12345678901234567890123.10;7=null",
        "",
    ),
    (
        "{\"key\":\"a\",\"value\":true}\n{\"key\":\"b\",\"value\":\"\\u00fc \\\"\"}",
        &[],
        "a=true;b=ü \"",
        "",
    ),
    (
        "[\n  {\n    \"Key\": \"a\",\n    \"Value\": \"]\"\n  },\n  {\"key\": \"b\", \"value\": 2}\n]\n",
        &[],
        "a=];b=2",
        "",
    ),
    (
        "{\n  \"key\": \"a\",\n  \"value\": 1\n}\n{\n  \"key\": \"b\",\n  \"value\": 2\n}\n",
        &[],
        "a=1;b=2",
        "",
    ),
    (
        "[{\"key\":\"a\",\"value\":1},{\"key\":\"b\",\"value\":2}]",
        &["--format", "jsonl"],
        "a=1;b=2",
        "",
    ),
    ("{\"key\":\"a\",\"value\":1}\r{\"key\":\"b\",\"value\":2}\r", &[], "a=1;b=2", ""),
    ("[\"key\",\"value\"]\n[\"a\",1]\n", &[], "a=1", ""),
    ("{\"key\":\"a\",\"value\":1,\"ttl\":5}", &["--lossy"], "a=1", "not loaded: ttl"),
    (
        "{\"a\": \"x\", \"b c\": {\"n\": [1, 2]}}",
        &[],
        "a=x;b c={\"n\":[1,2]}",
        "warning: the text is one object",
    ),
];

const OTHER_STORES: &[Case] = &[
    ("[{\n\"a\":\"1\",\n\"b\":{\"f\":\"v\"}}]", &["--format", "map"], "a=1;b={\"f\":\"v\"}", ""),
    (
        "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$4\r\n1\r\n2\r\n",
        &[],
        "a=1\r\n2",
        "",
    ),
    (
        "SET a \"x \\\"y\\\" \\x41\"\nset b 'z w'\nMSET c 1 d 2\nEXPIRE a 5\n",
        &[],
        "b=z w;c=1;d=2;a=x \"y\" A@5",
        "",
    ),
    (
        "[{\"key\":\"a/b\",\"flags\":0,\"value\":\"w7w=\"},{\"key\":\"a/\",\"flags\":0,\"value\":null}]",
        &[],
        "a/b=ü;a/=",
        "Consul",
    ),
    (
        "{\"Item\":{\"key\":{\"S\":\"a\"},\"value\":{\"N\":\"1.50\"}}}\n{\"Item\":{\"key\":{\"S\":\"b\"},\"value\":{\"M\":{\"x\":{\"L\":[{\"BOOL\":true},{\"N\":\"2\"}]}}}}}",
        &[],
        "a=1.50;b={\"x\":[true,2]}",
        "DynamoDB",
    ),
    (
        "{\n    \"Items\": [\n        {\"value\": {\"S\": \"1\"}, \"key\": {\"S\": \"a\"}}\n    ],\n    \"Count\": 1\n}",
        &[],
        "a=1",
        "DynamoDB",
    ),
    (
        "{\"_id\":{\"$oid\":\"65a\"},\"value\":{\"$numberLong\":\"5\"}}\n{\"_id\":\"b\",\"key\":\"k\",\"value\":1}",
        &[],
        "65a=5;k=1",
        "MongoDB",
    ),
];

#[test]
fn json_of_every_arrangement_and_exports_of_other_stores() {
    for (content, words, expected, said) in JSON.iter().chain(OTHER_STORES) {
        check(content, words, expected, said);
    }
}

#[test]
fn compressed_input() {
    let text = "key,value\nu,Müller\n";
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(text.as_bytes()).unwrap();
    let gzip = gzip.finish().unwrap();
    let frame = |text: &str| zstd::encode_all(text.as_bytes(), 1).unwrap();
    let skippable = |magic: u8| vec![magic, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7];
    for content in [
        gzip,
        frame(text),
        [skippable(0x50), frame("key,value\nu,"), skippable(0x50), frame("Müller\n")].concat(),
        [skippable(0x5f), frame(text), skippable(0x5e)].concat(),
    ] {
        check(content, &[], "u=Müller", "");
    }
}

#[test]
fn what_cannot_be_stored_is_refused_with_line_cause_and_fix() {
    let long = format!("key,value\na,{}\n", "v".repeat(10_240));
    let rows: &[(&[u8], &[&str], &[&str])] = &[
        (b"id,name\na,1\n", &[], &["line 1 is `id,name`", "--key-field id ", "--columns"]),
        (b"$id,it's\na,1\n", &[], &["--key-field '$id' ", r#"--value-field "it's" "#]),
        (
            b"key,value\na\nb,1,2\n,x\n",
            &[],
            &[
                "3 malformed",
                "line 2",
                "line 3",
                "quote a value",
                "line 4",
                "the key is empty",
                "--rejects",
            ],
        ),
        (b"key,value\nb,1\na,\"open\nc,2\n", &[], &["line 3", "never closed"]),
        (b"key,value\na,\"{\"n\":1}\"\n", &[], &["line 2", "behind a closing quote"]),
        (b"key,value\na, \"x\"\n", &[], &["line 2", "space"]),
        (b"key\tvalue\na\t\\N\n", &[], &["line 2", "--format postgres"]),
        (b"a\t\\N\n", &["--format", "postgres"], &["line 1", "NULL"]),
        (long.as_bytes(), &[], &["line 2", "10240"]),
        (b"key,value,note\na,1,x\n", &["--strict"], &["note", "--strict"]),
        (
            b"{\"key\":\"a\"}\nnonsense\n{\"key\":\"b\",\"value\":1}\n",
            &[],
            &["2 malformed", "line 1", "--value-field", "line 2"],
        ),
        (b"{\"a\":1,\"b\":2,}", &[], &["line 1", "trailing comma"]),
        (b"{\"key\":\"a\",\"key\":\"b\",\"value\":1}", &[], &["`key` is there twice"]),
        (b"{\"key\":\"a\",\"value\":\"\\ud800\"}", &[], &["line 1"]),
        (b"{\"key\":[1],\"value\":1}", &[], &["string or a number"]),
        (b"[{\"key\":\"a\",\"value\":1},\n{\"key\":\"b\"", &[], &["line 2", "cut off"]),
        (b"[{\"key\":\"a\",\"value\":1}\n", &[], &["cut off"]),
        (b"[1, 2]", &[], &["an array; expected an object"]),
        ("key,value\na,Привет, как дела".as_bytes(), &[], &["quote a value"]),
        (b"SET a 1\nHSET b f v\n", &[], &["line 2", "HSET"]),
        (b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$9\r\n1", &[], &["line 1", "cut off"]),
        (b"\x1f\x8b\x08\0\0\0\0\0\0\0\x4b", &[], &["cannot be read", "cut off"]),
        (b"\x50\x2a\x4d\x18\x04\0\0\0\x01", &[], &["cannot be read", "cut off"]),
        (b"\x28\xb5\x2f\xfd\0\xa8\x09\0\0a", &[], &["window", "zstd -dc --long=31"]),
        (b"REDIS0015\x1e", &[], &["unknown type 30", "atoll redis import"]),
        (b"PK\x03\x04....", &[], &["workbook", "CSV"]),
    ];
    for (content, words, expected) in rows {
        let shown = String::from_utf8_lossy(content);
        let error = source(content, words).expect_err(&shown);
        for word in *expected {
            assert!(error.contains(word), "{shown:?}: {word:?} is missing in {error}");
        }
    }
}

#[test]
fn rejects_go_to_a_file_and_the_others_are_loaded() {
    let folder = tempfile::tempdir().unwrap();
    let rejects = folder.path().join("rejects.jsonl");
    let words = ["--rejects", rejects.to_str().unwrap()];
    let content = b"key,value\na,1\nb,2,3\nc,4\n";
    check(content, &words, "a=1;c=4", "warning: 1 row(s) cannot be stored");
    let reject: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&rejects).unwrap()).unwrap();
    assert_eq!((&reject["line"], &reject["text"]), (&3.into(), &"b,2,3".into()), "{reject}");
}
