//! Requests of Redis databases, from a frame or directly from a gateway. A native edit has the same message; it goes to `edit.rs`.
//!
//! Invariant: both ways pass `ClientService::admit`, and take the settings of a database from the topology.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::admission::Priority;
use atoll_protocol::codec;
use atoll_protocol::dispatch::Window;
use atoll_protocol::identity::Identity;
use atoll_protocol::keyspace::{ExpectedKeyspace, Keyspace};
use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::{Operation, ScanOptions, Step};
use atoll_protocol::time::{ExpiryBound, MonoTime};
use atoll_protocol::topology::{Database, Pipelines, Right};
use atoll_protocol::types::{Kind, Reply, encode_replies};
use atoll_protocol::wire::{
    self, Failure, Invalid, Pace, PeerRequest, RedisRequest, ScanRequest, Wanted,
};
use bytes::Bytes;

use super::ClientService;
use super::admission::{NotAdmitted, Requirements, kind_of};
use super::edit::EditRequest;
use super::load::{KeyRequest, bytes_of};
use crate::cluster::state::View;
use crate::request::accounts::Slot;
use crate::request::changes::{Preparation, RedisCall, RedisScan, ScriptId, Scripts};
use crate::request::check::check_key;
use crate::request::coordinator::{Answer, Get, Target, answer_of};
use crate::request::grants::right_to;
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::runtime::join::join_all;
use crate::runtime::read_memory::ReadKind;
use crate::telemetry::Arrival;
use crate::telemetry::audit::AuditLog;
use crate::telemetry::request_latency::RequestKind;

/// The least number of keys on a full page of `SCAN`, whatever `COUNT` says: each page costs round trips.
const SCAN_ITEMS_MIN: u32 = 1_000;

/// How long `SCRIPT LOAD` waits for other nodes: several round trips between regions.
const SHARE_TIMEOUT: Duration = Duration::from_secs(1);

/// The in-process entry point for the Redis and memcached gateways, which needs no wire frames. Gateways authenticate their
/// callers, and bound their own requests in flight. Cheap to clone.
#[derive(Clone)]
pub struct RedisService(pub(in crate::request::service) Arc<ClientService>);

/// A database as one client may use it.
#[derive(Clone, Debug)]
pub struct OpenDatabase {
    /// The database's number, and the Redis guarantees that an operator has relaxed for it.
    pub database: Database,
    /// Its keyspace.
    pub keyspace: Arc<Keyspace>,
    /// The keyspace's kind.
    pub kind: Kind,
    /// The client's grant.
    pub right: Right,
}

impl RedisService {
    /// The node's audit log, for flushes, logins and what a gateway refuses itself.
    pub fn audit(&self) -> &AuditLog {
        &self.0.audit
    }

    /// The database with this number, if `client` has any right to it.
    pub fn open(&self, client: &Identity, number: u16) -> Option<OpenDatabase> {
        let view = self.0.cluster.view();
        let database = view.topology.database(number)?;
        let right = right_to(&view.topology, database.keyspace, client)?;
        let keyspace = view.in_use.by_id(database.keyspace)?.clone();
        Some(OpenDatabase { database, kind: view.kind(&keyspace), keyspace, right })
    }

    /// All databases that `client` has any right to.
    pub fn databases(&self, client: &Identity) -> Vec<OpenDatabase> {
        self.0
            .cluster
            .view()
            .topology
            .databases()
            .filter_map(|database| self.open(client, database.number))
            .collect()
    }

    /// Whether the pipelined commands of a database currently all take effect in order, or only those for the same key.
    pub fn pipelines(&self, open: &OpenDatabase) -> Pipelines {
        let view = self.0.cluster.view();
        let settings = view.topology.extended_settings(open.keyspace.id);
        settings.and_then(|settings| settings.pipelines).unwrap_or_default()
    }

    /// What a write of `bytes` counts for in a [`Window`], at `level` or the database's default.
    pub fn window_bytes(&self, open: &OpenDatabase, level: Option<Level>, bytes: usize) -> usize {
        let view = self.0.cluster.view();
        let default = || self.0.default_level(&view, &open.keyspace, open.database, Right::Write);
        Window::weigh(bytes, level.unwrap_or_else(default), view.topology.dcs().len())
    }

    /// Runs `operations`, and returns a reply for each.
    ///
    /// # Errors
    /// As for the same request in a frame, and if another keyspace has taken the name and database number of the `expected` one.
    pub async fn execute(
        &self,
        client: &Identity,
        expected: Option<ExpectedKeyspace>,
        request: RedisRequest,
        operations: Vec<Operation>,
        deadline: MonoTime,
    ) -> Result<Vec<Reply>, Failure> {
        self.begin(client, expected, request, operations, deadline, None).await
    }

    /// Moves the value of a key to the key `to`, and replies `OK`. Concurrent writes stay under the old key. Nothing changes if
    /// the reply is that of [`Step::Dump`]: the key is missing, or the database is serial.
    ///
    /// # Errors
    /// As [`execute`](Self::execute).
    pub async fn rename(
        &self,
        client: &Identity,
        expected: Option<ExpectedKeyspace>,
        request: RedisRequest,
        to: &Bytes,
        deadline: MonoTime,
    ) -> Result<Vec<Reply>, Failure> {
        check_key(to)?;
        let request = RedisRequest { right: Right::Write, ..request };
        let dump = vec![Operation::Single(Step::Dump)];
        let requirements: Requirements = requirements_of(&request, &dump, deadline);
        let (params, slot) = self.admit(client, &requirements, &request.key, deadline).await?;
        self.0.replica.pacer().note_request(params.arrival.at);
        let result = self.0.rename(request, dump, to, RequestParams { expected, ..params }).await;
        self.release(slot, client, result.as_ref().err());
        result
    }

    /// Starts an admitted request immediately. The future only waits for its replies.
    pub(super) fn start(
        &self,
        request: RedisRequest,
        operations: Vec<Operation>,
        params: RequestParams,
    ) -> impl Future<Output = Result<Vec<Reply>, Failure>> + use<> {
        let replies =
            answer_of(|answer| self.0.run_operations(request, operations, params, None, answer));
        async move {
            replies.await.unwrap_or_else(|_| {
                Err(Failure::Internal { detail: "the node stopped during the request".to_owned() })
            })
        }
    }

    /// Runs a read synchronously, if this node's memory is enough for its level. Otherwise, and in place of any failure, it returns
    /// `None`, and the caller uses [`execute`](Self::execute).
    pub fn read_from_memory(
        &self,
        client: &Identity,
        open: &OpenDatabase,
        level: Option<Level>,
        key: &Bytes,
        operation: &Operation,
    ) -> Option<Reply> {
        let service = &self.0;
        // Most reads need a quorum of several replicas. Rule them out before any lookup.
        let needs_one =
            matches!(level.or(open.database.modes.read_level), Some(Level::One | Level::LocalOne));
        let is_replicated = || open.keyspace.replication_factor.values().any(|factor| *factor > 1);
        if !needs_one && is_replicated() || operation.right() != Right::Read {
            return None;
        }
        let (cluster, at) = (&service.cluster, service.env.mono());
        let target = check_key(key)
            .and_then(|()| Target::locate(cluster, &open.keyspace.name, key.clone()))
            .ok()?;
        let database = target
            .view
            .topology
            .database(open.database.number)
            .filter(|database| database.keyspace == target.keyspace.id)?;
        ExpectedKeyspace::of(&open.keyspace).check(&target.keyspace).ok()?;
        let level = level.unwrap_or_else(|| {
            service.default_level(&target.view, &target.keyspace, database, Right::Read)
        });
        let rules = target.rules(database.modes.if_absent);
        let get = Get::plain(target, level, cluster.own_dc(), at, Arrival { at, trace: None });
        let reply = service.key_changes.redis_read_alone(&get, rules, operation)?;
        // Admission is last, so that a read that falls back to `execute` counts once against the rate limit.
        let kind = RequestKind::Get(level);
        let mut requirements = Requirements::data(&open.keyspace.name, Right::Read, Some(kind));
        requirements.is_immediate = true;
        service.admit(&get.target.view, client, &requirements, key, at).ok()?;
        service.replica.pacer().note_request(at);
        service.parts.record_latency(kind, at, None);
        Some(reply)
    }

    /// Returns a page of `SCAN`. `right` selects whether it uses the database's consistency level for reads or for writes.
    ///
    /// # Errors
    /// Those of any scan.
    pub async fn scan(
        &self,
        client: &Identity,
        open: &OpenDatabase,
        options: &ScanOptions,
        right: Right,
        deadline: MonoTime,
    ) -> Result<RedisScan, Failure> {
        // Values are needed to filter by type. A siblings database always needs them, because only the merge of a key's
        // siblings shows whether it exists.
        let needs_values = options.type_name.is_some() || open.kind.has_siblings();
        let request = ScanRequest {
            keyspace: open.keyspace.name.clone(),
            keys: Default::default(),
            segment: Default::default(),
            level: self.0.default_level(
                &self.0.cluster.view(),
                &open.keyspace,
                open.database,
                right,
            ),
            cursor: None,
            items_max: u32::try_from(options.count).unwrap_or(u32::MAX).max(SCAN_ITEMS_MIN),
            wanted: if needs_values { Wanted::Values } else { Wanted::Keys },
            pace: Pace::Prompt,
        };
        let requirements = Requirements::data(&request.keyspace, Right::Read, None);
        let (params, _slot) = self.admit(client, &requirements, &[], deadline).await?;
        let reader = self.0.coordinator.read_memory().client(&client.role);
        let page = ReadKind::page(open.keyspace.id);
        let kind = self.0.read_at(page, &self.0.cluster.view(), &open.keyspace, request.level);
        // The result does not show the size of the values that the scan has held.
        let kind = if needs_values { kind.at_least(RECORD_BYTES_MAX_CEILING) } else { kind };
        let mut memory = reader.reserve(&self.0.env, kind, deadline).await?;
        let (scan, _) = self.0.begin_scan(request, params)?;
        ExpectedKeyspace::of(&open.keyspace).check(&scan.keyspace)?;
        let (found, held) =
            self.0.key_changes.redis_scan(self.0.parts.scans(), scan, options).await?;
        // This only updates the estimate. From here on, the gateway's own budget applies.
        memory.settle(held);
        Ok(found)
    }

    /// The node's Lua engine and script cache.
    pub fn scripts(&self) -> &Scripts {
        self.0.key_changes.scripts()
    }

    /// [Updates the script cache](Scripts::update_cache) of every live node, because a client's next connection may lead to any.
    pub async fn share_script(&self, id: Option<ScriptId>, source: Bytes) {
        self.scripts().update_cache(id, &source);
        let (request, deadline) = (PeerRequest::Script(id), self.0.env.mono().after(SHARE_TIMEOUT));
        let (cluster, deps) = (&self.0.cluster, &self.0.parts.deps);
        let is_live_peer = |node: &_| *node != cluster.own() && deps.lives(*node);
        let others = cluster.view().topology.node_indices().filter(is_live_peer);
        join_all(others.map(|node| {
            self.0.peers.invoke(node, &request, deadline).payload(source.clone()).into_future()
        }))
        .await;
    }

    pub(super) async fn admit(
        &self,
        client: &Identity,
        request: &Requirements,
        key: &[u8],
        deadline: MonoTime,
    ) -> Result<(RequestParams, Option<Slot>), Failure> {
        let at = self.0.env.mono();
        let admitted = self.0.admit(&self.0.cluster.view(), client, request, key, at);
        let slot: Option<Slot> = match admitted {
            Ok(slot) => slot,
            Err(obstacle) => {
                Box::pin(self.wait_or_refuse(obstacle, client, request, key, deadline)).await?
            }
        };
        let arrival = Arrival { at, trace: None };
        Ok((
            RequestParams {
                local: self.0.cluster.own_dc(),
                deadline,
                arrival,
                expected: None,
                expiry_bound: ExpiryBound::Exact,
            },
            slot,
        ))
    }

    pub(super) async fn wait_or_refuse(
        &self,
        obstacle: NotAdmitted,
        client: &Identity,
        request: &Requirements,
        key: &[u8],
        deadline: MonoTime,
    ) -> Result<Option<Slot>, Failure> {
        let env = &self.0.env;
        let admitted: Result<Option<Slot>, Failure> = match self.0.refusal(obstacle, env.mono()) {
            Some(failure) => Err(failure),
            None => self.0.admit_after_start(client, request, key, deadline).await,
        };
        if let Err(failure) = &admitted {
            self.0.note_gateway_refusal(&client.role, request, failure);
            if let Some(delay) = self.0.delay_of(failure, deadline) {
                env.sleep(delay).await;
            }
        }
        admitted
    }
}

impl ClientService {
    pub(super) fn operations_from_frame(
        &self,
        request: RedisRequest,
        payload: &[u8],
        params: RequestParams,
        session: Option<Preparation>,
        reply_to: ReplyTo,
    ) {
        match codec::decode_payload(payload) {
            Ok(operations) => self.run_operations(
                request,
                operations,
                params,
                session,
                move |result| match result {
                    Ok(replies) => reply_to.send(&wire::Reply::Redis, encode_replies(replies)),
                    Err(failure) => reply_to.fail(failure),
                },
            ),
            Err(error) => reply_to.fail(Invalid::Message { detail: error.to_string() }.into()),
        }
    }

    /// Passes a native edit to its handler, and runs anything else as Redis commands.
    fn run_operations(
        &self,
        request: RedisRequest,
        operations: Vec<Operation>,
        params: RequestParams,
        session: Option<Preparation>,
        answer: impl FnOnce(Result<Vec<Reply>, Failure>) + Send + 'static,
    ) {
        let right = request.right;
        if let [operation] = operations.as_slice()
            && let Some(edit) = operation.as_edit()
            && right >= operation.right()
        {
            let RedisRequest { keyspace, key, level, .. } = request;
            let request = EditRequest { keyspace, key, level, edit: edit.clone(), session };
            return self.edit(request, params, Box::new(answer));
        }
        let call = match self.check_redis(request, operations, params) {
            Ok(call) => call,
            Err(invalid) => return answer(Err(invalid.into())),
        };
        let (asked, parts) = (kind_of(right, call.level), self.parts.clone());
        let has_script = call.operations.iter().any(Operation::has_script);
        let channels = has_script.then(|| (self.pubsub.clone(), call.target.keyspace.id));
        let answer = move |mut result: Result<Vec<Reply>, _>| {
            parts.record_latency(asked, params.arrival.at, result.as_ref().err());
            if let (Some((pubsub, keyspace)), Ok(replies)) = (channels, &mut result) {
                replies.iter_mut().for_each(|reply| pubsub.publish_for_scripts(keyspace, reply));
            }
            answer(result);
        };
        match right {
            Right::Read => self.key_changes.redis_read(call, answer),
            Right::Write | Right::Administer => match self.puts.sizes.check_quota(&call.target) {
                Ok(()) => self.key_changes.redis_write(call, Box::new(answer)),
                Err(failure) => self.redis_at_quota(call, &failure, Box::new(answer)),
            },
        }
    }

    async fn rename(
        &self,
        request: RedisRequest,
        dump: Vec<Operation>,
        to: &[u8],
        params: RequestParams,
    ) -> Result<Vec<Reply>, Failure> {
        let call: RedisCall = self.check_redis(request, dump, params)?;
        if let Err(failure) = self.puts.sizes.check_quota(&call.target) {
            return Ok(vec![Reply::Error(format!("OOM {failure}"))]);
        }
        let (level, at) = (call.level, params.arrival.at);
        let decided = answer_of(|answer| self.key_changes.rename(call, to, answer));
        let result = decided.await.unwrap_or_else(|_| Err(Failure::nothing_acked(level)));
        self.parts.record_latency(RequestKind::Put(level), at, result.as_ref().err());
        result.map(|decided| decided.replies)
    }

    /// Refuses the operations that may add data, and runs the others. A script is refused once it tries to add data.
    fn redis_at_quota(&self, mut call: RedisCall, failure: &Failure, answer: Answer<Vec<Reply>>) {
        let refusal = Reply::Error(format!("OOM {failure}"));
        let refusals: Vec<Option<Reply>> = call
            .operations
            .iter()
            .map(|operation| operation.may_grow().then(|| refusal.clone()))
            .collect();
        call.operations.retain(|operation| !operation.may_grow());
        if call.operations.iter().any(Operation::has_script) {
            call.rules = call.rules.without_growth();
        }
        let with_refusals = move |replies: Vec<Reply>| -> Vec<Reply> {
            let mut replies = replies
                .into_iter()
                .map(|reply| if reply.is_value_too_large() { refusal.clone() } else { reply });
            refusals.into_iter().filter_map(|refusal| refusal.or_else(|| replies.next())).collect()
        };
        if call.operations.is_empty() {
            return answer(Ok(with_refusals(Vec::new())));
        }
        self.key_changes.redis_write(call, Box::new(|replies| answer(replies.map(with_refusals))));
    }

    pub(super) fn check_redis(
        &self,
        request: RedisRequest,
        operations: Vec<Operation>,
        params: RequestParams,
    ) -> Result<RedisCall, Invalid> {
        let RedisRequest { keyspace: name, database: number, key, right, level } = request;
        if !(1..=Operation::PER_REQUEST_MAX).contains(&operations.len())
            || operations.iter().any(|operation| operation.right() > right)
        {
            let detail = format!(
                "a request has 1 to {} operations, and names the right that they need",
                Operation::PER_REQUEST_MAX
            );
            return Err(Invalid::Message { detail });
        }
        if operations.iter().flat_map(Operation::steps).any(|step| matches!(step, Step::Edit(_))) {
            let detail = "an edit must be the only operation of its request; send it separately";
            return Err(Invalid::Message { detail: detail.to_owned() });
        }
        if right == Right::Read
            || !key.is_empty()
            || operations.iter().flat_map(Operation::steps).any(Step::needs_key)
        {
            check_key(&key)?;
        }
        let target = Target::locate(&self.cluster, &name, key)?;
        params.check_keyspace(&target.keyspace)?;
        let database = database_of(&target.view, &target.keyspace, number)?;
        Ok(RedisCall {
            rules: target.rules(database.modes.if_absent),
            level: level.unwrap_or_else(|| {
                self.default_level(&target.view, &target.keyspace, database, right)
            }),
            deadline: params.deadline.min(params.arrival.at.after(self.parts.purge.get_max())),
            arrival: params.arrival,
            target,
            operations,
        })
    }

    /// The database's default consistency level for a read or write.
    pub(super) fn default_level(
        &self,
        view: &View,
        keyspace: &Keyspace,
        database: Database,
        right: Right,
    ) -> Level {
        let level = database
            .modes
            .read_level
            .filter(|_| right == Right::Read)
            .unwrap_or(view.kind(keyspace).level());
        view.level_from(self.cluster.own_dc(), &keyspace.name, level)
    }
}

/// The database `number`, if that is still the number of `keyspace`.
pub(super) fn database_of(
    view: &View,
    keyspace: &Keyspace,
    number: u16,
) -> Result<Database, Invalid> {
    let name = &keyspace.name;
    let database =
        view.topology.database(number).filter(|database| database.keyspace == keyspace.id);
    database.ok_or_else(|| Invalid::Keyspace {
        detail: format!("keyspace `{name}` is not database {number}; see `atoll redis list`"),
    })
}

pub(super) fn requirements_of(
    request: &RedisRequest,
    operations: &[Operation],
    deadline: MonoTime,
) -> Requirements {
    let kind = kind_of(request.right, request.level.unwrap_or(Level::Quorum));
    let mut requirements = Requirements::data(&request.keyspace, request.right, Some(kind));
    requirements.count = operations.len();
    requirements.keys = Some(KeyRequest {
        level: request.level,
        bytes: bytes_of(operations),
        deadline,
        priority: Priority::Normal,
        is_step: false,
    });
    requirements
}
