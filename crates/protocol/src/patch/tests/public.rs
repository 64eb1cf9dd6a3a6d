//! The public suite for RFC 6902 (`json-patch-tests/NOTICE`), and the examples of RFC 7396.

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

use super::*;

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

/// Runs the cases of a file, and returns their number.
fn run_suite(file: &str) -> usize {
    let mut cases: Vec<BTreeMap<&str, &RawValue>> = serde_json::from_str(file).unwrap();
    // The suite has disabled its two cases with a repeated `op`, because most parsers take the last one, as this one does.
    cases.retain(|case| !(case.contains_key("disabled") && case.contains_key("error")));
    for case in &cases {
        let (value, patch) = (case["doc"].get(), case["patch"].get());
        let result = Patch::json(patch).ok().and_then(|_| patched(value, patch).ok());
        let expected = case.get("expected").map_or(value, |expected| expected.get());
        let expected = (!case.contains_key("error")).then(|| parsed(expected));
        assert_eq!(result.as_deref().map(parsed), expected, "{case:?}");
    }
    cases.len()
}

#[test]
fn the_public_suite_passes() {
    assert_eq!(run_suite(include_str!("json-patch-tests/tests.json")), 94);
    assert_eq!(run_suite(include_str!("json-patch-tests/spec_tests.json")), 16);
}

/// Appendix A, without the patches that are not objects.
#[test]
fn the_examples_of_merge_patches_hold() {
    for (value, patch, expected) in [
        (r#"{"a":"b"}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
        (r#"{"a":"b"}"#, r#"{"b":"c"}"#, r#"{"a":"b","b":"c"}"#),
        (r#"{"a":"b"}"#, r#"{"a":null}"#, "{}"),
        (r#"{"a":"b","b":"c"}"#, r#"{"a":null}"#, r#"{"b":"c"}"#),
        (r#"{"a":["b"]}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
        (r#"{"a":"c"}"#, r#"{"a":["b"]}"#, r#"{"a":["b"]}"#),
        (r#"{"a":{"b":"c"}}"#, r#"{"a":{"b":"d","c":null}}"#, r#"{"a":{"b":"d"}}"#),
        (r#"{"a":[{"b":"c"}]}"#, r#"{"a":[1]}"#, r#"{"a":[1]}"#),
        (r#"{"e":null}"#, r#"{"a":1}"#, r#"{"e":null,"a":1}"#),
        ("[1,2]", r#"{"a":"b","c":null}"#, r#"{"a":"b"}"#),
        ("{}", r#"{"a":{"bb":{"ccc":null}}}"#, r#"{"a":{"bb":{}}}"#),
    ] {
        assert_eq!(patched(value, patch).unwrap(), expected);
    }
}
