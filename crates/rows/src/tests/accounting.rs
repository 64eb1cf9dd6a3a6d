//! Every row is valid, rejected or skipped, unless the whole input is refused.

use std::fs;

use super::*;

const ROW: &str = r#"{"key":"a","value":1}"#;

#[test]
fn the_counts_add_up() {
    let (source, _) =
        with_rejects("Users\nkey,value\na,1\n\n,\nb\n\u{feff}key,value\nc,3\n", &[]).unwrap();
    assert_eq!(
        source.counts().to_string(),
        "2 loaded, 1 rejected, 3 skipped (1 title, 1 blank, 1 repeated header)"
    );
    assert_eq!(source.counts().total(), 6);
}

#[test]
fn concatenated_files_are_read_to_the_end() {
    for text in ["[R]\n[R]\n", "[R][R]", "RR", "R\n[R]", "[R]\nR", "[]\n[R,R]"] {
        check(text.replace('R', ROW), &[], "a=1;a=1", "");
    }
    check(format!("{}{ROW}", "\n".repeat(70_000)), &[], "a=1", "");
    check("[\"key\",\"value\"]\n[\"a\",1]\n[\"value\",\"key\"]\n[2,\"b\"]", &[], "a=1;b=2", "");
    check("key,value\n\"key\",\"value\"\n", &[], "key=value", "");
    fails("key,value\na,1\nvalue,key\n2,b\n", &[], "another column order at line 3");
    fails("a\t1\n\\.\nb\t2\n", &["--format", "postgres"], "after the end marker");
}

#[test]
fn damage_that_hides_later_rows_fails_the_input() {
    for text in ["[\nR},\nR]", "[R]\nnonsense", "[R,\nR", "[R]\n]", "// rows\n[R,R]"] {
        fails(text.replace('R', ROW), &["--format", "json"], "malformed at line 2");
    }
    fails("key,value\na,\"open\nb,2\nc,3\n", &[], "line 2");
    fails("key,value\na,\"open\nb,2\nc,\"3\"\n", &[], "line 2");
    fails("a,1\nb,\"open\nc,3\n", &["--format", "cassandra"], "line 2");
}

#[test]
fn rows_have_limits() {
    let long = "x".repeat(LIMITS.text_bytes);
    for text in
        ["key,value\na,X\nb,2\n", "R\n{\"key\":\"X\"}\nR", "[R,\n\"X\",R]", "SET a 1\nSET b X\n"]
    {
        fails(text.replace('R', ROW).replace('X', &long), &[], "line 2: the row exceeds the limit");
    }
    fails(format!("key,value\na{}", ",".repeat(70_000)), &[], "65536 fields");
    let nested = |depth| {
        let (open, close) = (r#"{"L":["#.repeat(depth), "]}".repeat(depth));
        format!(r#"{{"key":{{"S":"a"}},"value":{open}{close}}}"#)
    };
    assert!(source(nested(63), &[]).is_ok());
    rejects(nested(30_000), &[], "line 1: the nesting exceeds");
    let siblings = |count, bytes| {
        let siblings = vec![serde_json::json!({ "value": &long[..bytes] }); count];
        serde_json::json!({ "key": "a", "value": "", "atoll": { "siblings": siblings } })
            .to_string()
    };
    assert!(source(siblings(63, 1), &[]).is_ok());
    rejects(siblings(64, 1), &[], "65 siblings");
    rejects(siblings(4, 10_000), &[], "40000 bytes together");
}

#[test]
fn a_header_has_the_limits_of_a_row() {
    let mut names: Vec<String> =
        (0..2_500).map(|n| format!("answer to survey question {n}")).collect();
    names.push("key".to_owned());
    let cells: Vec<String> = (0..names.len()).map(|n| n.to_string()).collect();
    let table = |delimiter| format!("{}\n{}\n", names.join(delimiter), cells.join(delimiter));
    let words = ["--value-field", "answer to survey question 2499"];
    for (text, format) in [
        (table(","), "csv"),
        (table(";").replace("answer to survey question 7;", "\"two\nlines\";"), "csv"),
        (table("\t"), "postgres"),
        (serde_json::json!([names, cells]).to_string(), "json"),
    ] {
        check(&text, &[&words[..], &["--format", format]].concat(), "2500=2499", "not loaded");
        fails(&text, &["--whole-row", "--format", format], "bytes of column names");
    }
    check(table(","), &words, "2500=2499", "not loaded");
    let long = "x".repeat(LIMITS.text_bytes);
    fails(format!("key,value,{long}\na,1,2\n"), &[], "line 1: the row exceeds the limit");
    fails(format!("key,value{}\na,1\n", ",".repeat(70_000)), &[], "65536 fields");
}

#[test]
fn a_map_may_exceed_the_limits_of_a_row() {
    let fields: Vec<String> = (0..70_000).map(|n| format!("\"{n}\":1")).collect();
    assert_eq!(source(format!("{{{}}}", fields.join(",")), &[]).unwrap().counts().valid, 70_000);
}

#[test]
fn a_reject_has_its_line_and_original_text() {
    let long = format!("long,{},n", "x".repeat(100_000));
    for (before, text, after) in [
        ("key,value,note\n", ",\"x,y\",keep", "\na,1,n\n"),
        ("key,value,note\n", &long, "\na,1,n\n"),
        ("[\n", "{ \"key\": \"\",\n\"value\": 1 }", ",R]"),
        ("[R,\n", "5", "\n]"),
        ("\n", "{\"ke", "\nR"),
        ("SET a 1\n", "SET \"\" \"x\\n\"", "\n"),
    ] {
        let (source, entries) =
            with_rejects([before, text, after].concat().replace('R', ROW), &["--lossy"]).unwrap();
        assert_eq!(listed(&source), ["a=1"]);
        assert_eq!((&entries[0]["line"], &entries[0]["text"]), (&2.into(), &text.into()));
    }
    let (_, entries) = with_rejects(b"key,value\n,\xff\n", &["--encoding", "bytes"]).unwrap();
    assert_eq!(entries[0]["text_base64"], "LP8=");
}

#[test]
fn rejects_overwrite_only_earlier_rejects() {
    let folder = tempfile::tempdir().unwrap();
    let [input, link, other] = ["rows.csv", "link", "rejects"].map(|name| folder.path().join(name));
    let text = "key,value\n,1\n";
    fs::write(&input, text).unwrap();
    fs::hard_link(&input, &link).unwrap();
    let words = ["--rejects", link.to_str().unwrap()];
    assert!(prepare(Input::begin(&input), &words).unwrap_err().contains("both the input"));
    assert!(source(text, &words).unwrap_err().contains("not a rejects file"));
    assert_eq!(fs::read_to_string(&input).unwrap(), text);
    for _ in 0..2 {
        source(text, &["--rejects", other.to_str().unwrap()]).unwrap();
    }
}

#[test]
fn a_file_that_changes_after_validation_is_an_error() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "key,value\na,1\n").unwrap();
    let source = prepare(Input::begin(file.path()), &[]).unwrap();
    for text in ["key,value\n", "key,value\na,1\nb,2\n", "key,value\na\n"] {
        fs::write(&file, text).unwrap();
        let error = source.read(|_| ControlFlow::Continue(())).unwrap_err();
        assert!(error.to_string().contains("changed"), "{error}");
    }
}
