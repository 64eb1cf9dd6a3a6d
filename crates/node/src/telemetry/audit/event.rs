//! The parts of an audit record: the caller, the action and the outcome.
//!
//! Invariant: every text is truncated, and parameters that are named like secrets are left out.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;

use atoll_protocol::identity::Role;
use atoll_protocol::units::format_span;
use serde::Serialize;
use serde_json::Value;

/// The maximum length of a recorded parameter or error message. It is enough for a topology change of 30 nodes.
const TEXT_BYTES_MAX: usize = 4_096;

/// Parameters whose names end in one of these are never recorded.
const SECRETS: [&str; 5] = ["hash", "password", "secret", "token", "key"];

/// If an action has no explicit object (the thing that it acts on), the first of these parameters that it has becomes its object.
const OBJECTS: [&str; 5] = ["name", "keyspace", "client", "node", "dc"];

/// The sender of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Caller {
    pub(super) protocol: &'static str,
    pub(super) role: Option<Role>,
    pub(super) address: Option<SocketAddr>,
}

/// The requested action.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Action {
    pub(super) name: String,
    pub(super) object: Option<String>,
    pub(super) details: BTreeMap<String, String>,
}

/// How an action ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// It succeeded.
    Ok,
    /// It had no effect.
    Failed(String),
    /// The caller lacks the permission.
    Denied(String),
    /// It may have had all or part of its effect.
    Unknown(String),
}

impl Caller {
    /// Creates a caller. `role` is `None` if the caller is not authenticated.
    pub fn new(protocol: &'static str, role: Option<Role>, address: Option<SocketAddr>) -> Self {
        let canonical =
            |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
        Self { protocol, role, address: address.map(canonical) }
    }
}

impl Action {
    /// An action with a name such as `keyspace.grant`.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), object: None, details: BTreeMap::new() }
    }

    /// Sets its object.
    #[must_use]
    pub fn on(self, object: impl Display) -> Self {
        Self { object: Some(truncated(object.to_string())), ..self }
    }

    /// Adds a parameter.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Display) -> Self {
        self.details.insert(name.to_owned(), truncated(value.to_string()));
        self
    }

    /// Keeps only the action's name and object, so that similar refusals are counted together.
    pub(crate) fn without_details(self) -> Self {
        Self { details: BTreeMap::new(), ..self }
    }

    /// Adds each field of `params` as a parameter, except for secrets and empty lists.
    pub(crate) fn with_all(mut self, params: &impl Serialize) -> Self {
        let mut params: Value = serde_json::to_value(params).unwrap_or_default();
        sanitize(&mut params);
        for (name, value) in params.as_object().into_iter().flatten() {
            self = match value {
                Value::Array(items) if items.is_empty() => self,
                Value::Object(members) if members.is_empty() => self,
                Value::Object(_) if name == "settings" || name == "node" => self.with_all(value),
                other => self.with(name, render(other)),
            };
        }
        self.object =
            self.object.or_else(|| OBJECTS.iter().find_map(|name| self.details.remove(*name)));
        self
    }
}

impl Outcome {
    /// The members `outcome` and `error` of a record.
    pub(super) fn into_members(self) -> (String, Option<String>) {
        let (name, error): (&str, Option<String>) = match self {
            Self::Ok => ("ok", None),
            Self::Failed(error) => ("failed", Some(error)),
            Self::Denied(error) => ("denied", Some(error)),
            Self::Unknown(error) => ("unknown", Some(error)),
        };
        (name.to_owned(), error.map(truncated))
    }
}

/// Any value as plain text, without secrets.
pub(crate) fn describe(value: &impl Serialize) -> String {
    let mut value: Value = serde_json::to_value(value).unwrap_or_default();
    sanitize(&mut value);
    render(&value)
}

/// Writes lists as `a,b`, replication factors as `eu=3`, and structures as `name value, name value`.
fn render(value: &Value) -> String {
    match value {
        Value::Null => "none".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => match items.as_slice() {
            [Value::String(name), Value::Number(number)] => format!("{name}={number}"),
            _ => items.iter().map(render).collect::<Vec<_>>().join(","),
        },
        Value::Object(members) => {
            let members = members
                .iter()
                .map(|(name, value)| format!("{} {}", name.to_lowercase(), render(value)));
            members.collect::<Vec<_>>().join(", ")
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

/// Removes secrets, and writes durations and keyspace IDs as the command line does.
fn sanitize(value: &mut Value) {
    if value.get("nanos").is_some()
        && let Ok(duration) = serde_json::from_value(value.clone())
    {
        *value = format_span(duration).into();
    }
    if let Some(keyspace) = value.get_mut("keyspace")
        && let Some(id) = keyspace.as_u64()
    {
        *keyspace = format!("{id:016x}").into();
    }
    match value {
        Value::Array(items) => items.iter_mut().for_each(sanitize),
        Value::Object(members) => {
            members.retain(|name, _| !SECRETS.iter().any(|secret| name.ends_with(secret)));
            members.values_mut().for_each(sanitize);
        }
        _ => {}
    }
}

fn truncated(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text.push('…');
    }
    text
}
