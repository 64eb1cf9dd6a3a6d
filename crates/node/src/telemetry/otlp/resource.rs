//! The identity of the sender, which metrics and traces share.

use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use percent_encoding::percent_decode_str;

/// The node, by its `attributes`. `OTEL_RESOURCE_ATTRIBUTES` and `OTEL_SERVICE_NAME` override them.
pub(crate) fn resource<N: AsRef<str>>(attributes: &[(N, String)]) -> Resource {
    let own =
        attributes.iter().map(|(name, text)| KeyValue::new(name.as_ref().to_owned(), text.clone()));
    Resource::builder_empty()
        .with_attributes(own)
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(parse_attributes(
            &variable("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default(),
        ))
        .with_attributes(
            variable("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name)),
        )
        .build()
}

/// Parses `name=value,name=value`. The SDK's detector omits the percent-decoding that the specification requires.
pub(super) fn parse_attributes(text: &str) -> Vec<KeyValue> {
    let decode = |part: &str| percent_decode_str(part.trim()).decode_utf8_lossy().into_owned();
    text.split(',')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| KeyValue::new(decode(name), decode(value)))
        .collect()
}

/// The instrumentation scope: Atoll's name and version.
pub(crate) fn scope() -> InstrumentationScope {
    InstrumentationScope::builder("atoll").with_version(env!("CARGO_PKG_VERSION")).build()
}

/// An environment variable. By the specification, an empty one is unset.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
