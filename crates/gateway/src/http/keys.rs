//! Operations on one key, alone or in a batch.

use atoll_client::{
    Added, AtomicBatch, Batch, BatchRequest, BatchResult, Client, Context, Error, ErrorKind,
    Keyspace, Patch, Patched, RequestId, Session, Versions, Written,
};
use atoll_protocol::types::{Part, RankOrder};
use bytes::Bytes;

use super::edit::{EditRequest, EditResult};
use super::endpoints::Operation;
use super::json::{Value, flags_of, rfc3339, values_of};
use super::lookup::LookupResult;
use super::params::{Atomicity, IfMissing, Options, Replaces, Types};
use super::problem::{Code, Problem};
use super::reply::{
    BINARY, CONTEXT, EXPIRES_AT, FLAGS, REPEATED, Reply, SESSION, SIBLINGS, SUM, TYPE,
};
use super::session_tokens::SessionTokens;

/// The result of an operation that succeeded.
pub(super) enum Outcome {
    Found(Versions),
    Written(Written),
    Deleted(Context),
    Added(Added),
    Edited(Written, EditResult),
    Patched(Patched),
    Checked,
}

/// Applies to an SDK request the options that all have, and those that are named. The builders share no trait.
macro_rules! configured {
    ($request:expr, $options:ident $(, $extra:ident)* $(; $sloppy:ident)?) => {{
        let mut request = $request;
        if let Some(level) = $options.level {
            request = request.level(level);
        }
        if let Some(timeout) = $options.timeout {
            request = request.deadline(timeout);
        }
        if let Some(trace) = $options.trace {
            request = request.trace(trace);
        }
        $(if let Some(value) = $options.$extra {
            request = request.$extra(value);
        })*
        $(if $options.is_sloppy {
            request = request.$sloppy();
        }
        request = request.only_if($options.condition);)?
        request
    }};
}

/// Serves a request for one key.
pub(super) async fn serve(
    tokens: &SessionTokens,
    client: &Client,
    keyspace: &str,
    operation: Operation,
    options: &mut Options,
    value: Bytes,
) -> Result<Reply, Problem> {
    let session = options.take_session(client);
    if let Some((session, key)) = session.as_ref().zip(options.key.as_ref()) {
        tokens.check_space(session, keyspace, key)?;
    }
    let keyspace = open(client, session.as_ref(), keyspace);
    let reply: Result<Reply, Problem> = match operation {
        Operation::Lookup => lookup(&keyspace, options).await,
        _ if options.atomicity == Atomicity::Transaction => {
            Box::pin(add_atomically(&keyspace, options)).await
        }
        _ => execute(&keyspace, operation, options, value)
            .await
            .map(|outcome| outcome.into_reply(operation)),
    };
    let reply: Reply = reply.unwrap_or_else(Reply::from);
    let token = session.map(|session| tokens.header(&session)).transpose();
    Ok(reply.with(SESSION, token.map_err(|problem| problem.after(operation))?))
}

pub(super) fn open(client: &Client, session: Option<&Session>, keyspace: &str) -> Keyspace {
    session.map_or_else(|| client.keyspace(keyspace), |session| session.keyspace(keyspace))
}

/// Executes a put, delete, addition, edit, patch, touch or get.
pub(super) async fn execute(
    keyspace: &Keyspace,
    operation: Operation,
    options: &Options,
    value: Bytes,
) -> Result<Outcome, Problem> {
    let (request, edit) = prepare(keyspace, operation, options, value)?;
    let result: Result<BatchResult, Error> = match request {
        BatchRequest::Get(get) => get.await.map(BatchResult::Found),
        BatchRequest::Set(set) => set.await.map(BatchResult::Written),
        BatchRequest::Put(put) => put.await.map(BatchResult::Written),
        BatchRequest::Delete(delete) => delete.await.map(BatchResult::Deleted),
        BatchRequest::Touch(touch) => touch.await.map(BatchResult::Touched),
        BatchRequest::Add(add) => add.await.map(BatchResult::Added),
        BatchRequest::Edit(edit) => edit.await.map(BatchResult::Edited),
        BatchRequest::Patch(patch) => patch.await.map(BatchResult::Patched),
        BatchRequest::Check(check) => check.await.map(|()| BatchResult::Checked),
        _ => unreachable!("`prepare` builds no other request"),
    };
    if let Ok(BatchResult::Found(found)) = &result {
        options.types.check(key_of(options)?, found)?;
    }
    Outcome::of(operation, edit, result)
}

/// Builds the SDK's request without sending it. For an edit, also returns the changes, which name the sums of its result.
pub(super) fn prepare(
    keyspace: &Keyspace,
    operation: Operation,
    options: &Options,
    value: Bytes,
) -> Result<(BatchRequest, Option<EditRequest>), Problem> {
    let key = key_of(options)?;
    let expiries =
        [options.ttl.is_some(), options.expires_at.is_some(), options.min_expires_at.is_some()];
    if expiries.into_iter().filter(|is_given| *is_given).count() > 1 {
        return Err(Problem::invalid("give only one of `ttl`, `expires_at` and `min_expires_at`"));
    }
    let request: BatchRequest = match (operation, &options.replaces) {
        (Operation::Put, Replaces::Current) => {
            configured!(keyspace.set(key, value), options, ttl, expires_at, min_expires_at, value_type; sloppy).into()
        }
        (Operation::Put, Replaces::Nothing) => {
            configured!(keyspace.put(key, value), options, ttl, expires_at, min_expires_at, value_type; sloppy).into()
        }
        (Operation::Put, Replaces::Seen(seen)) => {
            configured!(keyspace.put(key, value).after(seen), options, ttl, expires_at, min_expires_at, value_type; sloppy)
                .into()
        }
        (Operation::Delete, Replaces::Current) => {
            configured!(keyspace.delete(key), options; sloppy).into()
        }
        (Operation::Delete, Replaces::Seen(seen)) => {
            configured!(keyspace.delete(key).after(seen), options; sloppy).into()
        }
        (Operation::Delete, Replaces::Nothing) => {
            return Err(Problem::new(
                Code::TokenMismatch,
                "the context `none` would delete nothing; omit it",
            ));
        }
        (Operation::Add, _) => {
            let add = keyspace.add(key, options.amount.unwrap_or(1)).only_if(options.condition);
            configured!(add, options, ttl, renew_ttl, at_least, at_most, once).into()
        }
        (Operation::Edit, _) => {
            let changes = EditRequest::parse(&value)?;
            let edit = keyspace.edit(key, changes.value_type(), changes.fields()?);
            return Ok((configured!(edit, options, ttl, renew_ttl, once).into(), Some(changes)));
        }
        (Operation::Patch, _) => patch(keyspace, key, options, &value)?,
        (Operation::Touch, _) => {
            let ttl = options
                .ttl
                .ok_or_else(|| Problem::invalid("a touch needs `ttl`, such as ttl=30m"))?;
            let touch = match options.types {
                Types::Strings => keyspace.touch(key, ttl),
                Types::All => keyspace.touch(key, ttl).with_types(),
            };
            configured!(touch, options).into()
        }
        _ if options.condition != atoll_client::Precondition::Always => {
            configured!(keyspace.check(key, options.condition), options).into()
        }
        _ => configured!(keyspace.get(key).with_types(), options).into(),
    };
    Ok((request, None))
}

fn patch(
    keyspace: &Keyspace,
    key: &[u8],
    options: &Options,
    text: &[u8],
) -> Result<BatchRequest, Problem> {
    let mut patch =
        keyspace.patch(key, Patch::json(text).map_err(Error::from)?).only_if(options.condition);
    if options.if_missing == IfMissing::Create {
        patch = patch.create();
    }
    Ok(configured!(patch, options).into())
}

/// Makes `batch` a transaction with the request ID `once`, and the timeout and trace of `options`.
pub(super) fn transaction(batch: Batch, once: Option<RequestId>, options: &Options) -> AtomicBatch {
    let mut batch = batch.atomic();
    if let Some(id) = once {
        batch = batch.once(id);
    }
    if let Some(timeout) = options.timeout {
        batch = batch.deadline(timeout);
    }
    if let Some(trace) = options.trace {
        batch = batch.trace(trace);
    }
    batch
}

/// Runs a serial addition as an atomic batch of one, because only a transaction remembers its request ID.
async fn add_atomically(keyspace: &Keyspace, options: &mut Options) -> Result<Reply, Problem> {
    if options.renew_ttl.is_some() {
        return Err(Problem::invalid(
            "in a serial keyspace, an addition with an `Idempotency-Key` cannot renew a TTL; omit `renew_ttl`, and touch the key afterwards",
        ));
    }
    let once = options.once.take();
    let (add, _) = prepare(keyspace, Operation::Add, options, Bytes::new())?;
    let results = transaction(keyspace.batch().with(add), once, options).await;
    // The caller has sent no batch, so the error names no operation.
    let results = results.map_err(|error| match error {
        Error::NotCommitted { cause, .. } => *cause,
        error => error,
    })?;
    let [BatchResult::Added(added)] = results.as_slice() else {
        unreachable!("a transaction has the result of each request")
    };
    // A repeat gets the first result, and cannot be told from it. So there is no `Atoll-Repeated`.
    Ok(sum_of(added))
}

fn sum_of(added: &Added) -> Reply {
    Reply::json(&added.sum()).tagged(added.written().version()).with(SUM, added.sum().to_string())
}

fn key_of(options: &Options) -> Result<&[u8], Problem> {
    options.key.as_deref().ok_or_else(|| {
        Problem::invalid("the key is missing; append /KEY or ?key=KEY. To list keys, use /v1/keyspaces/KEYSPACE/scan")
    })
}

async fn lookup(keyspace: &Keyspace, options: &Options) -> Result<Reply, Problem> {
    let key = key_of(options)?;
    let lookup = match (options.parts.as_slice(), options.order) {
        ([part], RankOrder::HighestFirst) => keyspace.lookup(key, part.clone()),
        ([part @ (Part::Rank(..) | Part::Top(..))], _) => {
            keyspace.lookup(key, part.clone()).lowest_first()
        }
        ([_], _) => return Err(Problem::invalid("`lowest_first` needs `rank` or `top`")),
        _ => {
            return Err(Problem::invalid(
                "a lookup needs exactly one of `field`, `contains`, `score`, `rank` and `top`",
            ));
        }
    };
    Ok(Reply::json(&LookupResult::from(configured!(lookup, options).await?)))
}

impl Outcome {
    /// Converts the result of a request from [`prepare`].
    pub(super) fn of(
        operation: Operation,
        edit: Option<EditRequest>,
        result: Result<BatchResult, Error>,
    ) -> Result<Self, Problem> {
        let result: BatchResult = result.map_err(|error| {
            let is_refused = matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Denied);
            let problem = Problem::from(error);
            // The SDK treats a touch as a read, but some replicas may have stored the new TTL.
            if operation == Operation::Touch && !is_refused {
                problem.after(operation)
            } else {
                problem
            }
        })?;
        Ok(match (result, edit) {
            (BatchResult::Found(found) | BatchResult::Touched(found), _) => Self::Found(found),
            (BatchResult::Written(written), _) => Self::Written(written),
            (BatchResult::Deleted(deleted), _) => Self::Deleted(deleted.context().clone()),
            (BatchResult::Added(added), _) => Self::Added(added),
            (BatchResult::Patched(patched), _) => Self::Patched(patched),
            (BatchResult::Checked, _) => Self::Checked,
            (BatchResult::Edited(edited), Some(changes)) => {
                Self::Edited(edited.written().clone(), changes.into_result(&edited))
            }
            _ => unreachable!("`prepare` builds no other request"),
        })
    }

    fn into_reply(self, operation: Operation) -> Reply {
        match self {
            Self::Found(found) => reply_of(found, operation),
            Self::Checked => Reply::no_content(),
            Self::Added(added) => sum_of(&added).with(REPEATED, added.is_repeat().to_string()),
            Self::Edited(written, result) => Reply::json(&result).tagged(written.version()),
            Self::Patched(patched) => Reply::ok(BINARY, patched.value().clone())
                .tagged(patched.written().version())
                .with(CONTEXT, patched.written().context().to_base64url()),
            Self::Written(written) => Reply::no_content()
                .tagged(written.version())
                .with(CONTEXT, written.context().to_base64url())
                .with(SIBLINGS, written.siblings().to_string()),
            Self::Deleted(context) => Reply::no_content().with(CONTEXT, context.to_base64url()),
        }
    }
}

impl Problem {
    /// This problem, which arose after `operation` was executed.
    pub(super) fn after(mut self, operation: Operation) -> Self {
        self.may_have_applied |= !operation.is_read();
        self
    }
}

fn reply_of(found: Versions, operation: Operation) -> Reply {
    let (context, version) = (found.context().to_base64url(), found.version());
    let mut problem = match found {
        Versions::One { value, .. } => {
            let expires_at = value.expires_at().map(rfc3339);
            let value_type = value.value_type();
            let reply = if value_type.is_collection() {
                Reply::json(&Value::from(&value)).with(TYPE, value_type.name().to_owned())
            } else {
                Reply::ok(BINARY, value.into_bytes())
            };
            return reply
                .with(FLAGS, flags_of(value_type).map(|flags| flags.to_string()))
                .tagged(version)
                .with(CONTEXT, context)
                .with(EXPIRES_AT, expires_at);
        }
        Versions::None { .. } => Problem::new(Code::KeyNotFound, "the key has no value"),
        Versions::Many { ref values, .. } => {
            let detail = format!(
                "the key has {} concurrent values; merge them, and PUT the result with this context",
                values.len()
            );
            let mut problem = Problem::new(Code::Siblings, detail).after(operation);
            problem.values = Some(values_of(&found).into());
            problem
        }
    };
    problem.context = Some(context);
    problem.into()
}
