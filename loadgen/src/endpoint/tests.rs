//! A password reaches the driver, and nothing else.

use super::Endpoint;

#[test]
fn only_the_driver_gets_the_password() {
    let endpoint = Endpoint::try_from("rediss://ada:se%2fcret@cache:6380/2".to_owned()).unwrap();
    assert_eq!(endpoint.with_login().as_str(), "rediss://ada:se%2Fcret@cache:6380/2");
    assert_eq!(serde_json::to_string(&endpoint).unwrap(), r#""rediss://cache:6380/2""#);
    assert_eq!(format!("{endpoint:?}"), "rediss://cache:6380/2");
    assert_eq!(endpoint.redact("-a se/cret -u :se%2fcret@cache"), "-a *** -u :***@cache");
}

#[test]
fn errors_do_not_quote_the_url() {
    for text in [
        "ada:secret@host",
        "redis://:secret/x@host",
        "redis://ada:1/secret@host",
        "http://ada:1/secret@host",
        "redis://host?pass=secret",
        "memcached://:secret@host",
    ] {
        let error = Endpoint::try_from(text.to_owned()).unwrap_err();
        assert!(!error.contains("secret") && error.contains("redis://USER"), "{error}");
    }
}
