use std::cmp::Ordering;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::scan::{Cursor, Order};

/// A keyspace whose keys are grouped by the prefix before a slash.
const GROUPED: KeyspaceId = KeyspaceId(0x2473_BC2F_A701_16D5);

fn index(fields: &[&str]) -> Index {
    let definition = IndexDefinition::new(fields.iter().map(|it| it.parse().unwrap()).collect());
    Index::new(GROUPED, Name::new("i").unwrap(), definition)
}

fn entry(index: &Index, key: &str, value: &str) -> Option<Vec<u8>> {
    index.entries(key.as_bytes(), &Documents::of_value(value.as_bytes())).pop()
}

fn bounds(json: serde_json::Value) -> Bounds {
    serde_json::from_value(json).unwrap()
}

/// The `values` that a query returns, in its order.
fn select<'a>(index: &Index, values: &[&'a str], query: serde_json::Value) -> Vec<&'a str> {
    let range = index.range(&bounds(query)).unwrap().entries;
    let entries = values.iter().filter_map(|value| Some((entry(index, "k", value)?, *value)));
    let mut found: Vec<_> = entries.filter(|(entry, _)| range.contains(entry)).collect();
    found.sort_by(|left, right| left.0.cmp(&right.0));
    found.into_iter().map(|(_, value)| value).collect()
}

#[test]
fn nested_fields_of_one_value_are_found_in_their_own_parents() {
    let documents = Documents::of_value(br#"{"a":{"n":1,"b":{"n":2}},"b":[{"n":3}]}"#);
    let entries = |fields: &[&str], documents| index(fields).entries(b"k", documents);
    let flat = Documents::of_value(br#"{"x":1,"y":2,"z":3}"#);
    let expected = entries(&["x:number", "y:number", "z:number"], &flat);
    for _ in 0..2 {
        assert_eq!(entries(&["a/n:number", "a/b/n:number", "b/0/n:number"], &documents), expected);
    }
}

#[test]
fn numbers_sort_as_exact_decimals() {
    let long = format!("1.{}1", "0".repeat(2_000));
    let ascending: &[&[&str]] = &[
        &["-1e99999999999999999999"],
        &["-1e400"],
        &["-12.5", "-1.25e1", "\"-12.50\""],
        &["-12"],
        &["-1e-400"],
        &["0", "-0", "0.000", "0e99", "\"+0\""],
        &["1e-129"],
        &["1e-128"],
        &["0.1", "1e-1", "\".1\""],
        &["1", "1.0", "10e-1", "\"001\""],
        &[&long],
        &["1.5"],
        &["9007199254740992"],
        &["9007199254740993"],
        &["1e125"],
        &["1e126", "10E+125"],
        &["1e99999999999999999999"],
    ];
    let index = index(&["n:number"]);
    let ranked = ascending.iter().enumerate().flat_map(|(rank, equal)| {
        let term = |text| entry(&index, "k", &format!(r#"{{"n":{text}}}"#)).unwrap();
        equal.iter().map(|text| (rank, term(text), *text)).collect::<Vec<_>>()
    });
    let ranked: Vec<_> = ranked.collect();
    for (left, right) in
        ranked.iter().flat_map(|left| ranked.iter().map(move |right| (left, right)))
    {
        assert_eq!(left.1.cmp(&right.1), left.0.cmp(&right.0), "{} and {}", left.2, right.2);
    }
}

#[test]
fn a_field_of_another_type_is_missing() {
    let cases = [
        ("f:number", [r#""7 ""#, r#""NaN""#, r#""""#, "true", "null", "[7]"]),
        ("f:string", ["7", "true", "null", "[97]", "{}", r#"["a"]"#]),
        ("f:boolean", [r#""true""#, "1", "0", "null", "[true]", "{}"]),
        ("f:bytes", [r#""!""#, r#""YQ""#, "1234", "true", "null", "[97]"]),
    ];
    for (field, values) in cases {
        for value in values {
            assert_eq!(
                entry(&index(&[field]), "k", &format!(r#"{{"f":{value}}}"#)),
                None,
                "{field} {value}"
            );
        }
    }
    for value in ["", "7", "{\"f\":7", "{\"f\":7} x", "not JSON"] {
        assert_eq!(entry(&index(&["f:number"]), "k", value), None, "{value}");
    }
}

#[test]
fn values_are_read_as_users_save_them() {
    let index = index(&["/a~1b/c/1:string"]);
    let clean = entry(&index, "k", r#"{"a/b":{"c":[0,"é"]}}"#);
    assert!(clean.is_some());
    for value in [
        "\u{feff}{\r\n  \"a/b\": { \"c\": [ 0, \"é\" ] }\r\n}\r\n",
        r#"{"a\/b":{"\u0063":[0,"\u00e9"]},"\ud800":"\udc00"}"#,
        r#"{"a/b":1,"a/b":{"c":[],"c":[0,"é"]}}"#,
    ] {
        assert_eq!(entry(&index, "k", value), clean, "{value}");
    }
}

#[test]
fn missing_fields_sort_first_and_match_no_bound() {
    let mut index = index(&["c:number", "d:string"]);
    let [none, a, ab, b, other] = [
        r#"{"c":7}"#,
        r#"{"c":7,"d":"a"}"#,
        r#"{"c":7,"d":"ab"}"#,
        r#"{"c":7,"d":"b"}"#,
        r#"{"c":70,"d":"a"}"#,
    ];
    let values = [other, b, ab, a, none, r#"{"d":"a"}"#];
    let cases = [
        (serde_json::json!({}), vec![none, a, ab, b, other]),
        (serde_json::json!({"eq": ["7.0"]}), vec![none, a, ab, b]),
        (serde_json::json!({"eq": ["7", "a"]}), vec![a]),
        (serde_json::json!({"eq": ["7"], "lt": "b"}), vec![a, ab]),
        (serde_json::json!({"eq": ["7"], "gt": "a", "lte": "b"}), vec![ab, b]),
        (serde_json::json!({"eq": ["7"], "prefix": "a", "gte": "aa"}), vec![ab]),
        (serde_json::json!({"eq": ["7"], "prefix": ""}), vec![a, ab, b]),
        (serde_json::json!({"gt": "7"}), vec![other]),
        (serde_json::json!({"gt": "8", "lt": "7"}), vec![]),
    ];
    for (query, expected) in cases {
        assert_eq!(select(&index, &values, query.clone()), expected, "{query}");
    }
    index.definition.requires = RequiredFields::All;
    assert_eq!(select(&index, &values, serde_json::json!({})), [a, ab, b, other]);
}

#[test]
fn a_cut_field_compares_exactly_with_every_operand() {
    let index = index(&["s:string"]);
    let longest = "x".repeat(1_024);
    let [exact, cut] = ["", "y"].map(|tail| format!(r#"{{"s":"{longest}{tail}"}}"#));
    let values = [&cut[..], &exact];
    assert_eq!(select(&index, &values, serde_json::json!({"eq": [longest]})), [&exact]);
    assert_eq!(select(&index, &values, serde_json::json!({"gt": longest})), [&cut]);
    assert_eq!(select(&index, &values, serde_json::json!({"prefix": longest})), [&exact, &cut]);
}

#[test]
fn bad_operands_are_refused_with_their_cause() {
    let index = index(&["n:number", "b:boolean"]);
    let cases = [
        (serde_json::json!({"eq": ["seven"]}), "`n:number` does not have that type"),
        (serde_json::json!({"eq": ["7", "yes"]}), "true or false"),
        (serde_json::json!({"eq": ["7", "true", "x"]}), "no field left for an `eq`"),
        (serde_json::json!({"eq": ["7", "true"], "gt": "1"}), "no field left for the range"),
        (serde_json::json!({"prefix": "7"}), "needs a string"),
        (serde_json::json!({"lt": "1".repeat(1_025)}), "too long"),
        (serde_json::json!({"lt": "1e99999999999999999999"}), "too long"),
        (serde_json::json!({"group": "7"}), "sorts the whole keyspace"),
    ];
    for (query, words) in cases {
        let refusal = index.range(&bounds(query)).unwrap_err().to_string();
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[test]
fn an_index_of_groups_reads_one_group() {
    let mut index = index(&["n:number"]);
    index.definition.scope = IndexScope::Group;
    let range = |group: &str| index.range(&bounds(serde_json::json!({"group": group})));
    assert_eq!(range("7"), range("7/"));
    assert!(
        range("7/1").is_err() && range("").is_err() && index.range(&Bounds::default()).is_err()
    );
    let entries = range("7").unwrap().entries;
    let is_read = |key| entries.contains(&entry(&index, key, r#"{"n":1}"#).unwrap());
    assert_eq!(["7", "7/1", "70/1", "8/1"].map(is_read), [true, true, false, false]);
}

#[test]
fn fields_are_written_as_they_are_parsed() {
    for (text, written) in
        [("/a/b:String", "a/b:string"), ("a:b:number", "a:b:number"), ("//a:bytes", "//a:bytes")]
    {
        let field: IndexField = text.parse().unwrap();
        assert_eq!((field.to_string().as_str(), written.parse()), (written, Ok(field)));
    }
    for (text, words) in [
        ("a", "no known type"),
        ("a:int", "no known type"),
        (":string", "no path"),
        ("a:string,b:number", "each field separately"),
        ("a~:string", "~0"),
    ] {
        assert!(text.parse::<IndexField>().unwrap_err().to_string().contains(words), "{text}");
    }
}

/// Cursors that clients have stored depend on the ID and on the terms.
#[test]
fn the_cursor_of_a_query_keeps_its_format() {
    let index = index(&["c:number", "d:string"]);
    let range = index.range(&bounds(serde_json::json!({"eq": ["-7.5"]}))).unwrap();
    let place = Bytes::from(entry(&index, "k", r#"{"c":-7.5,"d":"a\u0000"}"#).unwrap());
    assert_eq!(hex::encode(&place), "017ec8cafe016100ff00016b");
    let cursor = Cursor::of_query(&index.id.0, &range.entries).in_order(Order::Reverse).at(place);
    assert_eq!(
        hex::encode(cursor.encode()),
        "01f96671e63a998a4bc3a136e5ef44fc66017ec8cafe016100ff00016b"
    );
}

proptest! {
    #[test]
    fn entries_sort_like_their_fields_and_keys(
        rows in proptest::array::uniform2(("[\\x00\\x01aé]{0,3}", -2_000..2_000_i32, "[\\x00a]{1,2}")),
    ) {
        let index = index(&["s:string", "n:number"]);
        let [left, right] = rows.each_ref().map(|(text, number, key)| {
            let value = serde_json::json!({"s": text, "n": f64::from(*number) / 8.0}).to_string();
            entry(&index, key, &value).unwrap()
        });
        let expected: Ordering = rows[0].cmp(&rows[1]);
        prop_assert_eq!(left.cmp(&right), expected);
        prop_assert_eq!(index.key_in(&left), Some(rows[0].2.as_bytes()));
    }
}
