//! Queries and headers as clients send them.

use super::*;

fn parse(query: &str, headers: &[(&str, &str)]) -> Result<Options, Problem> {
    let headers =
        headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
    Options::parse(
        &[Param::Key, Param::Level, Param::Ttl, Param::Context],
        query,
        &headers.collect(),
    )
}

#[test]
fn the_query_is_form_encoded_and_overrides_headers() {
    let headers = [("Atoll-TTL", "90"), ("Atoll-Level", "one"), ("traceparent", "invalid")];
    let options = parse("key=a+b%2B%ff/..&level=LOCAL_QUORUM+1&context=none", &headers).unwrap();
    assert_eq!(options.key.unwrap(), b"a b+\xff/..");
    assert_eq!(options.level, Some(Level::LocalQuorumPlus(1)));
    assert_eq!((options.ttl, options.replaces), (Some(Duration::from_secs(90)), Replaces::Nothing));
}

#[test]
fn no_mistake_is_ignored() {
    for query in [
        "tll=5",
        "limit=5",
        "ttl=5&ttl=6",
        "ttl",
        "ttl=0",
        "ttl=-1",
        "ttl=1.5",
        "ttl=99999999999999999999d",
        "key=50%",
        "level=MOST",
        "context=x",
    ] {
        assert_eq!(parse(query, &[]).unwrap_err().code, "invalid-request", "{query}");
    }
    assert_eq!(parse("", &[("Atoll-Tll", "5")]).unwrap_err().code, "invalid-request");
    assert_eq!(parse("context=AQcAAAAAAAAAAAEA", &[]).unwrap_err().code, "token-mismatch");
}
