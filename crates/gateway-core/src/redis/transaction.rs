//! `MULTI`, `EXEC` and `WATCH`. The queued steps of one key become one atomic operation, and those of several keys one transaction.
//!
//! With `--across-keys each`, the keys are instead submitted in the order of their first use.
//! Commands without a key, such as `PUBLISH`, run after all keys have succeeded.
//!
//! Invariants
//! - After a `WATCH` that failed or was refused, the next transaction does not run.
//! - The gateway checks its limits for all keys before it submits any.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use atoll_protocol::record::Record;
use atoll_protocol::redis::{Call, Commands, NoScripts, Operation, Step};
use atoll_protocol::topology::Right;
use atoll_protocol::transaction::KEYS_MAX;
use atoll_protocol::types::{Key, Merged, Reply, Stamp};
use bytes::Bytes;
use tokio::task::coop::consume_budget;

use super::Redis;
use super::parse::COMMAND_BYTES_MAX;
use super::plan::{
    Plan, Planned, call_of, check_parts, combine, is_atomic, no_transactions, require_across_keys,
};
use crate::memory::Share;
use crate::pipeline::{Answer, Context, Database, Error, Lanes, Pending, Then};

/// The size of all queued commands.
const QUEUE_BYTES_MAX: usize = 4 * COMMAND_BYTES_MAX;

/// What a queued command or step takes beside its arguments.
const ENTRY_BYTES: usize = 128;

#[derive(Default)]
pub(super) struct Transaction {
    queue: Option<Queue>,
    watch: Watch,
}

#[derive(Default)]
struct Queue {
    commands: Vec<Queued>,
    steps: BTreeMap<Bytes, Vec<Step>>,
    bytes: usize,
    is_aborted: bool,
}

enum Queued {
    Reply(Reply),
    Deferred(Pending),
    /// It has the next step of each of these keys.
    Keys(Vec<Bytes>),
    Across(Call),
}

#[derive(Default)]
enum Watch {
    #[default]
    None,
    /// A key without a stamp could not be read.
    Keys {
        database: u16,
        stamps: BTreeMap<Bytes, Arc<OnceLock<Stamp>>>,
    },
    Refused,
}

impl Transaction {
    pub(super) fn is_open(&self) -> bool {
        self.queue.is_some()
    }

    /// The number of commands, if it is open.
    pub(super) fn queued(&self) -> Option<usize> {
        self.queue.as_ref().map(|queue| queue.commands.len())
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.bytes)
    }

    pub(super) fn abort(&mut self) {
        if let Some(queue) = &mut self.queue {
            *queue = Queue { is_aborted: true, ..Queue::default() };
        }
    }

    /// Queues `plan` if a transaction is open, and otherwise returns it.
    pub(super) fn queue(&mut self, plan: Plan) -> Planned {
        let Some(queue) = &mut self.queue else { return Ok(plan) };
        match plan {
            Plan::Other(..) | Plan::Pushes(_) => return Ok(plan),
            Plan::Deferred { reply, bytes, .. } => {
                queue.bytes += ENTRY_BYTES + bytes;
                queue.commands.push(Queued::Deferred(reply));
            }
            Plan::Reply(reply) => {
                queue.bytes += ENTRY_BYTES + reply.size();
                queue.commands.push(Queued::Reply(reply));
            }
            Plan::Keys(database, steps) => {
                queue
                    .commands
                    .push(Queued::Keys(steps.iter().map(|(key, _)| key.clone()).collect()));
                for (key, step) in steps {
                    self.watch.check_use(&database, &key)?;
                    queue.bytes += 2 * ENTRY_BYTES + step.size();
                    queue.steps.entry(key).or_default().push(step);
                }
                // Scripts without a key are under the empty one.
                if queue.steps.keys().filter(|key| !key.is_empty()).nth(1).is_some()
                    && !database.has_transactions()
                {
                    require_across_keys(&database, "MULTI")?;
                }
            }
            Plan::Across(database, call) => {
                self.watch.check_use(&database, &Bytes::new())?;
                queue.bytes += ENTRY_BYTES + call.size();
                queue.commands.push(Queued::Across(call));
            }
        }
        match queue.bytes {
            ..=QUEUE_BYTES_MAX => Ok(Plan::Reply(Reply::status("QUEUED"))),
            _ => Err(Reply::error("the transaction exceeds 64 MiB; split it")),
        }
    }
}

impl Watch {
    /// Checks that the transaction can use `key` of `database` beside the watched keys.
    fn check_use(&self, database: &Database, key: &Bytes) -> Result<(), Reply> {
        match self {
            Self::Keys { database: number, .. } if *number != database.open.database.number => {
                Err(one_database_only())
            }
            Self::Keys { stamps, .. }
                if !stamps.contains_key(key) && !database.has_transactions() =>
            {
                Err(one_key_only(database))
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn multi(redis: &mut Redis, _: &mut Context, _: &[Bytes]) -> Planned {
    if redis.transaction.is_open() {
        return Ok(Plan::Reply(Reply::error("MULTI calls can not be nested")));
    }
    redis.transaction.queue = Some(Queue::default());
    Ok(Plan::Reply(Reply::OK))
}

pub(super) fn discard(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    redis.transaction.queue.take().ok_or_else(|| Reply::error("DISCARD without MULTI"))?;
    unwatch(redis, context, args)
}

pub(super) fn unwatch(redis: &mut Redis, _: &mut Context, _: &[Bytes]) -> Planned {
    if !redis.transaction.is_open() {
        redis.transaction.watch = Watch::None;
    }
    Ok(Plan::Reply(Reply::OK))
}

pub(super) fn watch(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let Transaction { queue: None, watch } = &mut redis.transaction else {
        return Ok(Plan::Reply(Reply::error("WATCH inside MULTI is not allowed")));
    };
    let (earlier, database) =
        (std::mem::replace(watch, Watch::Refused), redis.database.open(context)?);
    args.iter().try_for_each(|key| database.check(key, &Step::Watch))?;
    let (number, mut stamps) = match earlier {
        Watch::Keys { database, mut stamps } => {
            // A client may retry a `WATCH` that has failed.
            stamps.retain(|_, stamp| stamp.get().is_some());
            (database, stamps)
        }
        _ => (database.open.database.number, BTreeMap::new()),
    };
    let new: BTreeSet<_> = args
        .iter()
        .filter(|key| !stamps.contains_key(*key))
        .map(|key| Bytes::copy_from_slice(key))
        .collect();
    match stamps.len() + new.len() {
        _ if number != database.open.database.number && !stamps.is_empty() => {
            return Err(one_database_only());
        }
        2.. if !database.has_transactions() => return Err(one_key_only(&database)),
        count if count > KEYS_MAX => {
            return Err(Reply::error(format_args!(
                "a transaction has at most {KEYS_MAX} keys; watch fewer"
            )));
        }
        _ => {}
    }
    let replies =
        context.lanes.submit_parts(&database, new.iter().map(|key| (key.clone(), Step::Watch)));
    let reads: Vec<_> =
        new.into_iter().map(|key| stamps.entry(key).or_default().clone()).zip(replies).collect();
    *watch = Watch::Keys { database: database.open.database.number, stamps };
    Plan::barrier(async move {
        for (stamp, reply) in reads {
            match reply.await? {
                Reply::Item(item) => _ = stamp.get_or_init(|| Stamp::from(&*item)),
                error => return Err(error.into()),
            }
        }
        Ok(Reply::OK)
    })
}

pub(super) fn exec(redis: &mut Redis, context: &mut Context, _: &[Bytes]) -> Planned {
    let Queue { commands, mut steps, is_aborted, .. } =
        redis.transaction.queue.take().ok_or_else(|| Reply::error("EXEC without MULTI"))?;
    let aborted =
        || Reply::Error("EXECABORT Transaction discarded because of previous errors.".to_owned());
    let (number, stamps) = match (std::mem::take(&mut redis.transaction.watch), is_aborted) {
        (_, true) => return Err(aborted()),
        (Watch::Refused, _) => {
            return Err(discarded(Reply::error(
                "a refused WATCH; send UNWATCH before a transaction that needs none",
            )));
        }
        (Watch::None, _) => (redis.database.number(), BTreeMap::new()),
        (Watch::Keys { database, stamps }, _) => {
            let read = stamps.into_iter().map(|(key, stamp)| Some((key, *stamp.get()?)));
            (Ok(database), read.collect::<Option<_>>().ok_or_else(aborted)?)
        }
    };
    stamps.keys().for_each(|key| _ = steps.entry(key.clone()).or_default());
    let has_call = commands.iter().any(|command| matches!(command, Queued::Across(_)));
    if has_call || steps.keys().filter(|key| !key.is_empty() || !stamps.is_empty()).nth(1).is_some()
    {
        let database = context.database(number.clone()?)?;
        if has_call || !stamps.is_empty() || is_atomic(&database) {
            return Plan::barrier(run_atomically(database, commands, steps, stamps));
        }
    }
    let stamp = stamps.into_values().next();
    let right = steps.values().flatten().map(Step::right).max().unwrap_or(Right::Read);
    let operations = in_order_of_use(&commands, steps, stamp);
    let mut parts = Vec::new();
    if !operations.is_empty() {
        let database = context.database(number?)?;
        let database = if operations.len() > 1 { database.for_parts() } else { database };
        check_limits(&database, &operations).map_err(discarded)?;
        for (key, operation) in operations {
            parts.push((key.clone(), context.lanes.submit(&database, key, operation)));
        }
    }
    let has_deferred = commands.iter().any(|command| matches!(command, Queued::Deferred(_)));
    let then = if has_deferred { redis.after_deferred(context) } else { Then::Continue };
    Ok(Plan::Other(
        Pending::lazy(assemble(context.memory.share().clone(), commands, parts, right)),
        then,
    ))
}

/// Runs all commands with keys as one transaction, and then the others.
async fn run_atomically(
    database: Arc<Database>,
    queued: Vec<Queued>,
    steps: BTreeMap<Bytes, Vec<Step>>,
    stamps: BTreeMap<Bytes, Stamp>,
) -> Answer {
    let mut steps: BTreeMap<_, _> =
        steps.into_iter().map(|(key, steps)| (key, steps.into_iter())).collect();
    let mut commands = Commands::default();
    stamps.into_iter().for_each(|(key, stamp)| commands.watch(key, stamp));
    for command in &queued {
        match command {
            Queued::Across(call) => commands.push(call.clone()),
            Queued::Keys(keys) => keys
                .iter()
                .filter_map(|key| call_of(steps.get_mut(key)?.next()?))
                .for_each(|call| commands.push(call)),
            Queued::Reply(_) | Queued::Deferred(_) => {}
        }
    }
    let refused = |error: Error| match Reply::from(error.clone()) {
        Reply::Error(text) if text.starts_with("ERR") => discarded(Reply::Error(text)).into(),
        _ => error,
    };
    let Reply::Array(replies) = database.transact(commands).await.map_err(refused)? else {
        return Ok(Reply::NullArray);
    };
    let mut replies = replies.into_iter();
    let mut all = Vec::with_capacity(queued.len());
    for command in queued {
        all.push(match command {
            Queued::Reply(reply) => reply,
            Queued::Deferred(work) => run_deferred(work, &database.share).await,
            Queued::Keys(keys) => Reply::combined(replies.by_ref().take(keys.len()).collect()),
            Queued::Across(_) => replies.next().unwrap_or(Reply::Null),
        });
    }
    Ok(Reply::Array(all))
}

async fn run_deferred(work: Pending, share: &Arc<Share>) -> Reply {
    let mut reply = work.await.unwrap_or_else(Reply::from);
    share.charge(&mut reply);
    consume_budget().await;
    reply
}

/// The operation of each key.
fn in_order_of_use(
    commands: &[Queued],
    mut steps: BTreeMap<Bytes, Vec<Step>>,
    stamp: Option<Stamp>,
) -> Vec<(Bytes, Operation)> {
    let mut used = Vec::with_capacity(steps.len());
    for command in commands {
        if let Queued::Keys(keys) = command {
            used.extend(keys.iter().filter_map(|key| steps.remove_entry(key)));
        }
    }
    // A watched key may have no command.
    used.into_iter()
        .chain(steps)
        .map(|(key, steps)| (key, Operation::Transaction(stamp, steps)))
        .collect()
}

fn check_limits(database: &Database, operations: &[(Bytes, Operation)]) -> Result<(), Reply> {
    for (key, operation) in operations {
        let size = Lanes::check_size(operation)?;
        let rules = database.rules(key);
        if operations.len() == 1 || size <= rules.bytes_max {
            continue;
        }
        // The replicas would refuse an oversized value only after other keys were written, so it is tried on an empty key here.
        let now = database.backend.host.env().wall();
        let empty = Record::empty(database.open.keyspace.conflict);
        let mut trial = Key::new(&Merged::new(&empty, now).cell, rules, now);
        check_value_size(trial.run(std::slice::from_ref(operation), rules, &NoScripts))?;
    }
    Ok(())
}

fn check_value_size(replies: Vec<Reply>) -> Result<(), Reply> {
    replies.into_iter().try_for_each(|reply| match reply {
        reply if reply.is_value_too_large() => Err(reply),
        Reply::Array(replies) => check_value_size(replies),
        _ => Ok(()),
    })
}

fn discarded(cause: Reply) -> Reply {
    match cause {
        Reply::Error(text) if !text.starts_with("EXECABORT") => Reply::Error(format!(
            "EXECABORT Transaction discarded because of: {}",
            text.trim_start_matches("ERR ")
        )),
        other => other,
    }
}

/// The reply of `EXEC` from those of its keys.
async fn assemble(
    share: Arc<Share>,
    commands: Vec<Queued>,
    mut parts: Vec<(Bytes, Pending)>,
    right: Right,
) -> Answer {
    let mut results = Vec::with_capacity(parts.len());
    for (_, part) in &mut parts {
        results.push(part.await);
    }
    let results = check_parts(results, right)?;
    let mut by_key = BTreeMap::new();
    for ((key, _), result) in parts.into_iter().zip(results) {
        let Reply::Array(replies) = result else { return Ok(Reply::NullArray) };
        by_key.insert(key, replies.into_iter());
    }
    let mut replies = Vec::with_capacity(commands.len());
    for command in commands {
        replies.push(match command {
            Queued::Reply(reply) => reply,
            Queued::Deferred(work) => run_deferred(work, &share).await,
            Queued::Across(_) => unreachable!("it needs a transaction"),
            Queued::Keys(keys) => {
                let parts = keys.iter().filter_map(|key| by_key.get_mut(key)?.next());
                combine(parts.map(Ok).collect(), right).unwrap_or_else(Reply::from)
            }
        });
    }
    Ok(Reply::Array(replies))
}

fn one_key_only(database: &Database) -> Reply {
    Reply::error(format_args!(
        "WATCH guards one key, and its transaction can use only that key {}; keep what changes together in one hash",
        no_transactions(database)
    ))
}

fn one_database_only() -> Reply {
    Reply::error(
        "a transaction and its watched keys must be in one database; send UNWATCH before SELECT",
    )
}
