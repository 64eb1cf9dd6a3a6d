//! Options override detection, and ambiguous input is refused.

use super::*;

#[test]
fn a_title_does_not_choose_the_format() {
    for title in ["Set of users", "[Report]", "{draft}", "*2026", "PAR1 scores", "REDIS0 keys"] {
        check(format!("{title}\nkey,value\na,1\n"), &[], "a=1", "");
    }
    fails(b"Set of users\nkey,value\na,M\xfcller\n", &[], "not valid UTF-8 in line 3");
    check("SET a,1\n", &["--columns", "key,value"], "SET a=1", "");
    check("[1],1\n", &["--columns", "key,value"], "[1]=1", "");
}

#[test]
fn a_possible_header_is_not_loaded_silently() {
    for words in [["--columns", "key,value"], ["--format", "cassandra"]] {
        let with = |header| [&words[..], &["--header", header]].concat();
        fails("id,name\na,1\n", &words, "--header yes");
        fails("sku,price\n1,5\n2,6\n", &words, "--header yes");
        check("id,name\na,1\n", &with("yes"), "a=1", "");
        check("key,value\na,1\n", &with("no"), "key=value;a=1", "");
        check("red,rot\n", &words, "red=rot", "first line is loaded");
    }
}

#[test]
fn flags_alone_do_not_make_a_consul_export() {
    check(
        r#"{"key":"a","value":"true","flags":["beta"]}"#,
        &["--lossy"],
        "a=true",
        "not loaded: flags",
    );
    check(r#"[{"key":"a","flags":0,"value":"on"}]"#, &["--lossy"], "a=on", "not loaded: flags");
    let row = r#"{"key":"a","flags":0,"value":"MQ=="}"#;
    fails(row, &[], "--format consul");
    fails(r#"[{"key":"a","value":"true","flags":0}]"#, &[], "--format consul");
    fails(format!(r#"[{row},{{"key":"b","flags":0,"value":"on"}}]"#), &[], "--format consul");
    check(row, &["--format", "consul"], "a=1", "Consul");
    check(format!("[{row}]"), &["--format", "json", "--lossy"], "a=MQ==", "stored as written");
}

#[test]
fn options_are_never_ignored() {
    rejects(r#"{"a":1,"b":2}"#, &["--key-field", "id"], "no field `id`");
    rejects(r#"{"_id":1,"value":2}"#, &["--key-field", "sku"], "no field `sku`");
    check(r#"{"key":1,"value":2}"#, &["--format", "map"], "key=1;value=2", "");
    check("key\tvalue\na\t\\N\n", &["--format", "tsv"], "a=\\N", "");
    let exported = r#"{"key":"a","value":"","n":1,"atoll":{"value_base64":"/w=="}}"#;
    check(exported, &["--value-field", "n"], "a=1", "not loaded: atoll, value");
    fails("SET a 1", &["--whole-row"], "--whole-row does not apply");
    fails("{}", &["--format", "json", "--columns", "key,value"], "--columns does not apply");
}

#[test]
fn a_reading_that_changes_data_needs_its_option() {
    rejects("key,value\na,say \\\"hi\\\"\n", &[], "--format cassandra");
    fails(r#"{"data":[{"key":"a","value":1}]}"#, &[], "inside the field `data`");
}

#[test]
fn a_whole_row_is_stored_as_an_object() {
    let whole = ["--whole-row"];
    check("id,name,\n007,\"A \"\"B\"\"\",\n", &whole, r#"007={"id":"007","name":"A \"B\""}"#, "");
    check(r#"{"z": 1.50, "id": 7}"#, &whole, r#"7={"z":1.50,"id":7}"#, "");
    check(r#"[["id","n"],[7,[1, 2]]]"#, &whole, r#"7={"id":7,"n":[1,2]}"#, "");
    check(
        r#"{"Item":{"id":{"S":"a"},"n":{"N":"5"}}}"#,
        &whole,
        r#"a={"id":"a","n":5}"#,
        "DynamoDB",
    );
    check(r#"{"_id":{"$oid":"65a"}}"#, &whole, r#"65a={"_id":{"$oid":"65a"}}"#, "MongoDB");
    check(
        "id\tn\n1\t\\N\n",
        &["--whole-row", "--format", "postgres"],
        r#"1={"id":"1","n":null}"#,
        "",
    );
    fails("id,n,n\n1,2,3\n", &whole, "two columns named `n`");
    rejects("id,\n1,2\n", &whole, "column 2 has no name");
}

#[test]
fn one_row_is_read_like_several() {
    for text in [r#"[{"id":7,"name":"Ada"}]"#, r#"[{"name":"Ada"}]"#, r#"{"id":7,"name":"Ada"}"#] {
        rejects(text, &[], "no field `key`");
        rejects(text, &[], "--format map");
    }
    let named = Input::from_bytes(Path::new("users.jsonl"), r#"{"name":"Ada"}"#.into());
    assert!(prepare(named, &[]).unwrap_err().contains("no field `key`"));
    fails("sku,price\n1,5\n", &["--columns", "key,value"], "--header yes");
}
