//! Data is dropped only if an option accepts that.

use atoll_protocol::types::Kind;

use super::*;

#[test]
fn a_field_is_dropped_only_by_choice() {
    for (text, name) in [
        ("key,value,city\na,1,Paris\n", "city"),
        (",key,value\n0,a,1\n", "a field without a name"),
        (r#"{"key":"a","value":1,"city":"Paris"}"#, "city"),
        (r#"[["key","value","city"],["a",1,"Paris"]]"#, "city"),
    ] {
        fails(text, &[], &format!("more than key and value: {name}"));
        fails(text, &["--key-field", "key"], "--lossy");
        fails(text, &["--value-field", "value", "--strict"], "--strict");
        check(text, &["--value-field", "value"], "a=1", name);
        check(text, &["--lossy"], "a=1", name);
    }
}

#[test]
fn different_rows_with_one_key_are_refused() {
    let text = "key,value\nb,1\na,1\nb,1\na,2\nb,2\n";
    let found = "2 row(s) that replace a different row with the same key, such as `a` at line 5";
    fails(text, &[], found);
    fails(text, &[], "--key-field");
    check(text, &["--lossy"], "b=1;a=1;b=1;a=2;b=2", found);
    fails(r#"{"a":1,"a":2}"#, &[], "`a` at line 1: to keep only the last row");
    // The first is read with the fallback layout, and the second in spite of it.
    fails("key\tvalue\na\t\"open\na\t2\n", &[], "`a` at line 3");
    fails("key\tvalue\n\t0\na\t1\na\t2\n", &[], "`a` at line 4");
    check("SET a 1\nSET a 2\n", &[], "a=1;a=2", "");
}

#[test]
fn a_row_differs_by_its_expiry_unless_it_has_expired() {
    let rows = |at: &str| {
        format!(
            r#"[{{"key":"a","value":1}},{{"key":"a","value":1,"atoll":{{"expires_at":"{at}"}}}}]"#
        )
    };
    fails(rows("2030-01-01T00:00:00Z"), &[], "1 row(s) that replace");
    check(rows("1970-01-01T00:00:00Z"), &[], "a=1;a=1@0", "");
}

#[test]
fn siblings_need_a_keyspace_that_keeps_them() {
    let load = |kind, words: &[&str]| {
        let text = r#"{"key":"a","value":"1","atoll":{"siblings":[{"value":"2"}]}}"#;
        let input = Input::from_bytes(Path::new("input"), text.into()).unwrap();
        Source::prepare_with(input, options(words), LIMITS, Target::Keyspace(kind), UNIX_EPOCH)
    };
    assert_eq!(load(Kind::Siblings, &[]).unwrap().remarks(), [""; 0]);
    for kind in [Kind::Serial, Kind::Lww] {
        assert!(
            load(kind, &[]).unwrap_err().to_string().contains("line 1: the key has 2 siblings")
        );
        let lossy = load(kind, &["--lossy"]).unwrap();
        assert!(lossy.remarks().concat().contains("siblings in 1 row(s) are dropped"));
        // A checkpoint counts valid rows, and these loads have different ones.
        assert_ne!(load(kind, &["--rejects", "/dev/null"]).unwrap().settings(), lossy.settings());
    }
}

#[test]
fn the_flags_of_consul_are_a_field_unless_they_are_zero() {
    let export = r#"[{"key":"a","flags":42,"value":"MQ=="}]"#;
    fails(export, &[], "more than key and value: flags");
    check(export, &["--lossy"], "a=1", "not loaded: flags");
    check(export.replace("42", "0"), &[], "a=1", "Consul");
}

#[test]
fn only_a_lossy_load_survives_a_failed_search_for_repeated_keys() {
    let text = "key,value\na,1\n";
    let failed = || Err(Error::io("search".to_owned())(std::io::Error::other("disk full")));
    assert!(source(text, &[]).unwrap().note_repeats(failed()).is_err());
    let mut lossy = source(text, &["--lossy"]).unwrap();
    lossy.note_repeats(failed()).unwrap();
    assert!(lossy.remarks().concat().contains("warning: cannot search: disk full"));
    assert_eq!(listed(&lossy), ["a=1"]);
}
