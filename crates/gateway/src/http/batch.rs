//! Batches: many operations in one request, each with its own result.
//!
//! Operations on one key run in their order, and different keys run concurrently, within a [`Window`].
//! An atomic batch is one transaction instead, which fails as a whole.
//!
//! Invariant: once the first operation of another batch has started, the response is a 200 with the result of every write.

use std::collections::BTreeMap;

use atoll_client::window::{Slot, Window};
use atoll_client::{Client, Context, Keyspace, Precondition, RequestId, Version, Written};
use atoll_protocol::dispatch::Feedback;
use atoll_protocol::ids::Name;
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use futures_util::StreamExt;
use parking_lot::Mutex;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use super::api::Api;
use super::body::{bytes_of, parse_object};
use super::edit::{EditRequest, EditResult};
use super::endpoints::Operation;
use super::json::{Value, values_of};
use super::keys::{Outcome, execute, open, prepare, transaction};
use super::params::{Atomicity, Options, Param};
use super::problem::{Code, Problem};
use super::reply::Reply;
use crate::login::TIMEOUT_MAX;
use crate::memory::Reservation;

/// Operations in one batch: as many as the keys in a default page of a scan.
pub(super) const OPERATIONS_MAX: usize = 1_000;

/// JSON for the reads of one batch. Further reads fail individually.
const READ_BYTES_MAX: usize = 16 << 20;

/// Memory for one operation and its result, without values.
const OPERATION_BYTES: usize = 1_024;

/// Several operations.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Batch<'a> {
    /// Operations on the same key run in this order.
    #[serde(borrow)]
    #[schemars(with = "Vec<BatchOperation>", length(max = OPERATIONS_MAX))]
    operations: Vec<&'a RawValue>,
    /// Run all operations as one transaction of up to four serial keyspaces: up to 100 gets, or up to 100 puts, deletes, adds, patches and checks. It takes
    /// an `Idempotency-Key`. If it fails, the response is a problem, and nothing was written unless that says `may_have_applied`.
    #[serde(default)]
    atomic: bool,
    /// `new`, or the session of an earlier response. Unlike the parameter, it may be of any length.
    #[serde(default)]
    #[schemars(schema_with = "session_schema")]
    session: Option<String>,
}

/// One operation. A member with an unknown name or a wrong type fails the batch; a missing or invalid one fails this operation.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct BatchOperation {
    op: Verb,
    /// In an atomic batch: the keyspace of the key. Default: that of the path. Any other batch is refused if it has this member.
    keyspace: Option<String>,
    /// The key as UTF-8.
    key: Option<String>,
    /// The key in base64, instead of `key`.
    key_base64: Option<String>,
    /// For a put: the value as UTF-8.
    value: Option<String>,
    /// The value in base64, instead of `value`.
    value_base64: Option<String>,
    /// For a put: the memcached flags to store with the value. Default: 0.
    #[schemars(range(max = u32::MAX))]
    flags: Option<u32>,
    /// For a put, touch, add or edit: as the parameter `ttl`.
    ttl: Option<Ttl>,
    /// For a put: as the parameter `expires_at`.
    expires_at: Option<String>,
    /// For a put: as the parameter `min_expires_at`.
    min_expires_at: Option<String>,
    /// For an add or edit: as the parameter `renew_ttl`.
    renew_ttl: Option<Ttl>,
    /// For a put or delete: as the parameter `context`.
    context: Option<String>,
    /// For a put, delete, patch or check in a serial keyspace, or an add in an atomic batch: succeed only if the key has this version.
    #[serde(default, deserialize_with = "not_null")]
    #[schemars(with = "Integer")]
    if_version: Option<Integer>,
    /// Instead of `if_version`: write only if the key has no value.
    if_absent: Option<bool>,
    /// Instead of `if_version`: write only if the key has a value.
    if_present: Option<bool>,
    /// For an add: the amount, which may be negative. Default: 1.
    #[serde(default, deserialize_with = "not_null")]
    #[schemars(with = "Integer")]
    by: Option<Integer>,
    /// For an add: the lowest permitted sum.
    min: Option<Integer>,
    /// For an add: the highest permitted sum.
    max: Option<Integer>,
    /// For an edit: its changes. Any mistake in them fails only this operation.
    #[schemars(with = "Option<EditRequest>")]
    edit: Option<Box<RawValue>>,
    /// For a patch: a JSON Merge Patch or a JSON Patch. Any mistake in it fails only this operation.
    #[serde(default)]
    #[schemars(schema_with = "patch_schema")]
    patch: Option<Box<RawValue>>,
    /// For a patch: as the parameter `create`.
    create: Option<bool>,
    /// For an add or edit: as `Idempotency-Key`, but refused unless the keyspace is merged.
    request_id: Option<String>,
}

/// As the request of the same name. `set` is another name for `put`. `check` tests a condition, and writes nothing.
#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Verb {
    Get,
    Put,
    Set,
    Delete,
    Touch,
    Add,
    Edit,
    Patch,
    Check,
}

/// A 64-bit integer. As a string, it is exact in every language.
#[derive(Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "`by`, `min`, `max` and `if_version` must be 64-bit integers, as numbers or strings"
)]
enum Integer {
    Number(i64),
    Text(String),
}

/// Whole seconds, or a number with a unit, such as `30m`.
#[derive(Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "`ttl` must be a positive whole number of seconds, or a string such as \"30m\""
)]
enum Ttl {
    Seconds(f64),
    Text(String),
}

/// The results of a batch.
#[derive(Serialize, JsonSchema)]
pub(super) struct BatchResults {
    /// The number of results with an `error`.
    failed: usize,
    /// One for each operation, in their order.
    #[schemars(with = "Vec<BatchResult>")]
    results: Vec<Box<RawValue>>,
    /// The session after the batch, if the request had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
}

/// The result of one operation: an `error`, or a `context`. That of a successful check is empty.
#[derive(Default, Serialize, JsonSchema)]
pub(super) struct BatchResult {
    /// For a get or touch: empty if the key does not exist; more than one are siblings.
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<Value>>,
    /// The context for the next write of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    /// In a serial keyspace: the version of the value, for `if_version` or `If-Match`.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// For a put: the number of values that the key has now.
    #[serde(skip_serializing_if = "Option::is_none")]
    siblings: Option<u16>,
    /// For an add: the sum, as decimal text.
    #[serde(skip_serializing_if = "Option::is_none")]
    sum: Option<String>,
    /// For an add: whether the replicas had already counted the `request_id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    repeated: Option<bool>,
    /// For an edit: its sums.
    #[serde(skip_serializing_if = "Option::is_none")]
    edit: Option<EditResult>,
    /// For a patch: the new value, as JSON text. Absent in an atomic batch, and if the values of the batch exceed their limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<Problem>,
}

/// A validated operation.
pub(super) struct Step {
    index: usize,
    /// Replaces the keyspace of the batch.
    keyspace: Option<Name>,
    pub(super) operation: Operation,
    pub(super) options: Options,
    pub(super) value: Bytes,
}

/// The results so far.
struct Collected<'a> {
    results: BTreeMap<usize, Box<RawValue>>,
    failed: usize,
    read_bytes: usize,
    memory: &'a mut Reservation,
}

/// Serves a batch. `memory` covers the response afterwards.
pub(super) async fn serve(
    api: &Api,
    client: &Client,
    keyspace: &str,
    options: &mut Options,
    body: &[u8],
    memory: &mut Reservation,
) -> Result<Reply, Problem> {
    let operations = parse(body, options)?;
    memory.grow(body.len() + operations.len() * OPERATION_BYTES)?;
    let session = options.take_session(client);
    let keyspace = open(client, session.as_ref(), keyspace);
    let collected =
        Mutex::new(Collected { results: BTreeMap::new(), failed: 0, read_bytes: 0, memory });
    if options.atomicity == Atomicity::Transaction {
        run_atomically(&keyspace, operations, options, &collected).await?;
    } else {
        run_each(api, &keyspace, operations, options, &collected).await;
    }
    let Collected { results, failed, .. } = collected.into_inner();
    let session = session.map(|session| session.token().to_compact_string());
    Ok(Reply::json(&BatchResults { failed, results: results.into_values().collect(), session }))
}

async fn run_atomically(
    keyspace: &Keyspace,
    operations: Vec<BatchOperation>,
    options: &Options,
    collected: &Mutex<Collected<'_>>,
) -> Result<(), Problem> {
    let (mut batch, mut kinds) = (keyspace.batch(), Vec::new());
    for (index, operation) in operations.into_iter().enumerate() {
        let prepared = operation.validate(index, options.clone()).and_then(|step| {
            let read = step.options.key.as_ref().filter(|_| step.operation == Operation::Get);
            kinds.push((step.operation, read.cloned()));
            prepare(&step.keyspace_or(keyspace), step.operation, &step.options, step.value)
        });
        batch = batch.with(prepared.map_err(|problem| problem.at(index))?.0);
    }
    let batch = transaction(batch, options.once, options);
    for (index, ((operation, key), result)) in kinds.into_iter().zip(batch.await?).enumerate() {
        Outcome::of(operation, None, Ok(result))
            .and_then(|outcome| {
                if let (Outcome::Found(found), Some(key)) = (&outcome, key) {
                    options.types.check(&key, found)?;
                }
                collected.lock().add(index, outcome)
            })
            .map_err(|problem| problem.at(index))?;
    }
    Ok(())
}

async fn run_each(
    api: &Api,
    keyspace: &Keyspace,
    operations: Vec<BatchOperation>,
    options: &Options,
    collected: &Mutex<Collected<'_>>,
) {
    let mut by_key = BTreeMap::<_, Vec<Step>>::new();
    for (index, operation) in operations.into_iter().enumerate() {
        match operation.validate(index, options.clone()) {
            Ok(step) => by_key.entry(step.options.key.clone()).or_default().push(step),
            Err(problem) => collected.lock().fail(index, problem),
        }
    }
    let deadline = api.host.env().mono().after(TIMEOUT_MAX);
    let bytes = |step: &Step| keyspace.window_bytes(step.value.len(), step.options.level);
    let largest = |steps: &[Step]| steps.iter().map(bytes).max().unwrap_or(0);
    let keys: Vec<_> = by_key.into_values().map(|steps| (largest(&steps), steps)).collect();
    let run = |slot, steps| run(api, keyspace, slot, steps, deadline, collected);
    Window::default().run_all(keys, run).collect::<()>().await;
}

/// Reads the operations, and puts the other members into `options`.
fn parse(body: &[u8], options: &mut Options) -> Result<Vec<BatchOperation>, Problem> {
    let batch: Batch<'_> = parse_object(body, r#"{"operations": [{"op": "get", "key": "a"}]}"#)?;
    if batch.operations.len() > OPERATIONS_MAX {
        return Err(Problem::invalid(format!(
            "a batch has at most {OPERATIONS_MAX} operations; split it"
        )));
    }
    let operations = batch.operations.iter().enumerate().map(|(index, text)| {
        serde_json::from_str::<BatchOperation>(text.get())
            .map_err(|error| Problem::invalid(format!("operations[{index}]: {error}")))
    });
    let operations = operations.collect::<Result<Vec<_>, _>>()?;
    if batch.atomic {
        options.atomicity = Atomicity::Transaction;
    } else if let Some(index) = operations.iter().position(|found| found.keyspace.is_some()) {
        return Err(Problem::invalid(format!(
            "operations[{index}]: only an atomic batch takes `keyspace`; set `atomic`, or send one batch to each keyspace"
        )));
    } else if options.once.is_some()
        && let Some(index) = operations.iter().position(BatchOperation::can_apply_twice)
    {
        return Err(Problem::invalid(format!(
            "only an atomic batch remembers an `Idempotency-Key`, so a repeat would apply operations[{index}] again; set `atomic` in a \
             serial keyspace, give each addition a `request_id` in a merged one, or omit the header"
        )));
    }
    if let Some(session) = batch.session {
        options.set(Param::Session, session.as_bytes())?;
    }
    Ok(operations)
}

async fn run(
    api: &Api,
    keyspace: &Keyspace,
    mut slot: Slot,
    steps: Vec<Step>,
    deadline: MonoTime,
    collected: &Mutex<Collected<'_>>,
) {
    for Step { index, operation, options, value, .. } in steps {
        let timeout = options.timeout.unwrap_or(keyspace.default_deadline());
        let attempt = |left| {
            let (mut options, value) = (options.clone(), value.clone());
            options.timeout = Some(left);
            async move { execute(keyspace, operation, &options, value).await }
        };
        let now = api.host.env().mono();
        let outcome = if api.closes_at.get().is_some_and(|at| now >= *at) {
            // The SDKs recognize this code with the first two words, and send the operation to another gateway.
            Err(Problem::new(Code::Unavailable, "not started: the node is stopping; retry"))
        } else if now >= deadline {
            let detail = format!("not started: the batch has run for {} s", TIMEOUT_MAX.as_secs());
            Err(Problem::new(Code::Timeout, detail))
        } else if slot.is_stalled(timeout) {
            let detail = "not started: the earlier operations of the batch kept failing; see their errors, and retry";
            Err(Problem::new(Code::Timeout, detail))
        } else {
            slot.send(timeout, attempt, feedback_of).await
        };
        let mut collected = collected.lock();
        let added = outcome.and_then(|outcome| {
            collected.add(index, outcome).map_err(|problem| problem.after(operation))
        });
        if let Err(problem) = added {
            collected.fail(index, problem);
        }
    }
}

/// The problems that depend on a key's value. They show that its replicas work.
const ANSWERS: [Code; 11] = [
    Code::KeyNotFound,
    Code::Siblings,
    Code::PatchFailed,
    Code::ConditionFailed,
    Code::OutOfBounds,
    Code::NotAnInteger,
    Code::NotANumber,
    Code::WrongType,
    Code::StaleContext,
    Code::TooManySiblings,
    Code::TooManyTallies,
];

fn feedback_of(result: &Result<Outcome, Problem>) -> Feedback {
    match result {
        Ok(Outcome::Found(found)) => {
            Feedback::Served(found.values().iter().map(|value| value.bytes().len()).sum())
        }
        Ok(Outcome::Patched(patched)) => Feedback::Served(patched.value().len()),
        Ok(_) => Feedback::Served(0),
        // Only a refused touch may have had an effect, and it is safe to repeat.
        Err(problem) if problem.code == Code::Overloaded.name() => Feedback::Refused,
        Err(problem) if ANSWERS.map(Code::name).contains(&problem.code) => Feedback::Served(0),
        Err(_) => Feedback::Failed,
    }
}

impl Step {
    /// The handle for its key, in the session of the `batch`'s keyspace.
    pub(super) fn keyspace_or(&self, batch: &Keyspace) -> Keyspace {
        self.keyspace.as_ref().map_or_else(|| batch.clone(), |name| batch.beside(name.as_str()))
    }
}

impl BatchOperation {
    pub(super) fn validate(self, index: usize, mut options: Options) -> Result<Step, Problem> {
        let operation = match self.op {
            // A check is a read with a condition.
            Verb::Get | Verb::Check => Operation::Get,
            Verb::Put | Verb::Set => Operation::Put,
            Verb::Delete => Operation::Delete,
            Verb::Touch => Operation::Touch,
            Verb::Add => Operation::Add,
            Verb::Edit => Operation::Edit,
            Verb::Patch => Operation::Patch,
        };
        self.check_members(operation, options.atomicity)?;
        options.condition = self.condition()?;
        if matches!(self.op, Verb::Check) && options.condition == Precondition::Always {
            return Err(Problem::invalid(
                "a check needs `if_version`, `if_absent` or `if_present`",
            ));
        }
        options.set(Param::Key, &bytes_of("key", self.key, self.key_base64)?)?;
        for (param, text) in [
            (Param::Ttl, self.ttl.map(Ttl::into_text)),
            (Param::ExpiresAt, self.expires_at),
            (Param::MinExpiresAt, self.min_expires_at),
            (Param::RenewTtl, self.renew_ttl.map(Ttl::into_text)),
            (Param::Context, self.context),
            (Param::Flags, self.flags.map(|flags| flags.to_string())),
            (Param::By, self.by.as_ref().map(Integer::text)),
            (Param::Min, self.min.as_ref().map(Integer::text)),
            (Param::Max, self.max.as_ref().map(Integer::text)),
            (Param::Create, self.create.map(|create| create.to_string())),
        ] {
            let Some(text) = text else { continue };
            if !operation.params().contains(&param) {
                return Err(misplaced(operation, param.name()));
            }
            options.set(param, text.as_bytes())?;
        }
        let once = self.request_id.map(|text| text.parse::<RequestId>()).transpose();
        options.once = once.map_err(|error| Problem::invalid(format!("`request_id`: {error}")))?;
        let value: Bytes = match (operation, self.edit.or(self.patch)) {
            (Operation::Put, _) => bytes_of("value", self.value, self.value_base64)?.into(),
            (_, Some(changes)) => Bytes::copy_from_slice(changes.get().as_bytes()),
            (Operation::Edit, None) => {
                return Err(Problem::invalid(
                    r#"an edit needs `edit`, such as {"type": "set", "insert": ["a"]}"#,
                ));
            }
            (Operation::Patch, None) => {
                return Err(Problem::invalid(
                    r#"a patch needs `patch`, such as {"status": "paid"}"#,
                ));
            }
            _ => Bytes::new(),
        };
        let keyspace = self.keyspace.as_deref().map(Name::new).transpose();
        let keyspace =
            keyspace.map_err(|error| Problem::invalid(format!("`keyspace`: {error}")))?;
        Ok(Step { index, keyspace, operation, options, value })
    }

    fn can_apply_twice(&self) -> bool {
        match self.op {
            Verb::Get | Verb::Check | Verb::Touch => false,
            Verb::Add | Verb::Edit => self.request_id.is_none(),
            Verb::Put | Verb::Set | Verb::Delete | Verb::Patch => true,
        }
    }

    /// Refuses the members of other operations, except those that are parameters.
    fn check_members(&self, operation: Operation, atomicity: Atomicity) -> Result<(), Problem> {
        let has_value = self.value.is_some() || self.value_base64.is_some();
        let takes_condition =
            matches!(self.op, Verb::Put | Verb::Set | Verb::Delete | Verb::Patch | Verb::Check)
                || operation == Operation::Add && atomicity == Atomicity::Transaction;
        for (member, is_given, is_taken) in [
            ("value", has_value, operation == Operation::Put),
            ("edit", self.edit.is_some(), operation == Operation::Edit),
            ("patch", self.patch.is_some(), operation == Operation::Patch),
            ("request_id", self.request_id.is_some(), operation.takes_request_id()),
            ("if_version", self.if_version.is_some(), takes_condition),
            ("if_absent", self.if_absent == Some(true), takes_condition),
            ("if_present", self.if_present == Some(true), takes_condition),
        ] {
            if is_given && !is_taken {
                return Err(misplaced(operation, member));
            }
        }
        Ok(())
    }

    fn condition(&self) -> Result<Precondition, Problem> {
        match (&self.if_version, self.if_absent == Some(true), self.if_present == Some(true)) {
            (None, false, false) => Ok(Precondition::Always),
            (None, true, false) => Ok(Precondition::Absent),
            (None, false, true) => Ok(Precondition::Present),
            (Some(version), false, false) => {
                let parsed = version.text().parse::<Version>().map(Precondition::Version);
                parsed.map_err(|error| Problem::invalid(format!("`if_version`: {error}")))
            }
            _ => {
                Err(Problem::invalid("give only one of `if_version`, `if_absent` and `if_present`"))
            }
        }
    }
}

impl Ttl {
    fn into_text(self) -> String {
        match self {
            Self::Seconds(seconds) => seconds.to_string(),
            Self::Text(text) => text,
        }
    }
}

impl Integer {
    fn text(&self) -> String {
        match self {
            Self::Number(number) => number.to_string(),
            Self::Text(text) => text.clone(),
        }
    }
}

impl Collected<'_> {
    /// Fails only for reads, if their values do not fit. A patch loses its value instead.
    fn add(&mut self, index: usize, outcome: Outcome) -> Result<(), Problem> {
        let is_read = matches!(outcome, Outcome::Found(_));
        let result = BatchResult::of(outcome);
        let mut encoded = result.encode();
        if is_read {
            self.reserve(encoded.get().len())?;
        } else if result.value.is_some() && self.reserve(encoded.get().len()).is_err() {
            encoded = BatchResult { value: None, ..result }.encode();
        }
        self.results.insert(index, encoded);
        Ok(())
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), Problem> {
        if self.read_bytes + bytes > READ_BYTES_MAX {
            let detail = format!(
                "the values of a batch are limited to {READ_BYTES_MAX} bytes; read this key in another request"
            );
            return Err(Problem::new(Code::TooLarge, detail));
        }
        self.memory.grow(bytes)?;
        self.read_bytes += bytes;
        Ok(())
    }

    fn fail(&mut self, index: usize, problem: Problem) {
        self.failed += 1;
        self.results.insert(index, BatchResult::failed(problem).encode());
    }
}

impl BatchResult {
    pub(super) fn of(outcome: Outcome) -> Self {
        let at = |context: &Context, version: Option<Version>| Self {
            context: Some(context.to_base64url()),
            version: version.map(|version| version.0),
            ..Self::default()
        };
        let after = |written: &Written| at(written.context(), written.version());
        match outcome {
            Outcome::Found(found) => {
                Self { values: Some(values_of(&found)), ..at(found.context(), found.version()) }
            }
            Outcome::Written(written) => {
                Self { siblings: Some(written.siblings()), ..after(&written) }
            }
            Outcome::Added(added) => Self {
                sum: Some(added.sum().to_string()),
                repeated: Some(added.is_repeat()),
                ..after(added.written())
            },
            Outcome::Edited(written, result) => Self { edit: Some(result), ..after(&written) },
            Outcome::Patched(patched) => Self {
                value: Some(String::from_utf8_lossy(patched.value()).into_owned()),
                ..after(patched.written())
            },
            Outcome::Deleted(context) => at(&context, None),
            Outcome::Checked => Self::default(),
        }
    }

    pub(super) fn failed(problem: Problem) -> Self {
        Self { error: Some(problem), ..Self::default() }
    }

    fn encode(&self) -> Box<RawValue> {
        to_raw_value(self).expect("all maps in a result have text keys")
    }
}

fn misplaced(operation: Operation, member: &str) -> Problem {
    Problem::invalid(format!("`{}` takes no `{member}`", operation.name()))
}

/// Refuses `null`. It stands for a missing version or amount, and would make a write unconditional or add 1.
fn not_null<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Integer>, D::Error> {
    Integer::deserialize(from).map(Some)
}

pub(super) fn patch_schema(_: &mut SchemaGenerator) -> Schema {
    schemars::json_schema!({"anyOf": [
        {"type": "object", "description": "A JSON Merge Patch (RFC 7396)."},
        {"type": "array", "items": {"type": "object"}, "description": "A JSON Patch (RFC 6902), with the additional operation `increment`."},
    ]})
}

fn session_schema(_: &mut SchemaGenerator) -> Schema {
    schemars::json_schema!({"anyOf": [Param::Session.schema(), {"type": "null"}]})
}
