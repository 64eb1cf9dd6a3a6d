//! What messages about metrics and about traces have in common: who sends them.

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;

/// The node that sends, by its `attributes`.
pub(in crate::telemetry) fn resource<N: AsRef<str>>(attributes: &[(N, String)]) -> Resource {
    let attributes = attributes.iter().map(|(name, text)| text_attribute(name.as_ref(), text));
    Resource { attributes: attributes.collect(), ..Resource::default() }
}

/// The program that sends.
pub(in crate::telemetry) fn scope() -> InstrumentationScope {
    InstrumentationScope {
        name: "atoll".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ..InstrumentationScope::default()
    }
}

pub(in crate::telemetry) fn text_attribute(name: &str, text: &str) -> KeyValue {
    attribute(name, Value::StringValue(text.to_owned()))
}

pub(in crate::telemetry) fn attribute(name: &str, value: Value) -> KeyValue {
    let value = Some(AnyValue { value: Some(value) });
    KeyValue { key: name.to_owned(), value, ..KeyValue::default() }
}
