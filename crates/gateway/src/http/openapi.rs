//! Generates the OpenAPI document from the endpoint table, the error codes and the JSON types.

use std::collections::BTreeMap;

use atoll_protocol::limits::NAME_BYTES_MAX;
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::batch::{Batch, BatchResults};
use super::cluster::{Keyspace, Keyspaces, Status};
use super::endpoints::{ENDPOINTS, Endpoint, Operation};
use super::params::{HEADER_PREFIX, Param};
use super::problem::{Code, Problem};
use super::reply::{BINARY, CONTEXT, EXPIRES_AT, JSON, PROBLEM, SESSION, SIBLINGS};
use super::scan::Page;

pub(super) fn document() -> Value {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut schemas = settings.into_generator();
    let errors = error_responses(&mut schemas);
    let mut paths = BTreeMap::<_, BTreeMap<_, _>>::new();
    for endpoint in ENDPOINTS {
        let operation = endpoint.operation;
        let reference =
            |status: &u16| (*status, json!({"$ref": format!("#/components/responses/{status}")}));
        let responses = errors.keys().map(reference).chain([success(operation, &mut schemas)]);
        let suffix = if endpoint.params().contains(&Param::Key) { "ByQuery" } else { "" };
        let mut described = BTreeMap::from([
            ("operationId", json!(format!("{}{suffix}", operation.name()))),
            ("summary", json!(operation.summary())),
            ("parameters", json!(parameters(endpoint))),
            ("responses", json!(BTreeMap::from_iter(responses))),
        ]);
        described.extend(request_body(operation, &mut schemas).map(|body| ("requestBody", body)));
        paths
            .entry(endpoint.path)
            .or_default()
            .insert(operation.method().as_str().to_lowercase(), described);
    }
    let password = json!({"type": "http", "scheme": "bearer", "description": "From `atoll password create NAME`."});
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Atoll",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The HTTP API of Atoll, a geo-replicated key-value store.",
        },
        "security": [{"password": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {"password": password},
            "responses": errors,
            "schemas": schemas.take_definitions(true),
        },
    })
}

fn parameters(endpoint: Endpoint) -> Vec<Value> {
    let is_required = |param| {
        param == Param::Key || (param, endpoint.operation) == (Param::Ttl, Operation::Touch)
    };
    let describe = |param: Param, location: &str, prefix: &str| {
        json!({
            "name": format!("{prefix}{}", param.name()),
            "in": location,
            "required": is_required(param),
            "description": param.description(),
            "schema": param.schema(),
        })
    };
    let mut all = Vec::new();
    if endpoint.path.contains("{keyspace}") {
        let pattern = format!("^[A-Za-z0-9][A-Za-z0-9._-]{{0,{}}}$", NAME_BYTES_MAX - 1);
        let schema = json!({"type": "string", "pattern": pattern});
        all.push(json!({"name": "keyspace", "in": "path", "required": true, "schema": schema, "example": "default"}));
    }
    if endpoint.has_key_in_path() {
        all.push(describe(Param::Key, "path", ""));
    }
    for &param in endpoint.params() {
        all.push(describe(param, "query", ""));
        // OpenAPI cannot require one of two parameters.
        if param.has_header() && !is_required(param) {
            all.push(describe(param, "header", HEADER_PREFIX));
        }
    }
    if matches!(endpoint.operation, Operation::Put | Operation::Delete) {
        for (name, pattern, description) in [
            (
                "if-match",
                r#"^(\*|"?[0-9]{1,19}"?)$"#,
                "Serial keyspaces: write only if the key has this ETag, or with `*` any value.",
            ),
            (
                "if-none-match",
                r"^\*$",
                "Serial keyspaces: write only if the key has no value. Excludes `if-match`.",
            ),
        ] {
            let schema = json!({"type": "string", "pattern": pattern});
            all.push(
                json!({"name": name, "in": "header", "description": description, "schema": schema}),
            );
        }
    }
    all
}

fn request_body(operation: Operation, schemas: &mut SchemaGenerator) -> Option<Value> {
    match operation {
        Operation::Put => {
            Some(json!({"description": "The value; it may be empty.", "content": binary()}))
        }
        Operation::Batch => Some(
            json!({"required": true, "content": {JSON: {"schema": schemas.subschema_for::<Batch<'_>>()}}}),
        ),
        _ => None,
    }
}

fn success(operation: Operation, schemas: &mut SchemaGenerator) -> (u16, Value) {
    let mut headers = BTreeMap::from([
        (CONTEXT.to_string(), header("The context for the next write of this key.")),
        ("etag".to_owned(), header("The version of the value, in a serial keyspace.")),
        (SESSION.to_string(), header("The session for the next request, if this one had one.")),
    ]);
    let schema = match operation {
        Operation::Get | Operation::Touch => {
            headers.insert(
                EXPIRES_AT.to_string(),
                header("When the value expires (RFC 3339), if it has a TTL."),
            );
            return (
                200,
                json!({"description": "The value.", "headers": headers, "content": binary()}),
            );
        }
        Operation::Put | Operation::Delete => {
            if operation == Operation::Put {
                headers.insert(
                    SIBLINGS.to_string(),
                    header("The number of values that the key has now."),
                );
            }
            return (
                204,
                json!({"description": "The write has met its consistency level.", "headers": headers}),
            );
        }
        Operation::Add => schemas.subschema_for::<i64>(),
        Operation::Batch => schemas.subschema_for::<BatchResults>(),
        Operation::Scan => schemas.subschema_for::<Page>(),
        Operation::Keyspaces => schemas.subschema_for::<Keyspaces>(),
        Operation::Keyspace => schemas.subschema_for::<Keyspace>(),
        Operation::Status => schemas.subschema_for::<Status>(),
    };
    (200, json!({"description": "Success.", "content": {JSON: {"schema": schema}}}))
}

fn error_responses(schemas: &mut SchemaGenerator) -> BTreeMap<u16, Value> {
    let mut codes = BTreeMap::<_, Vec<_>>::new();
    for code in Code::ALL {
        codes.entry(code.status().as_u16()).or_default().push(code.name());
    }
    let content = json!({PROBLEM: {"schema": schemas.subschema_for::<Problem>()}});
    let headers = json!({"retry-after": header("Seconds to wait, if a retry can help.")});
    let describe = |(status, names): (u16, Vec<&str>)| {
        let description = format!("Error codes: {}.", names.join(", "));
        (status, json!({"description": description, "headers": headers, "content": content}))
    };
    let too_long = (431, json!({"description": "The URL and headers exceed 32 KiB."}));
    codes.into_iter().map(describe).chain([too_long]).collect()
}

fn header(description: &str) -> Value {
    json!({"description": description, "schema": {"type": "string"}})
}

fn binary() -> Value {
    json!({BINARY: {"schema": {"type": "string", "format": "binary"}}})
}
