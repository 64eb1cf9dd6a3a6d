//! Drives Atoll's HTTP gateway. Like most of its users, it keeps no contexts between requests.

mod transport;
mod documents;

use std::time::Duration;

use atoll_client::Operation::{self, Read, Write};
use atoll_client::{Context, ErrorKind, Level};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use reqwest::header::{CONTENT_TYPE, ETAG, HeaderMap, IF_MATCH, IF_NONE_MATCH};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use super::support::{KeyspaceKind, SETUP_TIMEOUT, check_keyspace, unusable};
use super::{
    Counters, Driver, Failure, Found, KeyRange, NextValue, Replaces, Reply, Stored,
    UPDATE_ROUNDS_MAX,
};
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::plan::Plan;
use documents::{Item, Keyspace, Page, Status, decode};
use transport::{Lease, Response, Transport};

const CONTEXT: &str = "atoll-context";

/// A client of one gateway and keyspace.
pub(super) struct Http {
    transport: Transport,
    keyspace: String,
    kind: KeyspaceKind,
    timeout: Duration,
    /// The TTL of writes, as the API spells it.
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
        let describe = || {
            let request =
                transport.request(Method::GET, &["keyspaces", &plan.target.keyspace], &[]);
            transport.fetch::<Keyspace>(request, Read, SETUP_TIMEOUT)
        };
        let keyspace = describe().await.map_err(|failure| unusable(endpoint, &failure))?;
        let kind = match keyspace.conflict.as_str() {
            "serial" => KeyspaceKind::Serial,
            _ if keyspace.data_types => KeyspaceKind::Merged,
            _ => KeyspaceKind::Plain,
        };
        let group_bytes = keyspace
            .grouping
            .and_then(|text| text.strip_prefix("first ")?.split(' ').next()?.parse().ok());
        check_keyspace(plan, kind, group_bytes)?;
        // Concurrent requests open the connections. One that fails here is opened when it is needed.
        join_all((0..connections).map(|_| describe())).await;
        Ok(Self {
            transport,
            keyspace: plan.target.keyspace.clone(),
            kind,
            timeout: plan.target.deadline(),
            ttl: plan.workload.ttl_millis.map(|millis| format!("{millis}ms")),
            default_ttl: keyspace.ttl_seconds.and_then(|ttl| Duration::try_from_secs_f64(ttl).ok()),
        })
    }

    /// A request for the `path` below the keyspace.
    fn request(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
        level: Level,
    ) -> RequestBuilder {
        let path = [&["keyspaces", &self.keyspace], path].concat();
        let timeout = format!("{}ms", self.timeout.as_millis().max(1));
        let request = self.transport.request(method, &path, query);
        request.header("atoll-level", level.to_string()).header("atoll-timeout", timeout)
    }

    fn with_ttl(&self, request: RequestBuilder) -> RequestBuilder {
        self.ttl.iter().fold(request, |request, ttl| request.header("atoll-ttl", ttl))
    }

    fn put_request(&self, key: &str, value: Bytes, level: Level) -> RequestBuilder {
        self.with_ttl(self.request(Method::PUT, &["keys", key], &[], level)).body(value)
    }

    async fn read(
        &self,
        key: &str,
        level: Level,
        lease: &Lease<'_>,
    ) -> Result<(Vec<Bytes>, HeaderMap), Failure> {
        let request = self.request(Method::GET, &["keys", key], &[], level);
        let Response { headers, body } = lease.send(request, Read).await?;
        match body {
            Ok(value) => Ok((vec![value], headers)),
            Err(problem) if ["key-not-found", "siblings"].contains(&problem.code.as_str()) => {
                Ok((decode(problem.values)?, headers))
            }
            Err(problem) => Err(problem.into()),
        }
    }

    async fn write(request: RequestBuilder, lease: &Lease<'_>) -> Result<Stored, Failure> {
        let Response { headers, body } = lease.send(request, Write).await?;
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
            let put = match (self.kind, headers.get(ETAG), headers.get(CONTEXT)) {
                (KeyspaceKind::Serial, Some(version), _) => put.header(IF_MATCH, version),
                (KeyspaceKind::Serial, None, _) => put.header(IF_NONE_MATCH, "*"),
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
        let request = self
            .request(Method::POST, &["batch"], &[], level)
            .header(CONTENT_TYPE, "application/json");
        let page: Page = self.transport.fetch(request.body(body), operation, self.timeout).await?;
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
        let request = self.request(Method::DELETE, &["keys", key], &[], level);
        Box::pin(async move {
            Self::write(request, &self.transport.lease(self.timeout).await?).await.map(Some)
        })
    }

    fn add<'a>(&'a self, key: &'a str, level: Level) -> Reply<'a, ()> {
        let request = self.with_ttl(self.request(Method::POST, &["add", key], &[], level));
        Box::pin(async move {
            Self::write(request, &self.transport.lease(self.timeout).await?).await.map(drop)
        })
    }

    fn transfer<'a>(&'a self, from: &'a str, to: &'a str) -> Reply<'a, ()> {
        let operations =
            [(from, -1), (to, 1)].map(|(key, by)| json!({ "op": "add", "key": key, "by": by }));
        let body = json!({ "atomic": true, "operations": operations }).to_string();
        let request = self
            .request(Method::POST, &["batch"], &[], Level::Quorum)
            .header(CONTENT_TYPE, "application/json");
        Box::pin(async move {
            self.transport.fetch::<Page>(request.body(body), Write, self.timeout).await.map(drop)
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
                let request = self.request(Method::GET, &["scan"], &query, level);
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
            let request = self.transport.request(Method::GET, &["status"], &[]);
            let status: Status = self.transport.fetch(request, Read, SETUP_TIMEOUT).await.ok()?;
            Some(status.nodes.iter().filter(|node| node.up).count())
        })
    }

    fn counters(&self) -> Counters {
        self.transport.pool.counters()
    }
}
