//! One page of a query, and the list of a keyspace's indexes.
//!
//! Invariant: numbers reach the node as they were written, without rounding to floating point.

use std::borrow::Cow;

use atoll_admin::documents::indexes::{self, IndexReport};
use atoll_client::{Client, Keyspace, Name};
use atoll_protocol::index::Bounds;
use atoll_protocol::limits::INDEX_FIELDS_MAX;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::body::{bytes_of, parse_object};
use super::params::{Options, Param};
use super::problem::Problem;
use super::reply::Reply;
use super::scan;

const EXAMPLE: &str = r#"{"eq": [7], "gte": "2027-01"}"#;

/// Selects values by their fields. `gt`, `gte`, `lt`, `lte` and `prefix` apply to the first field without an `eq`.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct QueryRequest {
    /// The key group, as UTF-8. An index of groups needs one, and others refuse it.
    group: Option<String>,
    /// The key group in base64, instead of `group`.
    group_base64: Option<String>,
    /// The values of the leading fields.
    #[schemars(length(max = INDEX_FIELDS_MAX))]
    eq: Vec<Operand>,
    /// An exclusive lower bound.
    #[serde(deserialize_with = "given")]
    #[schemars(with = "Operand")]
    gt: Option<Operand>,
    /// An inclusive lower bound.
    #[serde(deserialize_with = "given")]
    #[schemars(with = "Operand")]
    gte: Option<Operand>,
    /// An exclusive upper bound.
    #[serde(deserialize_with = "given")]
    #[schemars(with = "Operand")]
    lt: Option<Operand>,
    /// An inclusive upper bound.
    #[serde(deserialize_with = "given")]
    #[schemars(with = "Operand")]
    lte: Option<Operand>,
    /// The beginning of a `string` or `bytes` field.
    #[serde(deserialize_with = "given")]
    #[schemars(with = "Operand")]
    prefix: Option<Operand>,
    /// As the parameter `cursor`. A cursor contains indexed fields, so it may be too long or too private for a URL.
    cursor: Option<String>,
}

/// The text of a string, or the source text of a number or boolean. The node parses it by the type of its field.
#[derive(Deserialize)]
#[serde(try_from = "Box<RawValue>")]
struct Operand(String);

/// The secondary indexes of a keyspace.
#[derive(Serialize, JsonSchema)]
pub(super) struct Indexes {
    /// Sorted by name.
    indexes: Vec<IndexReport>,
}

pub(super) async fn serve(
    keyspace: Keyspace,
    options: &mut Options,
    body: &[u8],
) -> Result<Reply, Problem> {
    let mut request = QueryRequest::parse(body)?;
    if let Some(cursor) = request.cursor.take() {
        if options.scan.cursor.is_some() {
            return Err(Problem::invalid("`cursor` is given twice"));
        }
        options.set(Param::Cursor, cursor.as_bytes())?;
    }
    let query = keyspace.query(&options.scan.index).within(request.into_bounds()?);
    scan::page(query.into_scan(), options).await
}

pub(super) async fn list(client: &Client, keyspace: &str) -> Result<Reply, Problem> {
    let name = Name::new(keyspace).map_err(|error| Problem::invalid(error.to_string()))?;
    let definitions = client.indexes(keyspace).await?;
    Ok(Reply::json(&Indexes { indexes: indexes::reports(client, &[(name, definitions)]).await? }))
}

impl QueryRequest {
    fn parse(body: &[u8]) -> Result<Self, Problem> {
        if body.is_empty() { Ok(Self::default()) } else { parse_object(body, EXAMPLE) }
    }

    fn into_bounds(self) -> Result<Bounds, Problem> {
        let mut bounds = Bounds::default();
        if self.group.is_some() || self.group_base64.is_some() {
            bounds.group = Some(bytes_of("group", self.group, self.group_base64)?.into());
        }
        bounds.eq = self.eq.into_iter().map(|operand| operand.0).collect();
        [bounds.gt, bounds.gte, bounds.lt, bounds.lte, bounds.prefix] =
            [self.gt, self.gte, self.lt, self.lte, self.prefix].map(|bound| Some(bound?.0));
        Ok(bounds)
    }
}

impl TryFrom<Box<RawValue>> for Operand {
    type Error = &'static str;

    fn try_from(operand: Box<RawValue>) -> Result<Self, Self::Error> {
        match operand.get().as_bytes().first() {
            Some(b'"') => serde_json::from_str(operand.get())
                .map(Self)
                .map_err(|_| "an operand is not valid Unicode"),
            Some(b'n' | b'[' | b'{') => Err("an operand must be a string, a number or a boolean"),
            _ => Ok(Self(operand.get().to_owned())),
        }
    }
}

impl JsonSchema for Operand {
    fn schema_name() -> Cow<'static, str> {
        "Operand".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        schemars::json_schema!({
            "description": "It is parsed by the type of its field. A number keeps all its digits, and bytes are in base64.",
            "type": ["string", "number", "boolean"],
        })
    }
}

/// Refuses `null`. It stands for a bound that the caller lacks, and would widen the query.
fn given<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Operand>, D::Error> {
    Operand::deserialize(from).map(Some)
}
