//! `MULTI`, `EXEC` and `WATCH`. The queued steps of each key become one atomic operation.
//!
//! Invariant: after a `WATCH` that failed or was refused, the next transaction does not run.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use atoll_protocol::redis::{Operation, Reply, Stamp, Step};
use atoll_protocol::topology::Right;
use bytes::Bytes;

use super::Redis;
use super::parse::COMMAND_BYTES_MAX;
use super::plan::{Plan, Planned, check_parts, combine, require_across_keys};
use crate::pipeline::{Context, Pending, Then};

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
    /// It has the next step of each of these keys.
    Keys(Vec<Bytes>),
}

#[derive(Default)]
enum Watch {
    #[default]
    None,
    Key {
        database: u16,
        key: Bytes,
        stamp: Arc<OnceLock<Stamp>>,
    },
    Refused,
}

impl Transaction {
    pub(super) fn is_open(&self) -> bool {
        self.queue.is_some()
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
            Plan::Other(..) => return Ok(plan),
            Plan::Reply(reply) => {
                queue.bytes += ENTRY_BYTES + reply.size();
                queue.commands.push(Queued::Reply(reply));
            }
            Plan::Keys(database, steps) => {
                queue
                    .commands
                    .push(Queued::Keys(steps.iter().map(|(key, _)| key.clone()).collect()));
                for (key, step) in steps {
                    let number = database.open.database.number;
                    if matches!(&self.watch, Watch::Key { database, key: watched, .. } if (*database, watched) != (number, &key))
                    {
                        return Err(one_key_only());
                    }
                    queue.bytes += 2 * ENTRY_BYTES + step.size();
                    queue.steps.entry(key).or_default().push(step);
                }
                // Scripts without a key are under the empty one.
                if queue.steps.keys().filter(|key| !key.is_empty()).nth(1).is_some() {
                    require_across_keys(&database, "MULTI")?;
                }
            }
        }
        match queue.bytes {
            ..=QUEUE_BYTES_MAX => Ok(Plan::Reply(Reply::status("QUEUED"))),
            _ => Err(Reply::error("the transaction exceeds 64 MiB; split it")),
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
    if matches!(watch, Watch::Key { database, key, stamp } if *database == redis.database && stamp.get().is_some() && args.iter().all(|arg| arg == key))
    {
        return Ok(Plan::Reply(Reply::OK));
    }
    let (earlier, database) =
        (std::mem::replace(watch, Watch::Refused), context.database(redis.database)?);
    args.iter().try_for_each(|key| database.check(key, &Step::Watch))?;
    let is_first = !matches!(earlier, Watch::Key { stamp, .. } if stamp.get().is_some());
    let key = args
        .first()
        .filter(|first| is_first && args.iter().all(|arg| arg == *first))
        .ok_or_else(one_key_only)?;
    let stamp = Arc::new(OnceLock::new());
    *watch = Watch::Key {
        database: redis.database,
        key: Bytes::copy_from_slice(key),
        stamp: stamp.clone(),
    };
    let reply = context.lanes.submit(&database, key.clone(), Operation::Single(Step::Watch));
    Plan::barrier(async move {
        match reply.await {
            Reply::Item(item) => {
                stamp.get_or_init(|| Stamp::from(&*item));
                Ok(Reply::OK)
            }
            error => Err(error),
        }
    })
}

pub(super) fn exec(redis: &mut Redis, context: &mut Context, _: &[Bytes]) -> Planned {
    let Queue { commands, mut steps, is_aborted, .. } =
        redis.transaction.queue.take().ok_or_else(|| Reply::error("EXEC without MULTI"))?;
    let aborted =
        || Reply::Error("EXECABORT Transaction discarded because of previous errors.".to_owned());
    let (number, stamp) = match (std::mem::take(&mut redis.transaction.watch), is_aborted) {
        (Watch::Refused, _) | (_, true) => return Err(aborted()),
        (Watch::None, _) => (redis.database, None),
        (Watch::Key { database, key, stamp }, _) => {
            steps.entry(key).or_default();
            (database, Some(*stamp.get().ok_or_else(aborted)?))
        }
    };
    let right = steps.values().flatten().map(Step::right).max().unwrap_or(Right::Read);
    let (keys, mut parts) = (Vec::from_iter(steps.keys().cloned()), Vec::new());
    for (key, steps) in steps {
        let database = context.database(number)?;
        parts.push(context.lanes.submit(&database, key, Operation::Transaction(stamp, steps)));
    }
    Ok(Plan::Other(
        Pending::all(parts, move |parts| assemble(commands, keys, parts, right)),
        Then::Continue,
    ))
}

/// The reply of `EXEC` from those of its keys.
fn assemble(
    commands: Vec<Queued>,
    keys: Vec<Bytes>,
    parts: Vec<Reply>,
    right: Right,
) -> Result<Reply, Reply> {
    check_parts(&parts, right)?;
    let mut by_key = BTreeMap::new();
    for (key, part) in keys.into_iter().zip(parts) {
        let Reply::Array(replies) = part else { return Ok(Reply::NullArray) };
        by_key.insert(key, replies.into_iter());
    }
    let reply = |command| match command {
        Queued::Reply(reply) => reply,
        Queued::Keys(keys) => {
            combine(keys.iter().filter_map(|key| by_key.get_mut(key)?.next()).collect(), right)
                .unwrap_or_else(|error| error)
        }
    };
    Ok(Reply::Array(commands.into_iter().map(reply).collect()))
}

fn one_key_only() -> Reply {
    Reply::error(
        "WATCH guards one key, and its transaction can use only that key, because keys are on different nodes; keep what changes together in one hash",
    )
}
