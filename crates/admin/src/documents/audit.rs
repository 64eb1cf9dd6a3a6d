//! The merged audit log of all nodes.

use std::collections::{BTreeMap, BTreeSet};

use atoll_client::{Client, Error, Name};
use atoll_protocol::wire::NodeReply;
use atoll_protocol::wire::methods::{AuditPage, AuditRecord, GetAudit};
use schemars::JsonSchema;
use serde::Serialize;

pub use atoll_protocol::wire::methods::AuditFilter;

/// Audit records of all nodes.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct AuditDocument {
    /// Newest first.
    pub records: Vec<AuditEvent>,
    /// Whether older records match too.
    pub more: bool,
    /// Why records may be missing.
    pub problems: Vec<NodeProblem>,
    /// The nodes among `problems` that sent no records: they did not answer, or were removed.
    #[serde(skip)]
    pub unanswered: BTreeSet<Name>,
}

/// One action, or several equal refusals.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct AuditEvent {
    /// When the action began, as RFC 3339 in UTC.
    pub time: String,
    /// Unique in the cluster.
    pub id: String,
    /// The node that received the request.
    pub node: String,
    /// The authenticated name.
    pub caller: Option<String>,
    /// `admin`, `client` or `node`.
    pub role: Option<String>,
    /// The caller's network address.
    pub address: Option<String>,
    /// The protocol of the request.
    pub protocol: String,
    /// What was requested, such as `keyspace.grant`.
    pub action: String,
    /// The keyspace, node, datacenter or client that it affects.
    pub object: Option<String>,
    /// Its other parameters.
    pub details: BTreeMap<String, String>,
    /// `ok`, `failed`, `denied`, `unknown`, or `started` if it is running or was interrupted.
    pub outcome: String,
    /// Why it did not succeed.
    pub error: Option<String>,
    /// The number of equal refusals that it stands for; otherwise 1.
    pub count: u64,
}

/// Why a node's part of a report is incomplete.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct NodeProblem {
    /// The node.
    pub node: String,
    /// The cause.
    pub detail: String,
}

/// Reads the newest `limit` records that match `filter`. Needs an admin certificate.
///
/// # Errors
/// Those of any read. A node that does not reply is a problem in the document instead.
pub async fn fetch(
    client: &Client,
    filter: AuditFilter,
    limit: usize,
) -> Result<AuditDocument, Error> {
    let mut document = AuditDocument { more: true, ..AuditDocument::default() };
    let mut query = GetAudit::default();
    query.filter = filter;
    while document.more && document.records.len() < limit {
        query.limit = limit - document.records.len();
        let mut pages: Vec<AuditPage> = Vec::new();
        let replies = client.call(&query).await?;
        // A new node may have the name of a removed one.
        let has_answered =
            |node: &Name| replies.iter().any(|reply| reply.node == *node && reply.result.is_ok());
        let silent = replies.iter().filter(|reply| !has_answered(&reply.node));
        document.unanswered.extend(silent.map(|reply| reply.node.clone()));
        for NodeReply { node, result, .. } in replies {
            let problem = |detail: String| NodeProblem { node: node.to_string(), detail };
            match result {
                Ok(mut page) => {
                    document.problems.extend(page.problems.drain(..).map(problem));
                    pages.push(page);
                }
                Err(detail) => document.problems.push(problem(detail)),
            }
        }
        let page = AuditPage::merge(pages, query.limit);
        query.before = page.records.last().map(AuditRecord::position);
        document.more = page.more;
        document.records.extend(page.records.into_iter().map(AuditEvent::from));
    }
    document.problems.sort();
    document.problems.dedup();
    Ok(document)
}

impl From<AuditRecord> for AuditEvent {
    fn from(record: AuditRecord) -> Self {
        Self {
            time: record.time,
            id: record.id,
            node: record.node,
            caller: record.caller,
            role: record.role,
            address: record.address,
            protocol: record.protocol,
            action: record.action,
            object: record.object,
            details: record.details,
            outcome: record.outcome,
            error: record.error,
            count: record.count,
        }
    }
}
