//! Drives Atoll's HTTP gateway. Like most of its users, it keeps no contexts between requests.

mod transport;
mod connection;
mod message;
mod documents;

use std::time::Duration;

use atoll_client::Operation::{self, Read, Write};
use atoll_client::{Context, ErrorKind, Level};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::header::HeaderName;
use serde_json::{Value, json};

use super::support::{KeyspaceKind, SETUP_TIMEOUT, check_keyspace, unusable};
use super::{
    Counters, Driver, Failure, Found, INDEX, KeyRange, NextValue, PATCH, QUERY_ROWS, Replaces,
    Reply, Stored, UPDATE_ROUNDS_MAX,
};
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::plan::Plan;
use documents::{Item, Keyspace, Page, Status, decode};
use message::{Headers, Request};
use transport::{Answer, Lease, Transport};

const CONTEXT: &str = "atoll-context";

/// A client of one gateway and keyspace.
pub(super) struct Http {
    transport: Transport,
    keyspace: String,
    kind: KeyspaceKind,
    timeout: Duration,
    /// The timeout, and the TTL of writes, as the API spells them.
    timeout_text: String,
    ttl: Option<String>,
    default_ttl: Option<Duration>,
}

impl Http {
    pub(super) async fn connect(
        endpoint: &Endpoint,
        plan: &Plan,
        connections: usize,
    ) -> Result<Self, Error> {
        let transport = Transport::new(endpoint, &plan.target.tls, connections)?;
        let request = transport.request("GET", ["keyspaces", &plan.target.keyspace], &[]);
        let keyspace = transport.fetch::<Keyspace>(request, Read, SETUP_TIMEOUT).await;
        let keyspace = keyspace.map_err(|failure| unusable(endpoint, &failure))?;
        let kind = match keyspace.conflict.as_str() {
            "serial" => KeyspaceKind::Serial,
            _ if keyspace.data_types => KeyspaceKind::Merged,
            _ => KeyspaceKind::Plain,
        };
        let group_bytes = keyspace
            .grouping
            .and_then(|text| text.strip_prefix("first ")?.split(' ').next()?.parse().ok());
        check_keyspace(plan, kind, group_bytes)?;
        let this = Self {
            transport,
            keyspace: plan.target.keyspace.clone(),
            kind,
            timeout: plan.target.deadline(),
            timeout_text: format!("{}ms", plan.target.deadline().as_millis().max(1)),
            ttl: plan.workload.ttl_millis.map(|millis| format!("{millis}ms")),
            default_ttl: keyspace.ttl_seconds.and_then(|ttl| Duration::try_from_secs_f64(ttl).ok()),
        };
        // A get from one replica is the cheapest request that logs in. Its result does not matter.
        let key = plan.workload.key_format.text(0);
        let first = || this.request("GET", &["keys", &key], &[], Level::LocalOne);
        this.transport.open(connections, first).await;
        Ok(this)
    }

    /// A request for the `path` below the keyspace.
    fn request(
        &self,
        method: &str,
        path: &[&str],
        query: &[(&str, &str)],
        level: Level,
    ) -> Request {
        let path = ["keyspaces", &self.keyspace].into_iter().chain(path.iter().copied());
        let request = self.transport.request(method, path, query);
        request
            .header(const { HeaderName::from_static("atoll-level") }, level.to_string())
            .header(const { HeaderName::from_static("atoll-timeout") }, &self.timeout_text)
    }

    fn with_ttl(&self, request: Request) -> Request {
        self.ttl.iter().fold(request, |request, ttl| request.header("atoll-ttl", ttl))
    }

    fn put_request(&self, key: &str, value: Bytes, level: Level) -> Request {
        self.with_ttl(self.request("PUT", &["keys", key], &[], level)).body(value)
    }

    async fn read(
        &self,
        key: &str,
        level: Level,
        lease: &Lease<'_>,
    ) -> Result<(Vec<Bytes>, Headers), Failure> {
        let request = self.request("GET", &["keys", key], &[], level);
        let Answer { headers, body } = lease.send(request, Read).await?;
        match body {
            Ok(value) => Ok((vec![value], headers)),
            Err(problem) if ["key-not-found", "siblings"].contains(&problem.code.as_str()) => {
                Ok((decode(problem.values)?, headers))
            }
            Err(problem) => Err(problem.into()),
        }
    }

    async fn write(request: Request, lease: &Lease<'_>) -> Result<Stored, Failure> {
        let Answer { headers, body } = lease.send(request, Write).await?;
        body?;
        let has_siblings = headers.get("atoll-siblings").is_some_and(|count| count != "1");
        Ok(Stored { context: None, has_siblings })
    }

    async fn read_and_write(
        &self,
        key: &str,
        next: NextValue,
        level: Level,
    ) -> Result<(Stored, u32), Failure> {
        let lease = &self.transport.lease(self.timeout).await?;
        for round in 1..=UPDATE_ROUNDS_MAX {
            let (values, headers) = self.read(key, level, lease).await?;
            let put = self.put_request(key, next(values.iter().map(Bytes::len).sum()), level);
            let put = match (self.kind, headers.get("etag"), headers.get(CONTEXT)) {
                (KeyspaceKind::Serial, Some(version), _) => put.header("if-match", version),
                (KeyspaceKind::Serial, None, _) => put.header("if-none-match", "*"),
                (_, _, Some(context)) => put.header(CONTEXT, context),
                (_, _, None) => return Err(Failure::malformed("no context")),
            };
            match Self::write(put, lease).await {
                Ok(Stored { has_siblings: true, .. })
                | Err(Failure { kind: ErrorKind::ConditionFailed, .. }) => {}
                written => return Ok((written?, round)),
            }
        }
        Err(Failure::contended())
    }

    async fn batch(
        &self,
        operations: Vec<Value>,
        operation: Operation,
        level: Level,
    ) -> Result<impl Iterator<Item = Result<Item, Failure>>, Failure> {
        let body = json!({ "operations": operations }).to_string();
        let request =
            self.request("POST", &["batch"], &[], level).header("content-type", "application/json");
        let page: Page =
            self.transport.fetch(request.body(body.into()), operation, self.timeout).await?;
        Ok(page
            .items
            .into_iter()
            .map(|mut item| item.error.take().map_or(Ok(item), |problem| Err(problem.into()))))
    }
}

impl Driver for Http {
    fn get<'a>(&'a self, key: &'a str, level: Level) -> Reply<'a, Found> {
        Box::pin(async move {
            let (values, _) =
                self.read(key, level, &self.transport.lease(self.timeout).await?).await?;
            Ok(Found { values, context: None })
        })
    }

    fn put<'a>(
        &'a self,
        key: &'a str,
        value: Bytes,
        replaces: Replaces,
        level: Level,
    ) -> Reply<'a, Stored> {
        let mut request = self.put_request(key, value, level);
        if matches!(replaces, Replaces::Nothing) && self.kind == KeyspaceKind::Plain {
            request = request.header(CONTEXT, "none");
        }
        Box::pin(
            async move { Self::write(request, &self.transport.lease(self.timeout).await?).await },
        )
    }

    fn update<'a>(
        &'a self,
        key: &'a str,
        next: NextValue,
        level: Level,
    ) -> Reply<'a, (Stored, u32)> {
        Box::pin(self.read_and_write(key, next, level))
    }

    fn delete<'a>(
        &'a self,
        key: &'a str,
        _: Option<Context>,
        level: Level,
    ) -> Reply<'a, Option<Stored>> {
        let request = self.request("DELETE", &["keys", key], &[], level);
        Box::pin(async move {
            Self::write(request, &self.transport.lease(self.timeout).await?).await.map(Some)
        })
    }

    fn add<'a>(&'a self, key: &'a str, level: Level) -> Reply<'a, ()> {
        let request = self.with_ttl(self.request("POST", &["add", key], &[], level));
        let request = request.body(Bytes::new());
        Box::pin(async move {
            Self::write(request, &self.transport.lease(self.timeout).await?).await.map(drop)
        })
    }

    fn transfer<'a>(&'a self, from: &'a str, to: &'a str) -> Reply<'a, ()> {
        let operations =
            [(from, -1), (to, 1)].map(|(key, by)| json!({ "op": "add", "key": key, "by": by }));
        let body = json!({ "atomic": true, "operations": operations }).to_string();
        let request = self
            .request("POST", &["batch"], &[], Level::Quorum)
            .header("content-type", "application/json");
        Box::pin(async move {
            self.transport
                .fetch::<Page>(request.body(body.into()), Write, self.timeout)
                .await
                .map(drop)
        })
    }

    fn scan<'a>(
        &'a self,
        range: KeyRange<'a>,
        level: Level,
    ) -> Reply<'a, Vec<(Bytes, Vec<Bytes>)>> {
        Box::pin(async move {
            let (mut found, mut cursor) = (Vec::new(), None::<String>);
            loop {
                let mut query =
                    vec![("prefix", range.group), ("from", range.from), ("to", range.to)];
                query.extend(cursor.as_deref().map(|cursor| ("cursor", cursor)));
                let request = self.request("GET", &["scan"], &query, level);
                let page: Page = self.transport.fetch(request, Read, self.timeout).await?;
                for item in page.items {
                    found.push((item.key.into(), decode(item.values)?));
                }
                cursor = page.cursor;
                if cursor.is_none() {
                    return Ok(found);
                }
            }
        })
    }

    fn query<'a>(&'a self, from: &'a str, level: Level) -> Reply<'a, Vec<Vec<Bytes>>> {
        Box::pin(async move {
            let (mut rows, mut cursor) = (Vec::new(), None::<String>);
            loop {
                let limit = (QUERY_ROWS as usize - rows.len()).to_string();
                let body = json!({ "gte": from, "cursor": cursor }).to_string();
                let request = self.request("POST", &["query", INDEX], &[("limit", &limit)], level);
                let page: Page =
                    self.transport.fetch(request.body(body.into()), Read, self.timeout).await?;
                for item in page.items {
                    rows.push(decode(item.values)?);
                }
                cursor = page.cursor;
                if cursor.is_none() || rows.len() >= QUERY_ROWS as usize {
                    return Ok(rows);
                }
            }
        })
    }

    fn patch<'a>(&'a self, key: &'a str, level: Level) -> Reply<'a, Bytes> {
        let request = self.request("PATCH", &["keys", key], &[("create", "true")], level);
        Box::pin(async move {
            let lease = self.transport.lease(self.timeout).await?;
            Ok(lease.send(request.body(PATCH.into()), Write).await?.body?)
        })
    }

    fn get_many<'a>(&'a self, keys: &'a [String], level: Level) -> Reply<'a, Vec<Found>> {
        let gets = keys.iter().map(|key| json!({ "op": "get", "key": key })).collect();
        let found = |item: Result<Item, Failure>| {
            Ok(Found { values: decode(item?.values)?, context: None })
        };
        Box::pin(async move { self.batch(gets, Read, level).await?.map(found).collect() })
    }

    fn put_many<'a>(
        &'a self,
        entries: &'a [(String, Bytes)],
        level: Level,
    ) -> Reply<'a, Vec<Result<Stored, Failure>>> {
        let put = |(key, value): &(String, Bytes)| json!({ "op": "put", "key": key, "value_base64": STANDARD.encode(value), "ttl": self.ttl });
        let puts = entries.iter().map(put).collect();
        let stored = |item: Result<Item, Failure>| {
            Ok(Stored { context: None, has_siblings: item?.siblings > 1 })
        };
        Box::pin(async move { Ok(self.batch(puts, Write, level).await?.map(stored).collect()) })
    }

    fn level_in_effect(&self, operation: Operation, level: Level) -> Level {
        self.kind.level_in_effect(operation, level)
    }

    fn default_ttl(&self) -> Option<Duration> {
        self.default_ttl
    }

    fn nodes_up(&self) -> BoxFuture<'_, Option<usize>> {
        Box::pin(async {
            let request = self.transport.request("GET", ["status"], &[]);
            let status: Status = self.transport.fetch(request, Read, SETUP_TIMEOUT).await.ok()?;
            Some(status.nodes.iter().filter(|node| node.up).count())
        })
    }

    fn counters(&self) -> Counters {
        self.transport.pool.counters()
    }
}
