//! Who may use each keyspace, and the passwords and rate limit of each client.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use atoll_client::{Client, Error, Name};
use atoll_protocol::topology::PasswordReport;
use atoll_protocol::wire::KeyspaceReport;
use atoll_protocol::wire::methods::{ClientPolicy, GetPolicy};
use schemars::JsonSchema;
use serde::Serialize;

use crate::text::wall_moment;

/// The access rules of a cluster.
#[derive(Serialize, JsonSchema)]
pub struct AccessDocument {
    /// Whether new keyspaces are `open` to all clients, or `closed`.
    default_access: &'static str,
    keyspaces: Vec<KeyspaceAccess>,
    /// The clients that have a grant, a password or a rate limit.
    clients: Vec<ClientAccess>,
}

#[derive(Serialize, JsonSchema)]
struct KeyspaceAccess {
    name: String,
    /// Whether every authenticated client can read and write it.
    open: bool,
    /// Administrators need no grant.
    grants: Vec<Grant>,
}

#[derive(Serialize, JsonSchema)]
struct Grant {
    client: String,
    /// `read`, `write` or `administer`.
    right: &'static str,
}

#[derive(Serialize, JsonSchema)]
struct ClientAccess {
    name: String,
    passwords: Vec<ClientPassword>,
    /// Requests per second on each node. Null without a limit.
    rate_limit: Option<u32>,
}

#[derive(Serialize, JsonSchema)]
struct ClientPassword {
    /// The ID that `atoll password revoke` takes.
    id: String,
    /// RFC 3339.
    created_at: String,
}

/// Needs an admin certificate: other callers cannot tell an open keyspace from one whose grants are hidden.
pub async fn fetch(client: &Client) -> Result<AccessDocument, Error> {
    let (mut keyspaces, mut passwords, policy) =
        tokio::try_join!(client.keyspace_reports(), client.passwords(), policy(client))?;
    keyspaces.retain(|report| report.dropped_until.is_none());
    keyspaces.sort_by(|a, b| a.definition.name.cmp(&b.definition.name));
    passwords.sort_by(|a, b| a.name.cmp(&b.name));
    let grants = keyspaces.iter().filter_map(|report| report.grants.as_ref());
    let mut names: BTreeSet<&Name> = grants.flat_map(BTreeMap::keys).collect();
    names.extend(passwords.iter().map(|password| &password.name));
    names.extend(policy.rate_limits.keys());
    Ok(AccessDocument {
        default_access: policy.default_access.name(),
        keyspaces: keyspaces.iter().map(keyspace_access).collect(),
        clients: names.into_iter().map(|name| client_access(name, &passwords, &policy)).collect(),
    })
}

pub(super) async fn policy(client: &Client) -> Result<ClientPolicy, Error> {
    client.call(&GetPolicy::default()).await
}

fn keyspace_access(report: &KeyspaceReport) -> KeyspaceAccess {
    let grants = report.grants.iter().flatten();
    KeyspaceAccess {
        name: report.definition.name.to_string(),
        open: report.grants.is_none(),
        grants: grants
            .map(|(client, right)| Grant { client: client.to_string(), right: right.as_str() })
            .collect(),
    }
}

/// `passwords` are sorted by name.
fn client_access(name: &Name, passwords: &[PasswordReport], policy: &ClientPolicy) -> ClientAccess {
    let first = passwords.partition_point(|password| password.name < *name);
    let own = passwords.iter().skip(first).take_while(|password| password.name == *name);
    ClientAccess {
        name: name.to_string(),
        passwords: own
            .map(|password| ClientPassword {
                id: password.id.to_string(),
                created_at: wall_moment(password.created),
            })
            .collect(),
        rate_limit: policy.rate_limits.get(name).copied().map(NonZeroU32::get),
    }
}
