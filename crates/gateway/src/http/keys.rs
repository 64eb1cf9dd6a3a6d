//! Operations on one key, alone or in a batch.

use atoll_client::{Added, Client, Context, ErrorKind, Keyspace, Session, Versions, Written};
use atoll_protocol::redis::{Part, RankOrder};
use bytes::Bytes;

use super::edit::{EditRequest, EditResult};
use super::endpoints::Operation;
use super::json::{Value, flags_of, rfc3339, values_of};
use super::lookup::LookupResult;
use super::params::{Options, Replaces, Types};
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
        request.into_future()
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
        _ => execute(&keyspace, operation, options, value).await.map(|of| of.into_reply(operation)),
    };
    let reply: Reply = reply.unwrap_or_else(Reply::from);
    let token = session.map(|session| tokens.header(&session)).transpose();
    Ok(reply.with(SESSION, token.map_err(|problem| problem.after(operation))?))
}

pub(super) fn open(client: &Client, session: Option<&Session>, keyspace: &str) -> Keyspace {
    session.map_or_else(|| client.keyspace(keyspace), |session| session.keyspace(keyspace))
}

/// Executes a put, delete, addition, edit, touch or get.
pub(super) async fn execute(
    keyspace: &Keyspace,
    operation: Operation,
    options: &Options,
    value: Bytes,
) -> Result<Outcome, Problem> {
    let key: &[u8] = key_of(options)?;
    match operation {
        Operation::Put => {
            let write = match &options.replaces {
                Replaces::Current => {
                    configured!(keyspace.set(key, value), options, ttl, value_type; sloppy)
                }
                Replaces::Nothing => {
                    configured!(keyspace.put(key, value), options, ttl, value_type; sloppy)
                }
                Replaces::Seen(seen) => {
                    configured!(keyspace.put(key, value).after(seen), options, ttl, value_type; sloppy)
                }
            };
            Ok(Outcome::Written(write.await?))
        }
        Operation::Delete => {
            let delete = match &options.replaces {
                Replaces::Current => configured!(keyspace.delete(key), options; sloppy),
                Replaces::Seen(seen) => {
                    configured!(keyspace.delete(key).after(seen), options; sloppy)
                }
                Replaces::Nothing => {
                    return Err(Problem::new(
                        Code::TokenMismatch,
                        "the context `none` would delete nothing; omit it",
                    ));
                }
            };
            Ok(Outcome::Deleted(delete.await?.context().clone()))
        }
        Operation::Add => {
            let add = keyspace.add(key, options.amount.unwrap_or(1));
            Ok(Outcome::Added(
                configured!(add, options, ttl, renew_ttl, at_least, at_most, once).await?,
            ))
        }
        Operation::Edit => {
            let request = EditRequest::parse(&value)?;
            let edit = keyspace.edit(key, request.value_type(), request.fields()?);
            let edited = configured!(edit, options, ttl, renew_ttl, once).await?;
            Ok(Outcome::Edited(edited.written().clone(), request.into_result(&edited)))
        }
        Operation::Touch => touch(keyspace, key, options).await.map(Outcome::Found),
        _ => {
            let found = configured!(keyspace.get(key).with_types(), options).await?;
            options.types.check(key, &found)?;
            Ok(Outcome::Found(found))
        }
    }
}

fn key_of(options: &Options) -> Result<&[u8], Problem> {
    options.key.as_deref().ok_or_else(|| {
        Problem::invalid("the key is missing; append /KEY or ?key=KEY. To list keys, use /v1/keyspaces/KEYSPACE/scan")
    })
}

async fn lookup(keyspace: &Keyspace, options: &Options) -> Result<Reply, Problem> {
    let key: &[u8] = key_of(options)?;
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

async fn touch(keyspace: &Keyspace, key: &[u8], options: &Options) -> Result<Versions, Problem> {
    let ttl =
        options.ttl.ok_or_else(|| Problem::invalid("a touch needs `ttl`, such as ttl=30m"))?;
    let touch = match options.types {
        Types::Strings => keyspace.touch(key, ttl),
        Types::All => keyspace.touch(key, ttl).with_types(),
    };
    // The SDK treats a touch as a read, but some replicas may have stored the new TTL.
    configured!(touch, options).await.map_err(|error| match error.kind() {
        ErrorKind::Invalid | ErrorKind::Denied => error.into(),
        _ => Problem::from(error).after(Operation::Touch),
    })
}

impl Outcome {
    fn into_reply(self, operation: Operation) -> Reply {
        match self {
            Self::Found(found) => reply_of(found, operation),
            Self::Added(added) => Reply::json(&added.sum())
                .tagged(added.written().version())
                .with(SUM, added.sum().to_string())
                .with(REPEATED, added.is_repeat().to_string()),
            Self::Edited(written, result) => Reply::json(&result).tagged(written.version()),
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
        self.may_have_applied |= !operation.method().is_safe();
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
