//! Atomic batches: one transaction of one or several serial keyspaces.
//!
//! Invariants
//! - Every sending has the same request ID, so a retry gets the first result.
//! - The call depends only on the requests, so a batch that the application repeats is the same call.
//! - A refusal covers only its own sending. After an unknown outcome, only a result replaces that error.

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::codec::decode_payload;
use atoll_protocol::ids::{Incarnation, KeyspaceId, Name};
use atoll_protocol::limits::TRANSACTION_TIMEOUT_DEFAULT;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::Cell;
use atoll_protocol::serial::{self, Change, Outcome, Precondition};
use atoll_protocol::time::ExpiryBound;
use atoll_protocol::token::Token;
use atoll_protocol::topology::Right;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::transaction::{
    self, Cause, KeyWrite, Program, Results, RunAcross, RunTransaction, decision_key,
};
use atoll_protocol::version::{self, Dot, Timestamp};
use atoll_protocol::wire::{
    Acknowledged, Call, CellMeta, ErrorCode, Failure, Invalid, QuorumKind, Request,
};
use bytes::Bytes;

use super::{
    Added, BatchRequest, BatchResult, Delete, Keyspace, Put, RequestFuture, Set, Target, Write,
};
use crate::dispatch::{Answer, Limits};
use crate::error::{Error, ErrorKind, Operation};
use crate::request_id::RequestId;
use crate::versions::{Deleted, Versions, Written};

/// The pauses between sendings.
const RETRY: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// The refusal of an older node names only a method, and suggests that upgrading that node is enough.
const UPGRADE_UNFINISHED: &str = "a transaction across keyspaces needs cluster version 8; finish the upgrade: upgrade all nodes, then run `atoll upgrade finalize`";

/// A transaction on up to 100 keys of up to four serial keyspaces of one client, created by [`Batch::atomic`](super::Batch::atomic).
/// Await it to get one result per request, in request order.
///
/// It has either only gets, which see one point in time, or only sets, deletes, additions, patches and
/// [checks](Keyspace::check), which take effect together or not at all. It is retried until its
/// deadline if its outcome is unknown. The result of a patch is [`BatchResult::Written`], without its value.
///
/// ```no_run
/// # async fn show(client: atoll_client::Client) -> Result<(), atoll_client::Error> {
/// let (orders, stock) = (client.keyspace("orders"), client.keyspace("stock"));
/// let order = orders.set("order/91", "2 tea").if_absent();
/// orders.batch().with(order).with(stock.add("tea", -2).at_least(0)).atomic().await?;
/// # Ok(())
/// # }
/// ```
///
/// If a condition, a context, a bound or a limit fails, the error is [`Error::NotCommitted`].
#[derive(Clone, Debug)]
#[must_use = "a batch does nothing until it is awaited"]
#[non_exhaustive]
pub struct AtomicBatch {
    keyspace: Keyspace,
    requests: Vec<BatchRequest>,
    once: Option<RequestId>,
    deadline: Duration,
    trace: Option<TraceContext>,
}

impl AtomicBatch {
    pub(super) fn new(keyspace: Keyspace, requests: Vec<BatchRequest>) -> Self {
        let (deadline, trace) = (
            keyspace.profile.deadline.max(TRANSACTION_TIMEOUT_DEFAULT),
            keyspace.dispatcher.sample(),
        );
        Self { keyspace, requests, once: None, deadline, trace }
    }

    /// Sets the request ID, so that the application can repeat the batch. For ten minutes, every
    /// batch with this ID and the same requests gets the first result. Defaults to a new ID.
    pub fn once(mut self, id: RequestId) -> Self {
        self.once = Some(id);
        self
    }

    /// Sets the total time allowed, including retries. Defaults to 5 s, or the profile's deadline if
    /// that is longer. The deadlines of the single requests are ignored.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Makes the batch part of a trace.
    pub fn trace(mut self, trace: TraceContext) -> Self {
        self.trace = Some(trace);
        self
    }

    async fn run(mut self) -> Result<Vec<BatchResult>, Error> {
        if self.requests.is_empty() {
            return Ok(Vec::new());
        }
        let id = self.once.unwrap_or_else(RequestId::new).into();
        let (names, places) = self.keyspaces()?;
        let transaction = transaction::Transaction::across(id, self.program()?, places)
            .map_err(Error::Invalid)?;
        // The key selects a node of the client's datacenter, which passes the call on if another one must drive it.
        let first = names.first().map_or(self.keyspace.name(), Name::as_str);
        let target = Target {
            deadline: self.deadline,
            trace: self.trace,
            ..self.keyspace.beside(first).target(&decision_key(id), Level::Quorum)
        };
        let limits = target.begin();
        Box::pin(self.check_contexts(&limits)).await?;
        let (answer, ids) = call(&target, &transaction, names, limits).await?;
        let ids = transaction.places.iter().map_while(|place| ids.get(usize::from(*place)));
        let results = self.results(&answer, ids.copied().collect())?;
        for (request, result) in self.requests.iter_mut().zip(&results) {
            if let Some(context) = result.context() {
                request.target().note(context, &answer, &limits).await?;
            }
        }
        Ok(results)
    }

    /// Decodes `answer`. `keyspaces` has the keyspace of each request.
    fn results(
        &mut self,
        answer: &Answer,
        keyspaces: Vec<KeyspaceId>,
    ) -> Result<Vec<BatchResult>, Error> {
        let requests = self.requests.iter_mut().zip(keyspaces);
        let results: Vec<_> = match decode_payload(&answer.payload)
            .map_err(|error| answer.malformed(&error.to_string()))?
        {
            Results::Committed(outcomes) => requests
                .zip(outcomes)
                .filter_map(|((request, keyspace), outcome)| written(request, keyspace, outcome))
                .collect(),
            Results::Read(cells) => requests
                .zip(cells)
                .enumerate()
                .map(|(index, ((request, keyspace), cell))| {
                    found(request, keyspace, &cell).map_err(|cause| {
                        Error::not_committed(index, error_of(Cause::Refused(cause), answer))
                    })
                })
                .collect::<Result<_, _>>()?,
            Results::Aborted(index, cause) => {
                let index = usize::from(index);
                let has_context = self.requests.get(index).and_then(context_in).is_some();
                let cause = match cause {
                    Cause::Outcome(Outcome::ConditionFailed(_)) if has_context => {
                        Cause::Refused(serial::stale_context())
                    }
                    cause => cause,
                };
                return Err(Error::not_committed(index, error_of(cause, answer)));
            }
            _ => Vec::new(),
        };
        if results.len() != self.requests.len() {
            return Err(answer.malformed("the results do not match the requests"));
        }
        Ok(results)
    }

    /// The keyspaces in the order of their first requests, and for each request the index of its own.
    fn keyspaces(&mut self) -> Result<(Vec<Name>, Vec<u8>), Error> {
        let (mut names, mut places) = (Vec::new(), Vec::new());
        for (index, request) in self.requests.iter_mut().enumerate() {
            let target = request.target();
            let checked = self.keyspace.check_same_client(&target.keyspace);
            checked.map_err(|cause| Error::not_committed(index, cause))?;
            let name = target.name()?;
            let place = names.iter().position(|known| *known == name).unwrap_or(names.len());
            if place == names.len() {
                names.push(name);
            }
            places.push(u8::try_from(place).unwrap_or(u8::MAX));
        }
        Ok((names, places))
    }

    /// Refuses the context of another key. The node cannot, because it gets only the condition.
    async fn check_contexts(&mut self, limits: &Limits) -> Result<(), Error> {
        let dispatcher = &self.keyspace.dispatcher;
        for (index, request) in self.requests.iter_mut().enumerate() {
            let Some(context) = context_in(request) else { continue };
            let (name, key) = (request.target().name()?, request.target().key.clone());
            let is_foreign = async || {
                let keyspace = dispatcher.keyspace(&name, limits).await;
                keyspace.is_some_and(|found| Token::of_key(found.id, &key).0 != context.token())
            };
            if is_foreign().await {
                // The name may belong to a new keyspace.
                let _ = tokio::time::timeout(limits.left(), dispatcher.refresh()).await;
            }
            if is_foreign().await {
                let detail = version::ContextError::OtherKey.to_string();
                return Err(Error::not_committed(index, Invalid::Context { detail }.into()));
            }
        }
        Ok(())
    }

    fn program(&mut self) -> Result<Program, Error> {
        let (mut reads, mut writes, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (index, request) in self.requests.iter_mut().enumerate() {
            let invalid = |what: &str| {
                Error::not_committed(index, Error::message(&format!("the operation {what}")))
            };
            let target = request.target().clone();
            if !keys.insert((target.name()?, target.key.clone())) {
                return Err(invalid(
                    "repeats the key of an earlier one; combine them, and put a check's condition on the write",
                ));
            }
            if matches!(target.level, Level::All | Level::EachQuorum) {
                return Err(invalid(
                    "has a level above QUORUM, at which transactions run; omit it",
                ));
            }
            let (change, value) = match request {
                BatchRequest::Get(_) => {
                    reads.push(target.key);
                    continue;
                }
                BatchRequest::Set(Set { write, .. })
                | BatchRequest::Put(Put { write, .. })
                | BatchRequest::Delete(Delete { write, .. }) => {
                    change_of(write).ok_or_else(|| {
                        invalid("is sloppy or has `min_expires_at`; omit that in a transaction")
                    })?
                }
                BatchRequest::Add(add) => {
                    let refusal = || {
                        invalid(
                            "has a request ID or renews a TTL; give the ID to the whole batch, and set the key to renew it",
                        )
                    };
                    (add.change().ok_or_else(refusal)?, Bytes::new())
                }
                BatchRequest::Patch(apply) => (apply.change(), apply.patch.text().clone()),
                BatchRequest::Check(check) => (check.change(), Bytes::new()),
                _ => return Err(invalid("is not a get, set, delete, addition, patch or check")),
            };
            writes.push(KeyWrite::new(target.key, change, value));
        }
        match (reads.is_empty(), writes.is_empty()) {
            (true, _) => Ok(Program::Writes(writes)),
            (_, true) => Ok(Program::Reads(reads)),
            _ => Err(Error::message(
                &"an atomic batch has either only gets, or none; read first, and then write with conditions on the versions, or use `transact`",
            )),
        }
    }
}

impl IntoFuture for AtomicBatch {
    type Output = Result<Vec<BatchResult>, Error>;
    type IntoFuture = RequestFuture<Vec<BatchResult>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// Runs `transaction` in the keyspaces `names`, and returns the answer with their IDs.
async fn call(
    target: &Target,
    transaction: &transaction::Transaction,
    names: Vec<Name>,
    limits: Limits,
) -> Result<(Answer, Vec<KeyspaceId>), Error> {
    let is_across = names.len() > 1;
    let call = if is_across {
        Call::new(&transaction.call_across(names))
    } else {
        Call::new(&transaction.call(target.name()?))
    };
    let answer = match send(target, transaction, Request::Call(call), limits).await {
        Err(Error::Failed { node, operation, failure })
            if is_across && failure.code() == Some(ErrorCode::Unsupported) =>
        {
            let failure = Failure::unsupported(UPGRADE_UNFINISHED);
            return Err(Error::Failed { node, operation, failure });
        }
        answer => answer?,
    };
    let ids = if is_across {
        answer.result_of::<RunAcross>()?.keyspaces
    } else {
        vec![answer.result_of::<RunTransaction>()?.keyspace]
    };
    Ok((answer, ids))
}

/// Sends the `request` of `transaction` until a node answers with its result.
async fn send(
    target: &Target,
    transaction: &transaction::Transaction,
    request: Request,
    limits: Limits,
) -> Result<Answer, Error> {
    let operation =
        if transaction.program.right() == Right::Read { Operation::Read } else { Operation::Write };
    let (mut unknown, mut pause) = (None, Duration::ZERO);
    loop {
        // A sending gets half of the time, so that a retry can replace a node that answers only probes.
        let allowed = limits.left().min(limits.allowed / 2);
        let sending = Limits::begin(&target.keyspace.profile, allowed).watched();
        let job = target.job(
            request.clone(),
            transaction.payload.clone(),
            (operation, Level::Quorum),
            sending,
        )?;
        let error = match target.keyspace.dispatcher.run(&job).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let is_slow =
            error.code() == Some(ErrorCode::Locked) || error.kind() == ErrorKind::Deadline;
        let may_succeed =
            error.is_retryable() && (error.may_have_applied() || is_slow || unknown.is_some());
        pause = RETRY.after(pause);
        // A sending with too little time would turn a definite failure into an unknown outcome.
        let needed =
            limits.allowed / if unknown.is_some() || error.may_have_applied() { 10 } else { 3 };
        if !may_succeed || limits.left() <= pause + needed {
            return Err(unknown.unwrap_or(error));
        }
        unknown = unknown.or_else(|| error.may_have_applied().then_some(error));
        tokio::time::sleep(pause).await;
    }
}

/// The change of a set or delete, with its value; `None` if it is sloppy or has a minimum expiry.
fn change_of(write: &Write) -> Option<(Change, Bytes)> {
    let condition = seen_by(write).as_ref().map_or(write.condition, serial::condition_of);
    let change = Change { condition, action: write.body.action(write.ttl) };
    (write.quorum == QuorumKind::Strict && write.expiry_bound == ExpiryBound::Exact)
        .then(|| (change, write.value.clone()))
}

/// The context that `write` depends on. An explicit condition replaces it.
fn seen_by(write: &Write) -> Option<version::Context> {
    let context = write.context.as_ref().filter(|_| write.condition == Precondition::Always)?;
    version::Context::decode_any(&context.to_bytes()).ok()
}

fn context_in(request: &BatchRequest) -> Option<version::Context> {
    match request {
        BatchRequest::Put(Put { write, .. }) | BatchRequest::Delete(Delete { write, .. }) => {
            seen_by(write)
        }
        _ => None,
    }
}

fn written(
    request: &mut BatchRequest,
    keyspace: KeyspaceId,
    outcome: Outcome,
) -> Option<BatchResult> {
    let (Outcome::Applied(version) | Outcome::Sum(version, _)) = outcome else { return None };
    let Token(token) = Token::of_key(keyspace, &request.target().key);
    let context = match request {
        BatchRequest::Delete(_) => version::Context::serial_missing(token, Timestamp(version.0)),
        _ => version::Context::serial(token, Timestamp(version.0)),
    };
    let context: Bytes = context.encode();
    let written = Written::new(Acknowledged { context, siblings: 1, acked: 0, held: 0 });
    Some(match (request, outcome) {
        (BatchRequest::Check(_), _) => BatchResult::Checked,
        (BatchRequest::Delete(_), _) => BatchResult::Deleted(Deleted::Marked(written)),
        (_, Outcome::Sum(_, sum)) => BatchResult::Added(Added::new(sum, written)),
        _ => BatchResult::Written(written),
    })
}

fn found(
    request: &mut BatchRequest,
    keyspace: KeyspaceId,
    cell: &Cell,
) -> Result<BatchResult, Failure> {
    let has_types = matches!(request, BatchRequest::Get(get) if get.has_types);
    let target = request.target();
    if let Some((value_type, _)) = cell.body.typed_value()
        && value_type.is_collection()
        && !has_types
    {
        return Err(Failure::typed_value(&target.key, value_type));
    }
    let Cell { timestamp, expires_at, .. } = *cell;
    let value = cell.body.typed_value().map(|(value_type, bytes)| {
        let (length, dot) = (
            u32::try_from(bytes.len()).unwrap_or(u32::MAX),
            Dot { incarnation: Incarnation(0), counter: timestamp.0 },
        );
        (CellMeta { length, dot, timestamp, expires_at }, value_type.tagged(bytes))
    });
    Ok(BatchResult::Found(Versions::from_tagged(
        serial::context_of(Token::of_key(keyspace, &target.key).0, cell).encode(),
        value.into_iter().collect(),
    )))
}

fn error_of(cause: Cause, answer: &Answer) -> Error {
    match cause {
        Cause::Outcome(outcome) => answer.error_of(outcome),
        Cause::Refused(Failure::Invalid(invalid)) => Error::Invalid(invalid),
        _ => answer.unexpected(),
    }
}
