//! Compound keys, nested fields and nested rows.

use std::collections::BTreeSet;

use super::*;

/// One feature per line, the first of them on the line of the collection.
const GEOJSON: &str = r#"{"type":"FeatureCollection","metadata":{"count":3},"features":[{"type":"Feature","id":"a","properties":{"n":1}},
{"type":"Feature","id":"b","properties":{"n":2}},
{"type":"Feature","id":"c","properties":{"n":3}}],"bbox":[0,1]}"#;

fn compound<'a>(more: &[&'a str]) -> Vec<&'a str> {
    ["--key-field", "a", "--key-field", "b"].into_iter().chain(more.iter().copied()).collect()
}

#[test]
fn a_compound_key_is_the_same_in_every_format() {
    let strict: Vec<&str> = compound(&["--strict"]);
    check("B;value;a\n7;v;x\n", &strict, "x/7=v", "");
    check(r#"{"b":7,"a":"x","value":"v"}"#, &strict, "x/7=v", "");
    check(r#"[["a","b","value"],["x",7,"v"]]"#, &strict, "x/7=v", "");
    check(r#"{"a":{"S":"x"},"b":{"N":"7"},"value":{"S":"v"}}"#, &strict, "x/7=v", "DynamoDB");
    check("x\t7\tv\n", &compound(&["--format", "postgres"]), "x/7=v", "");
    check("a,b,value\n78,37,v\n", &compound(&["--key-encoding", "hex"]), "x/7=v", "");
    fails("SET a 1", &["--key-field", "key", "--key-field", "b"], "--key-field does not apply");
}

#[test]
fn a_compound_key_is_unambiguous_and_complete() {
    let both = "a,b,value\nx,y/z,1\nx/y,z,2\n";
    rejects(both, &compound(&[]), "line 3: the key field `a` contains the separator `/`");
    check(both, &compound(&["--key-separator", ":"]), "x:y/z=1;x/y:z=2", "");
    rejects("a,b,c,value\nx,y/,z,1\n", &compound(&["--key-field", "c"]), "`b` contains");
    rejects("a,b,value\n,y,1\n", &compound(&[]), "`a`, is empty");
    rejects("a,b,value\nx,-,1\n", &compound(&["--null", "-"]), "the key is NULL");
    rejects(r#"{"a":1,"value":1}"#, &compound(&[]), "no field `b`");
    fails("a,value\nx,1\n", &compound(&[]), "no header with `a`, `b` and `value`");
}

#[test]
fn a_checkpoint_depends_on_key_fields_separator_and_path() {
    let row = r#"{"a":1,"b":2,"c":3,"value":4}"#;
    let text = format!(r#"{{"x":[{row}],"y":[{row}]}}"#);
    let all: [Vec<&str>; 4] = [
        compound(&["--rows-at", "x"]),
        compound(&["--rows-at", "y"]),
        compound(&["--rows-at", "x", "--key-field", "c"]),
        compound(&["--rows-at", "x", "--key-separator", ":"]),
    ];
    let settings: BTreeSet<_> = all
        .iter()
        .map(|words| source(&text, &[words, &["--lossy"][..]].concat()).unwrap().settings())
        .collect();
    assert_eq!(settings.len(), all.len());
}

#[test]
fn geojson_names_its_option_and_loads_with_it() {
    for text in [GEOJSON.to_owned(), GEOJSON.replace('\n', ""), GEOJSON.replace(',', ",\n")] {
        fails(&text, &["--whole-row"], "--rows-at features");
        fails(&text, &["--whole-row", "--format", "json"], "--rows-at features");
        assert!(source(&text, &[]).unwrap().remarks().concat().contains("--rows-at"));
        let words = ["--rows-at", "features", "--key-field", "properties.n", "--value-field", "id"];
        check(&text, &words, "1=a;2=b;3=c", "not loaded");
    }
}

#[test]
fn nested_rows_are_read_from_every_page() {
    let page = r#"{"n":1,"data":{"items":[{"id":7}],"next":null}}"#;
    let at = |path: &'static str| ["--whole-row", "--rows-at", path];
    rejects(page, &["--whole-row"], "--rows-at data.items");
    for pages in [format!("{page}\n{page}"), format!("[{page},{page}]")] {
        check(pages, &at("data.items"), r#"7={"id":7};7={"id":7}"#, "");
    }
    check(r#"{"Items":[{"id":7}],"NextToken":"x"}"#, &at("Items"), r#"7={"id":7}"#, "more pages");
    fails(format!(r#"{page}{{"error":1}}"#), &at("data.items"), "among [error]");
    fails(page, &at("data.rows"), "no field `rows` among [items, next]");
    fails(page, &at("data"), "has no array `data`");
    fails(&page[..page.len() - 1], &at("data.items"), "cut off");
    fails("id,n\n1,2\n", &at("data"), "--rows-at does not apply");
}

#[test]
fn a_strict_load_accepts_an_object_whose_members_are_all_selected() {
    let words = ["--strict", "--key-field", "p.k", "--value-field", "p.v"];
    check(r#"{"p":{"k":"a","v":"b"}}"#, &words, "a=b", "");
    fails(r#"{"p":{"k":"a","v":"b","w":1}}"#, &words, "more than key and value: p");
}

#[test]
fn the_hint_for_a_file_without_a_header_names_all_key_fields() {
    let (content, keys) = ("1,2,x\n", ["--key-field", "user", "--key-field", "order"]);
    fails(content, &keys, "--columns user,order,value");
    fails(content, &["--key-field", "user id"], "--columns 'user id',value");
    check(content, &[&keys[..], &["--columns", "user,order,value"]].concat(), "1/2=x", "");
}

#[test]
fn a_shell_expands_nothing_in_a_hint() {
    for name in ["$values", "$(echo x)", "it's `echo x`", "a\u{1b}$HOME"] {
        let quoted = serde_json::Value::from(name);
        for (text, before, after) in [
            (format!(r#"{{{quoted}:[{{"key":"a","value":1}}]}}"#), "--rows-at ", " to load"),
            (format!(r#"{{"id":1,{quoted}:[{{"a":1}}]}}"#), "--rows-at ", "; --rejects"),
            (format!("{name},b\n1,2\n"), "--key-field ", " with --value-field"),
        ] {
            let error = source(&text, &[]).unwrap_err();
            let word = error.split_once(before).unwrap().1.split_once(after).unwrap().0;
            let script = format!("printf %s {word}");
            let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, name.as_bytes(), "{error}");
        }
    }
}
