//! What the public suite omits: source text, `increment`, limits and errors.

use super::*;
use crate::outcome::{ErrorCode, Failure};

fn nested(depth: usize) -> String {
    format!("{}1{}", r#"{"a":"#.repeat(depth), "}".repeat(depth))
}

fn repeated(operation: &str, count: usize) -> String {
    format!("[{}]", vec![operation; count].join(","))
}

#[test]
fn untouched_scalars_keep_their_bytes_and_members_their_order() {
    let kept = r#""z":123456789012345678901234567890.10,"e":1E+999,"m":-0,"s":"\u00e9\/\ud800","o":{ "x" : [1.0] }"#;
    let expected = format!(r#"{{{kept},"a":2.50,"b":1e2}}"#);
    for patch in [
        r#"{"a":2.50,"b":1e2}"#,
        r#"[{"op":"replace","path":"/a","value":2.50},{"op":"add","path":"/b","value":1e2}]"#,
    ] {
        assert_eq!(patched(&format!(r#"{{{kept},"a":1}}"#), patch).unwrap(), expected);
    }
}

#[test]
fn names_are_compared_decoded_and_stay_valid() {
    let value = r#"{"\u0061":1,"q\"\\\n\u0001":2,"\ud800한":3,"a/~":4}"#;
    assert_eq!(
        patched(value, r#"{"a":5,"\ud800한":6}"#).unwrap(),
        r#"{"a":5,"q\"\\\n\u0001":2,"\ud800한":6,"a/~":4}"#
    );
    let patch = r#"[{"op":"move","from":"/q\"\\\n\u0001","path":"/a~1~0"}]"#;
    assert_eq!(patched(value, patch).unwrap(), r#"{"a":1,"\ud800한":3,"a/~":2}"#);
}

#[test]
fn a_byte_order_mark_is_skipped_and_the_last_duplicate_counts() {
    let patch = "\u{feff}[{\"op\":\"increment\",\"path\":\"/n\",\"value\":1}]";
    assert_eq!(patched("\u{feff} {\"n\":1,\"n\":5}\n", patch).unwrap(), r#"{"n":6}"#);
    assert_eq!(patched("{}", r#"{"a":{"x":1},"a":{"y":1}}"#).unwrap(), r#"{"a":{"y":1}}"#);
}

#[test]
fn a_test_compares_numbers_exactly() {
    for (stored, operand, is_equal) in [
        ("1", "1.0", true),
        ("100", "1e2", true),
        ("0.05", "50E-3", true),
        ("-0.0", "0e99999999999999999999", true),
        (r#"{"a":[1,"é"],"b":null}"#, r#"{"b":null,"a":[1.00,"\u00e9"]}"#, true),
        ("9007199254740993", "9007199254740992", false),
        ("0.1", "0.10000000000000000000000001", false),
        ("1", "-1", false),
        ("1", r#""1""#, false),
        ("[1]", "[1,1]", false),
        (r#"{"a":1}"#, r#"{"b":1}"#, false),
    ] {
        let result = patched(stored, &format!(r#"[{{"op":"test","path":"","value":{operand}}}]"#));
        let expected = if is_equal { Ok(()) } else { Err(Unapplied::TestFailed) };
        assert_eq!(result.map(drop), expected, "{stored} and {operand}");
    }
}

#[test]
fn an_increment_is_exact_or_fails() {
    for (stored, operands, expected) in [
        ("0.1", "0.2", Ok("0.3")),
        ("9007199254740993", "2", Ok("9007199254740995")),
        ("1.5e3", "-1500.25", Ok("-0.25")),
        ("0", "1e-17", Ok("0.00000000000000001")),
        ("2", r#"-2,"min":0,"max":0"#, Ok("0")),
        ("1", r#"-2,"min":0"#, Err(Rejection::OutOfBounds(0))),
        ("1", r#"0.5,"max":1.4"#, Err(Rejection::OutOfBounds(0))),
        ("1e-18", "1", Err(Rejection::Inexact(0))),
        ("1e22", "1", Err(Rejection::Inexact(0))),
        ("1e21", "1e21", Err(Rejection::Inexact(0))),
        (r#""1""#, "1", Err(Rejection::NotANumber(0))),
        ("null", "1", Err(Rejection::NotANumber(0))),
        ("[]", "1", Err(Rejection::NotANumber(0))),
    ] {
        let patch = format!(r#"[{{"op":"increment","path":"/0","value":{operands}}}]"#);
        let expected = expected.map(|sum| format!("[{sum}]")).map_err(Unapplied::from);
        assert_eq!(patched(&format!("[{stored}]"), &patch), expected, "{stored} and {operands}");
    }
}

#[test]
fn only_a_missing_member_counts_as_zero() {
    let increment = |path: &str| {
        let operation = format!(r#"{{"op":"increment","path":"{path}","value":2}}"#);
        patched(r#"{"o":{},"l":[]}"#, &repeated(&operation, 2))
    };
    assert_eq!(increment("/o/n").unwrap(), r#"{"o":{"n":4},"l":[]}"#);
    for path in ["/l/0", "/l/-", "/x/n"] {
        assert_eq!(increment(path), Err(Rejection::PathMissing(0).into()), "{path}");
    }
}

#[test]
fn a_failure_names_its_operation_and_undoes_the_earlier_ones() {
    let patch = r#"[{"op":"add","path":"/a","value":1},{"op":"remove","path":"/b"}]"#;
    assert_eq!(patched("{}", patch), Err(Rejection::PathMissing(1).into()));
    let failure = Failure::from(Rejection::PathMissing(1));
    assert_eq!(failure.code(), Some(ErrorCode::PatchFailed));
    assert!(failure.to_string().contains("operation 1"), "{failure}");
    assert_eq!(ErrorCode::from_number(26), Some(ErrorCode::PatchFailed));
    for value in ["", "text", "{} {}", r#"{"a":[1,]}"#] {
        assert_eq!(patched(value, "{}"), Err(Rejection::NotJson.into()), "{value}");
    }
}

#[test]
fn the_size_is_checked_after_each_operation() {
    let too_large = |limit, got| Err(Rejection::TooLarge { limit, got }.into());
    assert_eq!(patched_with(limited(8), "{}", r#"{"a":1}"#).unwrap(), r#"{"a":1}"#);
    assert_eq!(patched_with(limited(7), "{}", r#"{"a":1}"#), too_large(7, 8));
    let doubling = repeated(r#"{"op":"copy","from":"","path":"/-"}"#, OPERATIONS_MAX);
    assert_eq!(patched_with(limited(100), "[1]", &doubling), too_large(100, 128));

    // A value above a lowered limit can shrink, if it ends within it.
    let removals = |count| repeated(r#"{"op":"remove","path":"/0"}"#, count);
    assert_eq!(patched_with(limited(4), "[1,2,3]", &removals(2)).unwrap(), "[3]");
    assert_eq!(patched_with(limited(4), "[1,2,3]", &removals(1)), too_large(4, 6));
}

#[test]
fn no_value_is_nested_too_deeply() {
    let (deepest, too_deep) = (nested(DEPTH_MAX), Err(Rejection::TooDeep.into()));
    assert_eq!(patched(&deepest, &deepest).unwrap(), deepest);
    let with = |verb: &str, path: &str| {
        patched(&deepest, &format!(r#"[{{"op":"{verb}","path":"{path}","value":{deepest}}}]"#))
    };
    assert_eq!(with("test", "").unwrap(), deepest);
    assert_eq!(with("add", "/b"), too_deep);
    assert_eq!(with("replace", "/a"), too_deep);
    let detour = r#"[{"op":"copy","from":"","path":"/b"},{"op":"remove","path":"/b"}]"#;
    assert_eq!(patched(&deepest, detour), too_deep);
    assert_eq!(patched(&nested(50_000), "{}"), too_deep);
    assert_eq!(Patch::json(nested(DEPTH_MAX + 1)), Err(PatchError::TooDeep));

    let brackets = format!(r#"{{"a":["\"{}"]}}"#, "[".repeat(200));
    assert_eq!(patched(&brackets, "{}").unwrap(), brackets);
}

#[test]
fn a_merge_patch_can_set_op_and_path_unless_they_form_an_operation() {
    for patch in [r#"{"op":"add"}"#, r#"{"op":"add","path":"a"}"#, r#"{"op":"mv","path":"/a"}"#] {
        assert_eq!(patched("{}", patch).unwrap(), patch);
    }
}

#[test]
fn an_invalid_patch_names_its_cause_but_no_operand() {
    let test = r#"{"op":"test","path":"","value":1}"#;
    assert_eq!(Form::of(repeated(test, OPERATIONS_MAX).as_bytes()), Ok(Form::Operations));
    let second = |operation: &str| format!("[{test},{operation}]");
    for (patch, cause) in [
        (r#"{"secret":"#.to_owned(), "not JSON"),
        (r#""secret""#.to_owned(), "a JSON object"),
        (repeated(test, OPERATIONS_MAX + 1), "1001 operations"),
        (" ".repeat(TEXT_BYTES_MAX + 1), "2097153 bytes"),
        (second(r#""secret""#), "operation 1 of the patch is invalid: it is not an object"),
        (second(r#"{"op":"secret","path":""}"#), "`op` is none of"),
        (r#"{"op":"remove","path":"/secret"}"#.to_owned(), "put it in [ ]"),
        (second(r#"{"op":"increment","path":"","value":1,"secret":0}"#), "takes only"),
        (second(r#"{"op":"remove","path":"secret"}"#), "`path` is not a JSON Pointer"),
        (second(r#"{"op":"remove","path":""}"#), "delete the key"),
        (second(r#"{"op":"add","path":"/secret"}"#), "`value` is missing"),
        (second(r#"{"op":"move","from":"/secret","path":"/secret/a"}"#), "into itself"),
        (second(r#"{"op":"increment","path":"","value":"secret"}"#), "`value` is not a number"),
        (second(r#"{"op":"increment","path":"","value":1e-18}"#), "`value` is not a number"),
        (second(r#"{"op":"increment","path":"","value":1,"min":2,"max":1}"#), "greater than"),
    ] {
        let error = Patch::json(&patch).unwrap_err().to_string();
        assert!(error.contains(cause) && !error.contains("secret"), "{error}");
    }
    assert!(!format!("{:?}", Patch::json(r#"{"secret":1}"#).unwrap()).contains("secret"));
}

#[test]
fn a_copy_is_costly_in_any_spelling() {
    assert_eq!(passes(br#"{"status":"paid"}"#), 1);
    for verb in ["copy", r"\u0063opy", r"cop\u0079"] {
        let patch = format!(r#"[{{"op":"{verb}","from":"","path":"/a"}}]"#);
        assert_eq!(patched("{}", &patch).unwrap(), r#"{"a":{}}"#);
        assert_eq!(passes(patch.as_bytes()), usize::MAX);
    }
}
