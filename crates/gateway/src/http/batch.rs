//! Batches: many operations in one request, each with its own result.
//!
//! Operations on one key run in their order, and different keys run concurrently, within a [`Window`].
//!
//! Invariant: once the first operation has started, the response is a 200 with the result of every write.

use std::collections::BTreeMap;

use atoll_client::window::{Slot, Window};
use atoll_client::{Client, Keyspace, ValueType};
use atoll_node::runtime::env::Env;
use atoll_protocol::dispatch::Feedback;
use atoll_protocol::time::MonoTime;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::StreamExt;
use parking_lot::Mutex;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use super::body::parse_object;
use super::endpoints::Operation;
use super::json::{Value, values_of};
use super::keys::{Outcome, execute, open};
use super::params::{Options, Param};
use super::problem::{Code, Problem};
use super::reply::Reply;
use super::session_tokens::SessionTokens;
use crate::login::TIMEOUT_MAX;
use crate::memory::Reservation;

/// Operations in one batch: as many as the keys in a default page of a scan.
const OPERATIONS_MAX: usize = 1_000;

/// JSON for the reads of one batch. Further reads fail individually.
const READ_BYTES_MAX: usize = 16 << 20;

/// Memory for one operation and its result, without values.
const OPERATION_BYTES: usize = 1_024;

/// Several operations on one keyspace.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Batch<'a> {
    /// Operations on the same key run in this order.
    #[serde(borrow)]
    #[schemars(with = "Vec<BatchOperation>", length(max = OPERATIONS_MAX))]
    operations: Vec<&'a RawValue>,
    /// `new`, or the session of an earlier response. Unlike the parameter, it may be of any length.
    #[serde(default)]
    #[schemars(schema_with = "session_schema")]
    session: Option<String>,
}

/// One operation. A member with an unknown name or a wrong type fails the batch; a missing or invalid one fails this operation.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct BatchOperation {
    op: Verb,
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
    /// For a put or touch.
    ttl: Option<Ttl>,
    /// For a put or delete: as the parameter `context`.
    context: Option<String>,
}

/// As the request of the same name. `set` is another name for `put`.
#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Verb {
    Get,
    Put,
    Set,
    Delete,
    Touch,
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

/// The result of one operation: an `error`, or a `context`.
#[derive(Default, Serialize, JsonSchema)]
struct BatchResult {
    /// For a get or touch: empty if the key does not exist; more than one are siblings.
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<Value>>,
    /// The context for the next write of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    /// In a serial keyspace: the version of the value, for `If-Match`.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// For a put: the number of values that the key has now.
    #[serde(skip_serializing_if = "Option::is_none")]
    siblings: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Problem>,
}

/// A validated operation.
struct Step {
    index: usize,
    operation: Operation,
    options: Options,
    value: Bytes,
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
    env: &Env,
    tokens: &SessionTokens,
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
    let mut by_key = BTreeMap::<_, Vec<Step>>::new();
    for (index, operation) in operations.into_iter().enumerate() {
        match operation.validate(index, options.clone()) {
            Ok(step) => by_key.entry(step.options.key.clone()).or_default().push(step),
            Err(problem) => collected.lock().fail(index, problem),
        }
    }
    let deadline = env.mono().after(TIMEOUT_MAX);
    let bytes = |step: &Step| keyspace.window_bytes(step.value.len(), step.options.level);
    let largest = |steps: &[Step]| steps.iter().map(bytes).max().unwrap_or(0);
    let keys: Vec<_> = by_key.into_values().map(|steps| (largest(&steps), steps)).collect();
    let run = |slot, steps| run(env, &keyspace, slot, steps, deadline, &collected);
    Window::default().run_all(keys, run).collect::<()>().await;
    let Collected { results, failed, .. } = collected.into_inner();
    let session = session.map(|session| tokens.encode(&session.token()));
    Ok(Reply::json(&BatchResults { failed, results: results.into_values().collect(), session }))
}

/// Reads the operations, and puts the session into `options`.
fn parse(body: &[u8], options: &mut Options) -> Result<Vec<BatchOperation>, Problem> {
    let batch: Batch<'_> = parse_object(body, r#"{"operations": [{"op": "get", "key": "a"}]}"#)?;
    if batch.operations.len() > OPERATIONS_MAX {
        return Err(Problem::invalid(format!(
            "a batch has at most {OPERATIONS_MAX} operations; split it"
        )));
    }
    let operations = batch.operations.iter().enumerate().map(|(index, text)| {
        serde_json::from_str(text.get())
            .map_err(|error| Problem::invalid(format!("operations[{index}]: {error}")))
    });
    let operations = operations.collect::<Result<_, _>>()?;
    if let Some(session) = batch.session {
        options.set(Param::Session, session.as_bytes())?;
    }
    Ok(operations)
}

async fn run(
    env: &Env,
    keyspace: &Keyspace,
    mut slot: Slot,
    steps: Vec<Step>,
    deadline: MonoTime,
    collected: &Mutex<Collected<'_>>,
) {
    for Step { index, operation, options, value } in steps {
        let timeout = options.timeout.unwrap_or(keyspace.default_deadline());
        let attempt = |left| {
            let (mut options, value) = (options.clone(), value.clone());
            options.timeout = Some(left);
            async move { execute(keyspace, operation, &options, value).await }
        };
        let outcome = match env.mono() < deadline {
            true => slot.send(timeout, attempt, feedback_of).await,
            false => Err(Problem::new(
                Code::Timeout,
                format!("not started: the batch has run for {} s", TIMEOUT_MAX.as_secs()),
            )),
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

fn feedback_of(result: &Result<Outcome, Problem>) -> Feedback {
    match result {
        Ok(Outcome::Found(found)) => {
            Feedback::Served(found.values().iter().map(|value| value.bytes().len()).sum())
        }
        Ok(_) => Feedback::Served(0),
        // Only a refused touch may have had an effect, and it is safe to repeat.
        Err(problem) if problem.code == Code::Overloaded.name() => Feedback::Refused,
        Err(_) => Feedback::Failed,
    }
}

impl BatchOperation {
    fn validate(self, index: usize, mut options: Options) -> Result<Step, Problem> {
        let operation = match self.op {
            Verb::Get => Operation::Get,
            Verb::Put | Verb::Set => Operation::Put,
            Verb::Delete => Operation::Delete,
            Verb::Touch => Operation::Touch,
        };
        let takes = |param| operation.params().contains(&param);
        let unexpected = [
            ("ttl", self.ttl.is_some() && !takes(Param::Ttl)),
            ("flags", self.flags.is_some() && !takes(Param::Flags)),
            ("context", self.context.is_some() && !takes(Param::Context)),
            (
                "value",
                (self.value.is_some() || self.value_base64.is_some())
                    && operation != Operation::Put,
            ),
        ];
        if let Some((member, _)) = unexpected.iter().find(|(_, is_unexpected)| *is_unexpected) {
            return Err(Problem::invalid(format!("a {} takes no `{member}`", operation.name())));
        }
        options.set(Param::Key, &bytes_of("key", self.key, self.key_base64)?)?;
        match self.ttl {
            Some(Ttl::Seconds(seconds)) => {
                options.set(Param::Ttl, seconds.to_string().as_bytes())?
            }
            Some(Ttl::Text(text)) => options.set(Param::Ttl, text.as_bytes())?,
            None => {}
        }
        if let Some(context) = self.context {
            options.set(Param::Context, context.as_bytes())?;
        }
        options.value_type = self.flags.map(ValueType::String);
        let value = match operation {
            Operation::Put => bytes_of("value", self.value, self.value_base64)?.into(),
            _ => Bytes::new(),
        };
        Ok(Step { index, operation, options, value })
    }
}

impl Collected<'_> {
    /// Fails only for reads, if their values do not fit.
    fn add(&mut self, index: usize, outcome: Outcome) -> Result<(), Problem> {
        let (context, values, siblings) = match &outcome {
            Outcome::Found(found) => (found.context(), Some(values_of(found)), None),
            Outcome::Written(written) => (written.context(), None, Some(written.siblings())),
            Outcome::Added(added) => (added.written().context(), None, None),
            Outcome::Edited(written, _) => (written.context(), None, None),
            Outcome::Deleted(context) => (context, None, None),
        };
        let version = match &outcome {
            Outcome::Found(found) => found.version(),
            Outcome::Written(_) | Outcome::Added(_) | Outcome::Edited(..) => context.version(),
            Outcome::Deleted(_) => None,
        };
        let result = BatchResult {
            values,
            context: Some(context.to_base64url()),
            version: version.map(|version| version.0),
            siblings,
            error: None,
        }
        .encode();
        if let Outcome::Found(_) = outcome {
            let bytes = result.get().len();
            if self.read_bytes + bytes > READ_BYTES_MAX {
                let detail = format!(
                    "the values of a batch are limited to {READ_BYTES_MAX} bytes; read this key in another request"
                );
                return Err(Problem::new(Code::TooLarge, detail));
            }
            self.memory.grow(bytes)?;
            self.read_bytes += bytes;
        }
        self.results.insert(index, result);
        Ok(())
    }

    fn fail(&mut self, index: usize, problem: Problem) {
        self.failed += 1;
        self.results
            .insert(index, BatchResult { error: Some(problem), ..BatchResult::default() }.encode());
    }
}

impl BatchResult {
    fn encode(&self) -> Box<RawValue> {
        to_raw_value(self).expect("a result contains no map")
    }
}

fn bytes_of(
    member: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Vec<u8>, Problem> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into_bytes()),
        (None, Some(base64)) => STANDARD.decode(base64).map_err(|error| {
            Problem::invalid(format!(
                "`{member}_base64` is not standard base64 with padding: {error}"
            ))
        }),
        _ => Err(Problem::invalid(format!("give exactly one of `{member}` and `{member}_base64`"))),
    }
}

fn session_schema(_: &mut SchemaGenerator) -> Schema {
    schemars::json_schema!({"anyOf": [Param::Session.schema(), {"type": "null"}]})
}
