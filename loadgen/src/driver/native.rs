//! Drives Atoll through its SDK.

use std::sync::LazyLock;
use std::time::Duration;

use atoll_client::admin::{Grouping, NodeState};
use atoll_client::{
    Client, Context, Deleted, Keyspace, Level, Operation, Patch, ProfileFile, Role, Value,
    Versions, Written,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::support::{KeyspaceKind, check_keyspace};
use super::{
    Counters, Driver, Found, INDEX, KeyRange, NextValue, PATCH, QUERY_ROWS, Replaces, Reply, Stored,
};
use crate::error::Error;
use crate::plan::{Plan, Target};

/// [`PATCH`], validated once.
static INCREMENT: LazyLock<Patch> =
    LazyLock::new(|| Patch::json(PATCH).expect("it is a valid constant").create());

/// Applies the TTL of the plan to one of the SDK's requests, which share no trait.
macro_rules! with_ttl {
    ($driver:expr, $request:expr) => {
        $driver.ttl.into_iter().fold($request, |request, ttl| request.ttl(ttl))
    };
}

/// A client in one datacenter. A batch of the SDK is a set of concurrent requests, so the default methods measure it.
pub(super) struct Native {
    client: Client,
    space: Keyspace,
    kind: KeyspaceKind,
    ttl: Option<Duration>,
    default_ttl: Option<Duration>,
    /// `--deadline`, which also replaces the longer default of a transaction.
    deadline: Option<Duration>,
}

/// Connects a client with the target's profile. `dc` defaults to the profile's datacenter, or else the nearest.
pub(crate) async fn connect_client(target: &Target, dc: Option<&str>) -> Result<Client, Error> {
    let file = ProfileFile::load(&target.profile)?;
    let mut builder = Client::from_profile(&file, Role::Client)?;
    if let Some(dc) = dc {
        builder = builder.dc(dc);
    }
    if target.deadline_seconds.is_some() {
        builder = builder.deadline(target.deadline());
    }
    let shown = dc.or(file.dc.as_ref().map(|dc| dc.as_str())).unwrap_or("nearest").to_owned();
    let failed = |error| Error::Client { dc: shown, error: Box::new(error) };
    builder.connect().await.map_err(failed)
}

/// The number of nodes that answer a status query.
pub(crate) async fn nodes_up(client: &Client) -> Option<usize> {
    let nodes = client.status().await.ok()?;
    Some(nodes.iter().filter(|node| matches!(node.state, NodeState::Up(_))).count())
}

impl Native {
    pub(super) async fn new(client: Client, plan: &Plan) -> Result<Self, Error> {
        let (name, mut kind) = (&plan.target.keyspace, KeyspaceKind::Plain);
        // An unreachable cluster or a missing keyspace is ignored here, because the requests will report it.
        let keyspaces = match client.keyspaces().await {
            // Without the default TTL, expired keys would count as lost.
            Err(error) if plan.workload.verify => {
                return Err(Error::Client { dc: client.dc().to_string(), error: Box::new(error) });
            }
            keyspaces => keyspaces.unwrap_or_default(),
        };
        let keyspace = keyspaces.iter().find(|keyspace| keyspace.name.as_str() == name);
        if let Some(id) = keyspace.map(|keyspace| keyspace.id) {
            let settings = client.keyspace_settings().await.unwrap_or_default();
            if id.is_serial() {
                kind = KeyspaceKind::Serial;
            } else if settings.get(&id).is_some_and(|settings| settings.data_types == Some(true)) {
                kind = KeyspaceKind::Merged;
            }
            let group_bytes = match id.grouping() {
                Ok(Grouping::First(bytes)) => Some(bytes.into()),
                _ => None,
            };
            check_keyspace(plan, kind, group_bytes)?;
        }
        let (ttl, default_ttl) = (plan.workload.ttl(), keyspace.and_then(|keyspace| keyspace.ttl));
        let deadline = plan.target.deadline_seconds.map(|_| plan.target.deadline());
        Ok(Self { space: client.keyspace(name), client, kind, ttl, default_ttl, deadline })
    }
}

impl Driver for Native {
    fn get<'a>(&'a self, key: &'a str, level: Level) -> Reply<'a, Found> {
        Box::pin(async move {
            let found = self.space.get(key).level(level).await?;
            Ok(Found { values: values_of(&found), context: Some(found.context().clone()) })
        })
    }

    fn put<'a>(
        &'a self,
        key: &'a str,
        value: Bytes,
        replaces: Replaces,
        level: Level,
    ) -> Reply<'a, Stored> {
        Box::pin(async move {
            let put = |value| with_ttl!(self, self.space.put(key, value).level(level));
            let written = match replaces {
                Replaces::Nothing => put(value).await,
                Replaces::Seen(context) => put(value).after(&context).await,
                Replaces::Everything => {
                    with_ttl!(self, self.space.set(key, value).level(level)).await
                }
            };
            Ok(stored(&written?))
        })
    }

    fn update<'a>(
        &'a self,
        key: &'a str,
        next: NextValue,
        level: Level,
    ) -> Reply<'a, (Stored, u32)> {
        let resolve =
            move |values: &[Value]| next(values.iter().map(|value| value.bytes().len()).sum());
        Box::pin(async move {
            let updated = with_ttl!(self, self.space.update(key, resolve).level(level)).await?;
            let context = Some(updated.context().clone());
            Ok((Stored { context, has_siblings: false }, updated.rounds()))
        })
    }

    fn delete<'a>(
        &'a self,
        key: &'a str,
        seen: Option<Context>,
        level: Level,
    ) -> Reply<'a, Option<Stored>> {
        Box::pin(async move {
            let mut delete = self.space.delete(key).level(level);
            if let Some(context) = &seen {
                delete = delete.after(context);
            }
            Ok(match delete.await? {
                Deleted::Nothing { .. } => None,
                Deleted::Marked(written) => Some(stored(&written)),
            })
        })
    }

    fn add<'a>(&'a self, key: &'a str, level: Level) -> Reply<'a, ()> {
        Box::pin(async move {
            with_ttl!(self, self.space.add(key, 1).level(level)).await?;
            Ok(())
        })
    }

    fn transfer<'a>(&'a self, from: &'a str, to: &'a str) -> Reply<'a, ()> {
        let mut batch = self.space.batch().add(from, -1).add(to, 1).atomic();
        if let Some(deadline) = self.deadline {
            batch = batch.deadline(deadline);
        }
        Box::pin(async move { Ok(batch.await.map(drop)?) })
    }

    fn scan<'a>(
        &'a self,
        range: KeyRange<'a>,
        level: Level,
    ) -> Reply<'a, Vec<(Bytes, Vec<Bytes>)>> {
        Box::pin(async move {
            let scan = self.space.scan().prefix(range.group).from(range.from).to(range.to);
            let (mut items, mut found) = (scan.level(level).items(), Vec::new());
            while let Some(item) = items.next().await? {
                found.push((Bytes::copy_from_slice(item.key()), values_of(item.versions())));
            }
            Ok(found)
        })
    }

    fn query<'a>(&'a self, from: &'a str, level: Level) -> Reply<'a, Vec<Vec<Bytes>>> {
        let query = self.space.query(INDEX).gte(from).limit(QUERY_ROWS.into()).level(level);
        Box::pin(async move {
            let (mut items, mut rows) = (query.items(), Vec::new());
            while let Some(item) = items.next().await? {
                rows.push(values_of(item.versions()));
            }
            Ok(rows)
        })
    }

    fn patch<'a>(&'a self, key: &'a str, level: Level) -> Reply<'a, Bytes> {
        Box::pin(async move {
            let patched = self.space.patch(key, INCREMENT.clone()).level(level).await?;
            Ok(patched.value().clone())
        })
    }

    /// Merged and serial keyspaces refuse a context once another client has written the key.
    fn uses_contexts(&self) -> bool {
        self.kind == KeyspaceKind::Plain
    }

    fn level_in_effect(&self, operation: Operation, level: Level) -> Level {
        self.kind.level_in_effect(operation, level)
    }

    fn default_ttl(&self) -> Option<Duration> {
        self.default_ttl
    }

    fn counters(&self) -> Counters {
        Counters { retries: self.client.counters().retries, connection_waits: 0 }
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.client.close())
    }
}

fn values_of(found: &Versions) -> Vec<Bytes> {
    found.values().iter().map(|value| value.bytes().clone()).collect()
}

fn stored(written: &Written) -> Stored {
    Stored { context: Some(written.context().clone()), has_siblings: written.siblings() > 1 }
}
