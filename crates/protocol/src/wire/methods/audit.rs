//! The records of the audit log, and the method that reads them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::collections::sort;
use crate::wire::{Effect, Method, NodeMethod, NodeReply, Rule};

/// Reads the newest matching records of every node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(default)]
pub struct GetAudit {
    /// The filter that records must match.
    pub filter: AuditFilter,
    /// Only records before this [position](AuditRecord::position).
    pub before: Option<(String, String)>,
    /// The maximum number of records per node.
    pub limit: usize,
}

/// Selects records. Times have the form of [`AuditRecord::time`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(deny_unknown_fields)]
pub struct AuditFilter {
    /// The start time (inclusive).
    pub since: Option<String>,
    /// The end time (exclusive).
    pub until: Option<String>,
    /// The caller's name.
    pub caller: Option<String>,
    /// A prefix of the action.
    pub action: Option<String>,
    /// The object.
    pub object: Option<String>,
    /// The outcome.
    pub outcome: Option<String>,
}

/// A line of the audit log. `docs/reference/audit.md` lists the values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditRecord {
    /// When the action began: RFC 3339 in UTC with microseconds, which sorts as text. It is the first member of a line.
    pub time: String,
    /// Unique in the cluster. The start and the outcome of an action have the same time and ID.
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
    /// `started`, `ok`, `failed`, `denied` or `unknown`.
    pub outcome: String,
    /// Why it did not succeed.
    pub error: Option<String>,
    /// The number of identical refusals that this record represents; otherwise 1.
    pub count: u64,
}

/// Consecutive matching records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditPage {
    /// Newest first.
    pub records: Vec<AuditRecord>,
    /// Whether older records match too.
    pub more: bool,
    /// Why records may be missing.
    pub problems: Vec<String>,
}

impl AuditRecord {
    /// Its sort key.
    pub fn position(&self) -> (String, String) {
        (self.time.clone(), self.id.clone())
    }
}

impl GetAudit {
    /// Whether a record with this time can match.
    pub fn covers(&self, time: &str) -> bool {
        self.filter.since.as_deref().is_none_or(|since| since <= time)
            && self.filter.until.as_deref().is_none_or(|until| time < until)
            && self.before.as_ref().is_none_or(|(before, _)| time <= before.as_str())
    }

    /// Whether `record` matches.
    pub fn matches(&self, record: &AuditRecord) -> bool {
        let AuditFilter { caller, action, object, outcome, .. } = &self.filter;
        self.covers(&record.time)
            && self.before.as_ref().is_none_or(|before| record.position() < *before)
            && (caller.is_none() || *caller == record.caller)
            // The object of a grant is its keyspace.
            && (object.is_none()
                || *object == record.object
                || object.as_ref() == record.details.get("client"))
            && action.as_ref().is_none_or(|action| record.action.starts_with(action))
            && outcome.as_ref().is_none_or(|outcome| *outcome == record.outcome)
    }
}

impl AuditPage {
    /// Merges the records of several nodes. The result ends where one of them has more, so it has no gap.
    pub fn merge(pages: Vec<Self>, limit: usize) -> Self {
        assert!(limit > 0, "a page makes progress");
        let ends = pages.iter().filter(|page| page.more).filter_map(|page| page.records.last());
        let end: Option<(String, String)> = ends.map(AuditRecord::position).max();
        let mut records: Vec<AuditRecord> =
            pages.into_iter().flat_map(|page| page.records).collect();
        records.retain(|record| Some(record.position()) >= end);
        sort::by_cached_key(&mut records, |record| std::cmp::Reverse(record.position()));
        let more = end.is_some() || records.len() > limit;
        records.truncate(limit);
        assert!(!more || !records.is_empty(), "the last record says where to continue");
        Self { records, more, problems: Vec::new() }
    }
}

impl Method for GetAudit {
    const NAME: &'static str = "audit.read";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<NodeReply<AuditPage>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("reading the audit log")
    }
}

impl NodeMethod for GetAudit {
    type Report = AuditPage;
}
