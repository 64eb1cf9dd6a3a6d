//! Exports of Cassandra, PostgreSQL, DynamoDB and MongoDB.

use super::*;

#[test]
fn cqlsh_writes_two_layers_of_escapes() {
    for (written, value) in [
        (r"one\\ntwo\\t\\r", "one\ntwo\t\r"),
        (r"C:\\\\new", r"C:\new"),
        (r"\\x00\\xa0ü", "\0\u{a0}ü"),
        (r#""{\"a\":\"\\\\\"\",\"b\":1}""#, r#"{"a":"\"","b":1}"#),
    ] {
        check(format!("1,{written}\r\n"), &["--format", "cassandra"], &format!("1={value}"), "");
    }
    check(
        "1,\"a\\nb\"\r\n2,\"C:\\\\new\"\r\n",
        &["--format", "cassandra"],
        "1=a\nb;2=C:\\new",
        "one layer",
    );
}

#[test]
fn null_is_not_an_empty_value() {
    rejects("1,\r\n", &["--format", "cassandra"], "--null");
    let marked = ["--format", "cassandra", "--null", "<null>"];
    check("1,\r\n", &marked, "1=", "");
    rejects("1,<null>\r\n", &marked, "the value is NULL");
    check(" \t \n", &["--format", "postgres"], " = ", "");
}

#[test]
fn binary_columns_are_decoded_on_request() {
    let (bytea, blob) = ("1\t\\\\x0041\n", "0x31,0x0041\r\n");
    check(bytea, &["--format", "postgres"], "1=\\x0041", "--value-encoding hex");
    check(bytea, &["--format", "postgres", "--value-encoding", "text"], "1=\\x0041", "");
    check(bytea, &["--format", "postgres", "--value-encoding", "hex"], "1=\0A", "");
    check(
        blob,
        &["--format", "cassandra", "--key-encoding", "hex"],
        "1=0x0041",
        "--value-encoding hex",
    );
    check("key,value\na,\"MTIz\nNA==\"\n", &["--value-encoding", "base64"], "a=1234", "");
    rejects("key,value\na,123\n", &["--value-encoding", "hex"], "not hex");
}

#[test]
fn a_dynamodb_scan_may_have_any_field_order_and_several_pages() {
    let words = ["--key-field", "id", "--value-field", "n"];
    let first = r#"{"Count":1,"Items":[{"id":{"S":"a"},"n":{"N":"1"}}],"LastEvaluatedKey":{"id":{"S":"a"}}}"#;
    let last = r#"{"Items":[{"id":{"S":"b"},"n":{"B":"Mg=="}}],"ConsumedCapacity":null}"#;
    check(first, &words, "a=1", "more pages");
    let both = source([first, last].join("\n"), &words).unwrap();
    assert_eq!(listed(&both), ["a=1", "b=2"]);
    assert!(!both.remarks().concat().contains("more pages"));
    fails([last, r#"{"id":1,"n":2}"#].join("\n"), &words, "the field `id` at line 2");
}

#[test]
fn mongodb_binaries_and_dates_are_decoded() {
    for (written, text) in [
        (
            r#"{"$binary":{"base64":"ABEiM0RVZneImaq7zN3u/w==","subType":"04"}}"#,
            "00112233-4455-6677-8899-aabbccddeeff",
        ),
        (r#"{"$binary":{"base64":"AEE=","subType":"00"}}"#, "\0A"),
        (r#"{"$binary":"AEE=","$type":"00"}"#, "\0A"),
        (r#"{"$date":{"$numberLong":"-1500"}}"#, "1969-12-31T23:59:58.5Z"),
    ] {
        check(
            format!(r#"{{"_id":{written},"value":{written}}}"#),
            &[],
            &format!("{text}={text}"),
            "MongoDB",
        );
    }
    rejects(r#"{"_id":1,"value":{"$date":{"$numberLong":"9223372036854775807"}}}"#, &[], "`$date`");
}

#[test]
fn messages_of_cqlsh_are_not_rows() {
    let messages = "\nWarning: Cannot create directory at `C:\\Users`. Command history will not be saved.\n\n\
        WARNING: cqlsh was built against 5.0.0, but this server is 5.0.9.  All features may not work!\n\
        Consistency level set to QUORUM.\n";
    let words = ["--format", "cassandra"];
    for header in ["", "key,value\r\n"] {
        let parts = format!("{messages}{header}1,a\r\n{messages}{header}WARNING: hot,b\r\n");
        check(parts, &words, "1=a;WARNING: hot=b", "messages of cqlsh");
    }
    let columns = ["--format", "cassandra", "--columns", "key,other,value", "--lossy"];
    check(format!("{messages}1,2,3\r\n"), &columns, "1=3", "messages of cqlsh");
    fails("WARNING: cqlsh was built against 5, but\r1,a\r2,b\r", &words, "has no header");
    check(messages, &words, "", "messages of cqlsh");
}
