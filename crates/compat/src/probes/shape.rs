//! Reduces an output to what scripts depend on: its code, and the names and types in it.

#![expect(
    clippy::indexing_slicing,
    reason = "indexing a JSON value returns null instead of panicking"
)]

use serde_json::{Deserializer, Value};

use crate::listing::Facts;
use crate::programs::Output;

/// Ends the expansion of recursive schemas.
const SCHEMA_DEPTH_MAX: usize = 16;

pub(super) fn facts(output: &Output) -> Facts {
    let mut facts = Facts::from([format!("code: {}", output.code)]);
    if output.body.starts_with("# HELP") {
        output.body.lines().for_each(|line| sample(line, &mut facts));
    } else if output.body.starts_with(['{', '[']) {
        for json in Deserializer::from_str(&output.body).into_iter::<Value>().map_while(Result::ok)
        {
            if json["openapi"].is_string() {
                routes(&json, &mut facts);
            } else {
                facts.extend(json["code"].as_str().map(|code| format!("error code: {code}")));
                members("$", &json, &mut facts);
            }
        }
    }
    facts
}

/// The name and the label names of a Prometheus sample.
fn sample(line: &str, facts: &mut Facts) {
    if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
        let labels = labels.split("\",").filter_map(|label| label.split_once('='));
        facts.extend(labels.map(|(label, _)| format!("{name}{{{label}}}")));
    }
}

/// A null only shows that its member exists.
fn members(path: &str, value: &Value, facts: &mut Facts) {
    let kind = match value {
        Value::Null => "",
        Value::Bool(_) => ": boolean",
        Value::Number(_) => ": number",
        Value::String(_) => ": string",
        Value::Array(_) => ": array",
        Value::Object(_) => ": object",
    };
    facts.insert(format!("{path}{kind}"));
    items(value).for_each(|item| members(&format!("{path}[]"), item, facts));
    entries(value).for_each(|(name, member)| members(&format!("{path}.{name}"), member, facts));
}

/// The operations of an OpenAPI document, with their parameters, statuses, headers and members.
fn routes(document: &Value, facts: &mut Facts) {
    for (path, methods) in entries(&document["paths"]) {
        for (method, operation) in entries(methods) {
            let route = format!("{method} {path}");
            for parameter in items(&operation["parameters"]) {
                let parameter = resolve(document, parameter);
                let need = if parameter["required"] == true { "" } else { ": optional" };
                facts.insert(format!("{route} parameter {}{need}", parameter["name"]));
            }
            // All routes share the error responses, which the probes of errors cover.
            let responses =
                entries(&operation["responses"]).filter(|(status, _)| status.starts_with('2'));
            for (name, body) in
                responses.chain(operation.get("requestBody").map(|body| ("body", body)))
            {
                let prefix = format!("{route} {name}");
                let body = resolve(document, body);
                facts.extend(entries(&body["headers"]).map(|(name, _)| format!("{prefix} {name}")));
                let json = &body["content"]["application/json"]["schema"];
                schema(document, &format!("{prefix} $"), json, 0, facts);
                facts.insert(prefix);
            }
        }
    }
}

fn schema(document: &Value, path: &str, node: &Value, depth: usize, facts: &mut Facts) {
    let node = resolve(document, node);
    if depth == SCHEMA_DEPTH_MAX || node.is_null() {
        return;
    }
    for (name, property) in entries(&node["properties"]) {
        let path = format!("{path}.{name}");
        schema(document, &path, property, depth + 1, facts);
        facts.insert(path);
    }
    let values = items(&node["enum"]).chain(node.get("const"));
    facts.extend(values.map(|value| format!("{path} = {value}")));
    schema(document, &format!("{path}[]"), &node["items"], depth + 1, facts);
    for choice in ["oneOf", "anyOf", "allOf"].into_iter().flat_map(|key| items(&node[key])) {
        schema(document, path, choice, depth + 1, facts);
    }
}

fn resolve<'a>(document: &'a Value, node: &'a Value) -> &'a Value {
    let pointer = node["$ref"].as_str().and_then(|target| target.strip_prefix('#'));
    pointer.and_then(|pointer| document.pointer(pointer)).unwrap_or(node)
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn entries(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    value.as_object().into_iter().flatten().map(|(name, member)| (name.as_str(), member))
}
