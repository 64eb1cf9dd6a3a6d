//! Routes for the access, activity and audit log of clients.
//!
//! Invariant: all are for admins only, because they name other clients, their keyspaces and their keys.

use atoll_admin::documents::access::{self, AccessDocument};
use atoll_admin::documents::audit::{self, AuditDocument, AuditFilter};
use atoll_admin::documents::top::{self, TopDocument};
use atoll_gateway::console::{Call, Route, RouteError};
use atoll_protocol::units::{Precision, format_timestamp, parse_timestamp};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::route::{Reply, get};

const LIMIT_DEFAULT: usize = 100;

/// Bounds the size of a reply, which is built in memory.
const LIMIT_MAX: usize = 1_000;

const OUTCOMES: [&str; 5] = ["ok", "failed", "denied", "unknown", "started"];

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AuditQuery {
    /// Start time (inclusive), as RFC 3339 in UTC.
    since: Option<String>,
    /// End time (exclusive), as RFC 3339 in UTC.
    until: Option<String>,
    /// The caller's name.
    caller: Option<String>,
    /// A prefix of the action, such as `keyspace.`.
    action: Option<String>,
    /// The name of a keyspace, client or node.
    object: Option<String>,
    /// `ok`, `failed`, `denied`, `unknown` or `started`.
    outcome: Option<String>,
    /// The maximum number of records. The default is 100.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<usize>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TopQuery {
    /// The maximum length of each list. The default is 100.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<usize>,
}

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        get("/v1/admin/access", "access", "List grants, passwords and rate limits", access),
        get("/v1/admin/audit", "audit", "Search the audit log, like `atoll audit`", audit)
            .with_query::<AuditQuery>(),
        get(
            "/v1/admin/top",
            "top",
            "Show the busiest clients, keyspaces and keys, like `atoll top`",
            top,
        )
        .with_query::<TopQuery>(),
    ];
    routes.map(Route::for_admins).into()
}

async fn access(call: Call) -> Reply<AccessDocument> {
    Ok(access::fetch(&call.client).await?)
}

async fn audit(call: Call) -> Reply<AuditDocument> {
    let query: AuditQuery = call.query()?;
    if query.outcome.as_deref().is_some_and(|outcome| !OUTCOMES.contains(&outcome)) {
        return Err(RouteError::Invalid(format!(
            "`outcome` must be one of {}",
            OUTCOMES.join(", ")
        )));
    }
    let mut filter = AuditFilter::default();
    filter.since = query.since.map(|text| time("since", &text)).transpose()?;
    filter.until = query.until.map(|text| time("until", &text)).transpose()?;
    filter.caller = query.caller;
    filter.action = query.action;
    filter.object = query.object;
    filter.outcome = query.outcome;
    Ok(audit::fetch(&call.client, filter, limit(query.limit)?).await?)
}

async fn top(call: Call) -> Reply<TopDocument> {
    let query: TopQuery = call.query()?;
    Ok(top::fetch(&call.client, limit(query.limit)?).await?)
}

fn limit(wanted: Option<usize>) -> Result<usize, RouteError> {
    match wanted.unwrap_or(LIMIT_DEFAULT) {
        limit @ 1..=LIMIT_MAX => Ok(limit),
        _ => Err(RouteError::Invalid(format!("`limit` must be from 1 to {LIMIT_MAX}"))),
    }
}

/// Nodes compare times as text, so they need the precision of the records.
fn time(parameter: &str, text: &str) -> Result<String, RouteError> {
    let time = parse_timestamp(text)
        .map_err(|error| RouteError::Invalid(format!("`{parameter}` is not valid: {error}")))?;
    Ok(format_timestamp(time, Precision::Micros))
}
