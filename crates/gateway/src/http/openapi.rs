//! Generates the OpenAPI document from the endpoint table, the error codes and the JSON types.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::limits::NAME_BYTES_MAX;
use hyper::Method;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use super::batch::{Batch, BatchResults, patch_schema};
use super::changes::{ChangesPage, ChangesRequest};
use super::cluster::{Keyspace, Keyspaces, Status};
use super::console::{ConsoleSession, SESSION_PATH};
use super::edit::{EditRequest, EditResult};
use super::endpoints::{ENDPOINTS, Endpoint, Operation};
use super::params::{HEADER_PREFIX, Param};
use super::preconditions::IDEMPOTENCY_KEY;
use super::problem::{Code, Problem};
use super::query::{Indexes, QueryRequest};
use super::reply::{BINARY, CONTEXT, EXPIRES_AT, FLAGS, JSON, PROBLEM, SESSION, SIBLINGS, TYPE};
use super::scan::Page;
use crate::console::{Input, Route};

/// One operation of the document.
struct Described {
    method: Method,
    path: &'static str,
    id: String,
    summary: String,
    parameters: Vec<Value>,
    body: Option<Value>,
    success: (u16, Value),
}

pub(super) fn document(routes: &[Route]) -> Value {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .with_transform(RecursiveTransform(remove_default));
    // In a reply, a member that may be null is still required.
    let mut replies = settings.clone().for_serialize().into_generator();
    let mut schemas = settings.into_generator();
    let errors = json!({"Error": error_response(&mut schemas)});
    let mut paths = BTreeMap::<_, BTreeMap<_, _>>::new();
    let mut all = Vec::from(ENDPOINTS.map(|endpoint| of_endpoint(endpoint, &mut schemas)));
    all.extend(of_sessions(&mut schemas));
    all.extend(routes.iter().map(|route| of_route(route, &mut schemas, &mut replies)));
    let tags: BTreeSet<&str> = all.iter().map(|described| tag_of(described.path)).collect();
    let tags: Vec<Value> = tags.into_iter().map(|name| json!({"name": name})).collect();
    for Described { method, path, id, summary, parameters, body, success } in all {
        let error = json!({"$ref": "#/components/responses/Error"});
        let responses = [(success.0.to_string(), success.1), ("default".to_owned(), error)];
        let mut described = BTreeMap::from([
            ("operationId", json!(id)),
            ("tags", json!([tag_of(path)])),
            ("summary", json!(summary)),
            ("parameters", json!(parameters)),
            ("responses", json!(BTreeMap::from_iter(responses))),
        ]);
        described.extend(body.map(|body| ("requestBody", body)));
        paths.entry(path).or_default().insert(method.as_str().to_lowercase(), described);
    }
    let mut definitions = replies.take_definitions(true);
    definitions.extend(schemas.take_definitions(true));
    let password = json!({"type": "http", "scheme": "bearer", "description": "From `atoll password create NAME`, or the token of a console session."});
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Atoll",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The HTTP API of Atoll, a geo-replicated key-value store.",
        },
        "security": [{"password": []}],
        "tags": tags,
        "paths": paths,
        "components": {
            "securitySchemes": {"password": password},
            "responses": errors,
            "schemas": definitions,
        },
    })
}

fn of_endpoint(endpoint: Endpoint, schemas: &mut SchemaGenerator) -> Described {
    let operation = endpoint.operation;
    let suffix = if endpoint.params().contains(&Param::Key) { "ByQuery" } else { "" };
    Described {
        method: operation.method(),
        path: endpoint.path,
        id: format!("{}{suffix}", operation.name()),
        summary: operation.summary().to_owned(),
        parameters: parameters(endpoint),
        success: success(operation, schemas),
        body: request_body(operation, schemas),
    }
}

fn of_sessions(schemas: &mut SchemaGenerator) -> [Described; 3] {
    let session = json_success(schemas.subschema_for::<ConsoleSession>().into());
    let closed = (204, json!({"description": "The session has ended."}));
    [
        (
            Method::POST,
            "login",
            "Exchange a password or a login link for a console session",
            session.clone(),
        ),
        (Method::GET, "session", "Show the caller's console session", session),
        (Method::DELETE, "logout", "End the caller's console session", closed),
    ]
    .map(|(method, id, summary, success)| Described {
        method,
        path: SESSION_PATH,
        id: format!("console_{id}"),
        summary: summary.to_owned(),
        parameters: Vec::new(),
        body: None,
        success,
    })
}

fn of_route(
    route: &Route,
    schemas: &mut SchemaGenerator,
    replies: &mut SchemaGenerator,
) -> Described {
    let mut parameters = name_parameters(route.path);
    let mut body: Option<Value> = None;
    match route.input {
        Input::Nothing => {}
        Input::Key => parameters.push(
            json!({"name": "key", "in": "query", "required": true, "schema": Param::Key.schema()}),
        ),
        Input::Query(schema) => {
            let schema = schema(schemas);
            let fields = schema.get("properties").and_then(Value::as_object).into_iter().flatten();
            parameters.extend(
                fields.map(|(name, schema)| json!({"name": name, "in": "query", "schema": schema})),
            );
        }
        Input::Json(schema) => {
            body = Some(json!({"required": true, "content": {JSON: {"schema": schema(schemas)}}}));
        }
    }
    Described {
        method: route.method.clone(),
        path: route.path,
        id: route.name.to_owned(),
        summary: format!(
            "{}{}",
            route.summary,
            if route.needs_admin { ". Needs an admin" } else { "" }
        ),
        parameters,
        body,
        success: json_success((route.reply)(replies).into()),
    }
}

/// The names of the keyspace and the index in `path`.
fn name_parameters(path: &str) -> Vec<Value> {
    let pattern = format!("^[A-Za-z0-9][A-Za-z0-9._-]{{0,{}}}$", NAME_BYTES_MAX - 1);
    let schema = json!({"type": "string", "pattern": pattern});
    let names = [("keyspace", "default"), ("index", "by_customer")].into_iter();
    names
        .filter(|(name, _)| path.contains(&format!("{{{name}}}")))
        .map(|(name, example)| json!({"name": name, "in": "path", "required": true, "schema": schema, "example": example}))
        .collect()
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
    let mut all = name_parameters(endpoint.path);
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
    if endpoint.operation.takes_request_id() || endpoint.operation == Operation::Batch {
        all.push(json!({
            "name": IDEMPOTENCY_KEY,
            "in": "header",
            "description": "A version 7 UUID from the last ten minutes. In a merged keyspace, additions with the same one count once. In a serial keyspace, a repeated `add` or atomic batch gets the first result. Any other request whose repeat would apply again refuses it.",
            "schema": {"type": "string", "format": "uuid"},
        }));
    }
    if endpoint.operation.takes_condition() {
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
        Operation::Changes => {
            Some(json!({"content": {JSON: {"schema": schemas.subschema_for::<ChangesRequest>()}}}))
        }
        Operation::Query => {
            Some(json!({"content": {JSON: {"schema": schemas.subschema_for::<QueryRequest>()}}}))
        }
        Operation::Patch => {
            Some(json!({"required": true, "content": {JSON: {"schema": patch_schema(schemas)}}}))
        }
        Operation::Edit => Some(
            json!({"required": true, "content": {JSON: {"schema": schemas.subschema_for::<EditRequest>()}}}),
        ),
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
            headers.insert(FLAGS.to_string(), header("The memcached flags, unless they are 0."));
            headers.insert(TYPE.to_string(), header("For a collection: hash, set, list or zset."));
            let collection = json!({"schema": schemas.subschema_for::<super::json::Value>()});
            let mut content = binary();
            content.insert(JSON, collection);
            let description = "The bytes of a string, or with `types=true` a collection as JSON.";
            return (
                200,
                json!({"description": description, "headers": headers, "content": content}),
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
        Operation::Patch => {
            return (
                200,
                json!({"description": "The new value.", "headers": headers, "content": binary()}),
            );
        }
        Operation::Add => {
            let headers = json!({
                "atoll-sum": header("The sum as text, since some JSON parsers round above 2^53."),
                "atoll-repeated": header("Whether the `Idempotency-Key` was already counted. A serial addition with one omits this header."),
            });
            let content = json!({JSON: {"schema": schemas.subschema_for::<i64>()}});
            return (
                200,
                json!({"description": "The sum.", "headers": headers, "content": content}),
            );
        }
        Operation::Lookup => schemas.subschema_for::<super::lookup::LookupResult>(),
        Operation::Edit => schemas.subschema_for::<EditResult>(),
        Operation::Batch => schemas.subschema_for::<BatchResults>(),
        Operation::Scan | Operation::Query => schemas.subschema_for::<Page>(),
        Operation::Indexes => schemas.subschema_for::<Indexes>(),
        Operation::Changes => schemas.subschema_for::<ChangesPage>(),
        Operation::Keyspaces => schemas.subschema_for::<Keyspaces>(),
        Operation::Keyspace => schemas.subschema_for::<Keyspace>(),
        Operation::Status => schemas.subschema_for::<Status>(),
    };
    json_success(schema.into())
}

fn json_success(schema: Value) -> (u16, Value) {
    (200, json!({"description": "Success.", "content": {JSON: {"schema": schema}}}))
}

/// The response that all operations share for their errors.
fn error_response(schemas: &mut SchemaGenerator) -> Value {
    let codes =
        Code::ALL.iter().map(|code| format!("{} ({})", code.name(), code.status().as_u16()));
    let description = format!(
        "An error. Codes and their statuses: {}. Status 431 has no body: the URL and headers exceed 32 KiB.",
        codes.collect::<Vec<_>>().join(", ")
    );
    let content = json!({PROBLEM: {"schema": schemas.subschema_for::<Problem>()}});
    let headers = json!({"retry-after": header("Seconds to wait, if a retry can help.")});
    json!({"description": description, "headers": headers, "content": content})
}

/// Some generators make a member with a default required.
fn remove_default(schema: &mut Schema) {
    schema.remove("default");
}

/// The group of a route, by which generators split or filter their output.
fn tag_of(path: &str) -> &str {
    match path.split('/').nth(2) {
        _ if path.starts_with("/v1/keyspaces/{keyspace}/") => "data",
        Some("keyspaces" | "status") | None => "cluster",
        Some(group) => group,
    }
}

fn header(description: &str) -> Value {
    json!({"description": description, "schema": {"type": "string"}})
}

fn binary() -> BTreeMap<&'static str, Value> {
    BTreeMap::from([(BINARY, json!({"schema": {"type": "string", "format": "binary"}}))])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_suits_code_generators() {
        let document: Value = document(&[]);
        let paths = document["paths"].as_object().unwrap().values();
        for operation in paths.flat_map(|methods| methods.as_object().unwrap().values()) {
            let tag = json!({"name": operation["tags"][0]});
            assert!(document["tags"].as_array().unwrap().contains(&tag), "{operation}");
            assert_eq!(operation["responses"].as_object().unwrap().len(), 2);
            let error = operation["responses"]["default"]["$ref"].as_str().unwrap();
            assert!(document.pointer(error.trim_start_matches('#')).is_some());
        }
        let schemas: &Value = &document["components"]["schemas"];
        assert!(!schemas.to_string().contains(r#""default":"#));
        assert_eq!(schemas["BatchOperation"]["required"], json!(["op"]));
    }
}
