//! Which changes of an output are breaks.

use super::{Listing, Output, shape};

const JSON: &str = r#"{"nodes": [{"id": "a", "rtt": null, "keys": 1}], "code": "denied"}"#;
const METRICS: &str = "# HELP up Up\nup{node=\"a\",dc=\"eu\"} 1";
const OPENAPI: &str = r##"{"openapi": "3", "Page": {"properties": {"cursor": {}}},
    "paths": {"/scan": {"get": {"parameters": [{"name": "limit", "required": false}],
    "responses": {"200": {"content": {"application/json": {"schema": {"$ref": "#/Page"}}}}}}}}}"##;

fn list(code: i32, body: &str) -> Listing {
    let mut listing = Listing::default();
    listing.add("probe", shape::facts(&Output { code, body: body.into(), stderr: String::new() }));
    listing
}

#[test]
fn a_changed_exit_code_is_rejected() {
    assert_eq!(list(3, "").breaks(&list(2, "")), ["probe: `code: 3` became `code: 2`"]);
}

#[test]
fn only_breaking_changes_are_rejected() {
    for (body, from, to, is_break) in [
        (JSON, "1", r#"2, "new": 3"#, false),
        (JSON, "null", "5", false),
        (JSON, "rtt", "rtt_ms", true),
        (JSON, "1", r#""1""#, true),
        (JSON, "denied", "forbidden", true),
        (METRICS, "eu", "us\",rack=\"b", false),
        (METRICS, "up", "alive", true),
        (METRICS, "dc", "region", true),
        (OPENAPI, "Page", "ScanPage", false),
        (OPENAPI, "/scan", "/list", true),
        (OPENAPI, "cursor", "next", true),
        (OPENAPI, "false", "true", true),
    ] {
        let breaks = list(0, body).breaks(&list(0, &body.replace(from, to)));
        assert_eq!(!breaks.is_empty(), is_break, "{from} to {to}: {breaks:?}");
    }
}
