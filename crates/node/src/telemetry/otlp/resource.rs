//! The identity of the sender, which metrics and traces share.

use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};

/// The node, by its `attributes`. `OTEL_RESOURCE_ATTRIBUTES` and `OTEL_SERVICE_NAME` override them.
pub(crate) fn resource<N: AsRef<str>>(attributes: &[(N, String)]) -> Resource {
    let own =
        attributes.iter().map(|(name, text)| KeyValue::new(name.as_ref().to_owned(), text.clone()));
    Resource::builder_empty()
        .with_attributes(own)
        .with_detectors(&[
            Box::new(TelemetryResourceDetector),
            Box::new(EnvResourceDetector::new()),
        ])
        .with_attributes(
            variable("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name)),
        )
        .build()
}

/// The program.
pub(crate) fn scope() -> InstrumentationScope {
    InstrumentationScope::builder("atoll").with_version(env!("CARGO_PKG_VERSION")).build()
}

/// An environment variable. By the specification, an empty one is unset.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
