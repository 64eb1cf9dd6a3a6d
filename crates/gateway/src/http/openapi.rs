//! Generates the OpenAPI document from the endpoint table, the error codes and the JSON types.

use std::collections::BTreeMap;

use atoll_protocol::limits::NAME_BYTES_MAX;
use hyper::Method;
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::batch::{Batch, BatchResults};
use super::changes::{ChangesPage, ChangesRequest};
use super::cluster::{Keyspace, Keyspaces, Status};
use super::console::{ConsoleSession, SESSION_PATH};
use super::edit::{EditRequest, EditResult};
use super::endpoints::{ENDPOINTS, Endpoint, Operation};
use super::params::{HEADER_PREFIX, Param};
use super::preconditions::IDEMPOTENCY_KEY;
use super::problem::{Code, Problem};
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
        .with(|settings| settings.definitions_path = "/components/schemas".into());
    // In a reply, a member that may be null is still required.
    let mut replies = settings.clone().for_serialize().into_generator();
    let mut schemas = settings.into_generator();
    let errors = error_responses(&mut schemas);
    let mut paths = BTreeMap::<_, BTreeMap<_, _>>::new();
    let mut all = Vec::from(ENDPOINTS.map(|endpoint| of_endpoint(endpoint, &mut schemas)));
    all.extend(of_sessions(&mut schemas));
    all.extend(routes.iter().map(|route| of_route(route, &mut schemas, &mut replies)));
    for Described { method, path, id, summary, parameters, body, success } in all {
        let reference =
            |status: &u16| (*status, json!({"$ref": format!("#/components/responses/{status}")}));
        let responses = errors.keys().map(reference).chain([success]);
        let mut described = BTreeMap::from([
            ("operationId", json!(id)),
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
    let mut parameters = Vec::from_iter(keyspace_parameter(route.path));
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

fn keyspace_parameter(path: &str) -> Option<Value> {
    let pattern = format!("^[A-Za-z0-9][A-Za-z0-9._-]{{0,{}}}$", NAME_BYTES_MAX - 1);
    let schema = json!({"type": "string", "pattern": pattern});
    let parameter = json!({"name": "keyspace", "in": "path", "required": true, "schema": schema, "example": "default"});
    path.contains("{keyspace}").then_some(parameter)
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
    let mut all = Vec::from_iter(keyspace_parameter(endpoint.path));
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
    if endpoint.operation.takes_request_id() {
        all.push(json!({
            "name": IDEMPOTENCY_KEY,
            "in": "header",
            "description": "Merged keyspaces: a version 7 UUID from the last ten minutes. Additions with the same one count once. In a serial keyspace, `add` ignores it and `edit` refuses it.",
            "schema": {"type": "string", "format": "uuid"},
        }));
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
        Operation::Changes => {
            Some(json!({"content": {JSON: {"schema": schemas.subschema_for::<ChangesRequest>()}}}))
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
        Operation::Add => schemas.subschema_for::<i64>(),
        Operation::Edit => schemas.subschema_for::<EditResult>(),
        Operation::Batch => schemas.subschema_for::<BatchResults>(),
        Operation::Scan => schemas.subschema_for::<Page>(),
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

fn binary() -> BTreeMap<&'static str, Value> {
    BTreeMap::from([(BINARY, json!({"schema": {"type": "string", "format": "binary"}}))])
}
