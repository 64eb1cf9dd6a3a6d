//! Execution plans. A multi-key command runs as a transaction, or is split by key, and its replies are combined.

use std::sync::Arc;

use atoll_protocol::redis::{Call, Command, Commands, KeyPositions, Operation, Step, keys_of};
use atoll_protocol::topology::{AcrossKeys, Right};
use atoll_protocol::transaction::{KEYS_MAX, Program};
use atoll_protocol::types::Reply;
use atoll_protocol::wire::Failure;
use bytes::Bytes;
use futures_util::future::join_all;

use crate::pipeline::{Answer, Context, Database, Error, Pending, Then, Together};

pub(super) enum Plan {
    Reply(Reply),
    /// A step for each key.
    Keys(Arc<Database>, Vec<(Bytes, Step)>),
    /// A command or script that needs a transaction.
    Across(Arc<Database>, Call),
    /// Work without a key that begins after all earlier commands, and that a transaction can queue. It holds `bytes` until then.
    Deferred {
        reply: Pending,
        bytes: usize,
        then: Then,
    },
    /// A barrier whose reply is an array of pushes.
    Pushes(Pending),
    Other(Pending, Then),
}

/// The error is a refusal, which also aborts an open transaction.
pub(super) type Planned = Result<Plan, Reply>;

impl Plan {
    pub(super) fn closing(reply: Reply) -> Self {
        Self::Other(Pending::Ready(reply), Then::Close)
    }

    /// Work that begins after all earlier commands of the connection, and ends before the later ones begin.
    pub(super) fn barrier(work: impl Future<Output = Answer> + Send + 'static) -> Planned {
        Ok(Self::Other(Pending::lazy(work), Then::Wait))
    }

    /// `heap_bytes` is the memory that `work` owns.
    pub(super) fn deferred(
        then: Then,
        heap_bytes: usize,
        work: impl Future<Output = Answer> + Send + 'static,
    ) -> Planned {
        Ok(Self::Deferred {
            bytes: heap_bytes + size_of_val(&work),
            reply: Pending::lazy(work),
            then,
        })
    }

    pub(super) fn of_command(
        command: &Command,
        words: Vec<Bytes>,
        database: Arc<Database>,
    ) -> Planned {
        let keyed = |words: Vec<Bytes>| {
            (command.key(&words).cloned().unwrap_or_default(), Step::Command(words))
        };
        let KeyPositions::Every(step) = command.keys() else {
            let is_across = || {
                keys_of(&words)
                    .is_some_and(|(keys, _)| keys.iter().any(|key| Some(key) != keys.first()))
            };
            if command.is_limited_to_one_key() && is_across() && database.has_transactions() {
                return Self::across(database, Call::Command(words));
            }
            return Self::keys(database, vec![keyed(words)]);
        };
        let (name, mut args) = words.split_at(1);
        if args.len() % step != 0 {
            return Ok(Self::Reply(Reply::wrong_arity(command.name)));
        }
        if command.name == "mset" && args.iter().step_by(step).all(|key| Some(key) == args.first())
        {
            // One key, however often it is named, gets its last value atomically.
            args = args.split_at(args.len() - step).1;
        } else if command.name == "mset" && is_atomic(&database) {
            return Self::across(database, Call::Command(words));
        } else if command.name == "mset" {
            require_across_keys(&database, "MSET")?;
            if args
                .as_chunks()
                .0
                .iter()
                .any(|[key, value]| value.len() > database.rules(key).bytes_max)
            {
                return Err(Reply::error(
                    "a key with its value is too large (record_bytes_max, at most 1 MiB); nothing was written",
                ));
            }
        }
        Self::keys(database, args.chunks(step).map(|group| keyed([name, group].concat())).collect())
    }

    pub(super) fn keys(database: Arc<Database>, steps: Vec<(Bytes, Step)>) -> Planned {
        steps.iter().try_for_each(|(key, step)| database.check(key, step))?;
        Ok(Self::Keys(database, steps))
    }

    pub(super) fn across(database: Arc<Database>, call: Call) -> Planned {
        call.keys().iter().try_for_each(|key| database.check(key, &Step::Dump))?;
        database.require(call.right())?;
        Ok(Self::Across(database, call))
    }

    pub(super) fn begin(self, context: &mut Context) -> (Pending, Then) {
        let (database, steps) = match self {
            Self::Reply(reply) => return (Pending::Ready(reply), Then::Continue),
            Self::Other(reply, then) | Self::Deferred { reply, then, .. } => return (reply, then),
            Self::Pushes(reply) => return (reply, Then::Wait),
            Self::Across(database, call) => {
                let mut commands = Commands::default();
                commands.push(call);
                let reply = async move {
                    match database.transact(commands).await? {
                        Reply::Array(mut replies) => Ok(replies.pop().unwrap_or(Reply::Null)),
                        other => Ok(other),
                    }
                };
                return (Pending::lazy(reply), Then::Wait);
            }
            Self::Keys(database, steps) => (database, steps),
        };
        let reply = match <[_; 1]>::try_from(steps) {
            Ok([(key, step)]) => context.lanes.submit(&database, key, Operation::Single(step)),
            Err(steps) => {
                let right = steps.first().map_or(Right::Read, |(_, step)| step.right());
                if runs_together(&database, &steps, right) {
                    let reply = run_together(database.for_parts(), steps, right);
                    return (Pending::lazy(reply), Then::Wait);
                }
                Pending::all(context.lanes.submit_parts(&database, steps), move |parts| {
                    combine(parts, right)
                })
            }
        };
        (reply, Then::Continue)
    }
}

/// Whether the `steps` of a command such as `MGET` or `DEL` run as one transaction.
fn runs_together(database: &Database, steps: &[(Bytes, Step)], right: Right) -> bool {
    steps.len() <= KEYS_MAX
        && is_atomic(database)
        && !database.exceeds_quorum(right)
        && !(right == Right::Read && database.reads_one_replica())
}

/// Runs `steps` as one transaction. They run key by key if their values exceed its limits, or if there is no disk space for locks.
async fn run_together(database: Arc<Database>, steps: Vec<(Bytes, Step)>, right: Right) -> Answer {
    let mut commands = Commands::default();
    steps.iter().filter_map(|(_, step)| call_of(step.clone())).for_each(|call| commands.push(call));
    let is_avoidable =
        |failure: &Failure| matches!(failure, Failure::Invalid(_) | Failure::Storage { .. });
    let program = Program::Commands(Box::new(commands));
    match database.try_together(program, is_avoidable).await? {
        Together::Done(Reply::Array(parts)) => {
            let mut reply = Reply::combined(parts);
            database.share.charge(&mut reply);
            Ok(reply)
        }
        Together::Done(Reply::Error(_)) | Together::Refused(_) => {
            let run = |(key, step): (Bytes, Step)| {
                let database = database.clone();
                async move { database.run(&key, Operation::Single(step)).await }
            };
            let parts: Vec<_> = steps.into_iter().map(run).collect();
            combine(join_all(parts).await, right)
        }
        Together::Done(_) => Err(Error::Unknown("the command has no reply".to_owned())),
    }
}

pub(super) fn call_of(step: Step) -> Option<Call> {
    match step {
        Step::Command(words) => Some(Call::Command(words)),
        Step::Script(script) => {
            let keys = script.key.iter().cloned().collect();
            Some(Call::Script(script, keys))
        }
        _ => None,
    }
}

/// The reply of a command from those of its keys: counts are added, and arrays joined.
pub(super) fn combine(parts: Vec<Answer>, right: Right) -> Answer {
    check_parts(parts, right).map(Reply::combined)
}

/// Fails if any part has. A client must not retry a write of which another part may have been applied.
pub(super) fn check_parts(parts: Vec<Answer>, right: Right) -> Result<Vec<Reply>, Error> {
    let parts: Vec<_> = parts.into_iter().map(|part| part.and_then(Error::check)).collect();
    // `EXECABORT` is part of a replica's reply, as in Redis.
    let is_unapplied = |part: &Answer| match part {
        Err(Error::Final(Reply::Error(text))) => text.starts_with("EXECABORT"),
        part => part.as_ref().is_err_and(Error::is_transient),
    };
    let is_partial = right > Right::Read && parts.len() > 1 && !parts.iter().all(is_unapplied);
    parts.into_iter().collect::<Result<_, _>>().map_err(|cause| {
        if is_partial {
            cause.partly_applied("some of the keys may have been written")
        } else {
            cause
        }
    })
}

/// Whether commands that could be split by key run as transactions instead.
pub(super) fn is_atomic(database: &Database) -> bool {
    database.open.database.modes.across_keys != AcrossKeys::Each && database.has_transactions()
}

pub(super) fn require_across_keys(database: &Database, command: &str) -> Result<(), Reply> {
    if database.open.database.modes.across_keys == AcrossKeys::Each {
        return Ok(());
    }
    Err(Reply::error(format_args!(
        "{command} over several keys cannot be atomic {}; to run it key by key: atoll redis create {} {} --across-keys each",
        no_transactions(database),
        database.open.database.number,
        database.open.keyspace.name
    )))
}

/// Why `database` has no transactions over several keys.
pub(super) fn no_transactions(database: &Database) -> &'static str {
    if database.open.keyspace.id.is_serial() {
        "until `atoll upgrade finalize` has run"
    } else {
        "outside a serial database, because keys are on different nodes"
    }
}

/// The first argument in lower case, and the others.
pub(super) fn subcommand(args: &[Bytes]) -> (Vec<u8>, &[Bytes]) {
    args.split_first().map(|(name, rest)| (name.to_ascii_lowercase(), rest)).unwrap_or_default()
}

pub(super) fn unknown_subcommand(name: &[u8], supported: &str) -> Reply {
    Reply::error(format_args!(
        "unknown subcommand '{:.128}', or wrong number of arguments for it. Atoll supports {supported}.",
        String::from_utf8_lossy(name)
    ))
}
