//! Commands that take several requests: scans, flushes and `RENAME`.

use atoll_protocol::redis::{Call, Operation, ScanOptions, Step};
use atoll_protocol::topology::Right;
use atoll_protocol::types::{Item, ItemStatus, Kind, Reply, Stamp};
use bytes::Bytes;

use super::Redis;
use super::plan::{Plan, Planned, check_parts, is_atomic, no_transactions, require_across_keys};
use crate::pipeline::{Answer, Context, Database, Error};

/// The most keys that `KEYS` returns.
const KEYS_MAX: usize = 100_000;

/// How often `RENAME` copies a value that others keep changing.
const RENAME_ATTEMPTS: usize = 5;

pub(super) fn scan(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let (options, database) = (ScanOptions::parse(args)?, redis.database.open(context)?);
    Plan::barrier(async move {
        let page = database.scan(&options, Right::Read).await?;
        Ok(Reply::Array(vec![
            Reply::text(page.cursor),
            Reply::Array(page.keys.into_iter().map(Reply::Bulk).collect()),
        ]))
    })
}

pub(super) fn keys(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let options = ScanOptions::parse(&[&["0".into(), "match".into()], args].concat())?;
    let (database, mut all) = (redis.database.open(context)?, Vec::new());
    Plan::barrier(async move {
        for_each_page(&database, options, |keys| {
            let mut page = Reply::Array(keys.into_iter().map(Reply::Bulk).collect());
            database.share.charge(&mut page);
            let Reply::Array(keys) = page else { return Err(page) };
            all.extend(keys);
            (all.len() <= KEYS_MAX).then_some(()).ok_or_else(|| {
                Reply::error(format_args!("more than {KEYS_MAX} keys match; use SCAN"))
            })
        })
        .await?;
        Ok(Reply::Array(all))
    })
}

pub(super) fn dbsize(redis: &mut Redis, context: &mut Context, _: &[Bytes]) -> Planned {
    let database = redis.database.open(context)?;
    Plan::barrier(async move {
        for_each_page(&database, ScanOptions::default(), |_| Ok(())).await.map(Reply::count)
    })
}

pub(super) fn flushdb(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    check_flush_mode(args)?;
    let database = redis.database.open(context)?;
    Plan::barrier(async move { database.flush().await })
}

pub(super) fn flushall(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    check_flush_mode(args)?;
    // Like every command on keys, it fails after a refused `SELECT`.
    redis.database.confirm(context)?;
    let (writable, others): (Vec<_>, Vec<_>) =
        context.databases().into_iter().partition(|database| database.open.right >= Right::Write);
    others.first().filter(|_| writable.is_empty()).map_or(Ok(()), Database::require_flush)?;
    Plan::barrier(async move {
        let mut parts = Vec::new();
        for database in writable {
            parts.push(database.flush().await);
        }
        check_parts(parts, Right::Write).map(|_| Reply::OK)
    })
}

/// Unless it is a transaction, it writes the new key before it deletes the old one. Where writes are merged, a replica does both.
pub(super) fn rename(redis: &mut Redis, context: &mut Context, args: &[Bytes]) -> Planned {
    let ([from, to], database) = (args, redis.database.open(context)?) else {
        return Err(Reply::wrong_arity("rename"));
    };
    if is_atomic(&database) || redis.transaction.is_open() && database.has_transactions() {
        return Plan::across(
            database,
            Call::Command(vec!["rename".into(), from.clone(), to.clone()]),
        );
    }
    if redis.transaction.is_open() {
        return Err(Reply::error(format_args!(
            "'rename' cannot be part of a transaction {}; send it outside MULTI",
            no_transactions(&database)
        )));
    }
    database.require(Right::Write)?;
    args.iter().try_for_each(|key| database.check(key, &Step::Dump))?;
    if from != to {
        require_across_keys(&database, "RENAME")?;
    }
    let (from, to, mut database) = (from.clone(), to.clone(), Database::clone(&database));
    // A weaker read could copy an old value.
    if database.open.database.modes.read_level.is_some() {
        database.level.get_or_insert(database.open.kind.level());
    }
    Plan::barrier(async move {
        let item = if from != to && database.open.kind.has_siblings() {
            match database.rename(&from, &to).await? {
                dumped @ Reply::Item(_) => item_of(dumped),
                reply => return Ok(reply),
            }
        } else {
            dump(&database, &from).await?
        };
        let item = item.ok_or_else(|| Reply::error("no such key"))?;
        if from == to {
            return Ok(Reply::OK);
        }
        let written = restore(&database, &to, &item).await?;
        let deleted = finish_rename(&database, &from, &to, item).await;
        check_parts(vec![Ok(written), deleted], Right::Write).map(|_| Reply::OK)
    })
}

pub(super) fn check_flush_mode(args: &[Bytes]) -> Result<(), Reply> {
    match args {
        [] => Ok(()),
        [mode] if mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async") => {
            Ok(())
        }
        _ => Err(Reply::syntax_error()),
    }
}

/// Deletes `from`. In a serial database, a write that came after `copied` is copied too.
async fn finish_rename(database: &Database, from: &Bytes, to: &Bytes, mut copied: Item) -> Answer {
    for _ in 0..RENAME_ATTEMPTS {
        let stamp = (database.open.kind == Kind::Serial).then(|| Stamp::from(&copied));
        let delete =
            Operation::Transaction(stamp, vec![Step::Command(vec!["del".into(), from.clone()])]);
        if database.run(from, delete).await? != Reply::NullArray {
            return Ok(Reply::OK);
        }
        let Some(newer) = dump(database, from).await? else { return Ok(Reply::OK) };
        restore(database, to, &newer).await?;
        copied = newer;
    }
    Err(Reply::error("other clients keep writing the old key, so both keys exist").into())
}

async fn dump(database: &Database, key: &Bytes) -> Result<Option<Item>, Error> {
    database.run(key, Operation::Single(Step::Dump)).await.map(item_of)
}

fn item_of(dumped: Reply) -> Option<Item> {
    match dumped {
        Reply::Item(item) if item.status == ItemStatus::Done => Some(*item),
        _ => None,
    }
}

async fn restore(database: &Database, key: &Bytes, item: &Item) -> Answer {
    database.run(key, Operation::Single(Step::Restore(item.value.clone(), item.expires_at))).await
}

/// Scans to the end, and returns the number of keys.
async fn for_each_page(
    database: &Database,
    mut options: ScanOptions,
    mut visit: impl FnMut(Vec<Bytes>) -> Result<(), Reply>,
) -> Result<usize, Error> {
    let mut count = 0;
    loop {
        let page = database.scan(&options, Right::Read).await?;
        (count, options.cursor) = (count + page.keys.len(), page.cursor);
        visit(page.keys)?;
        if page.cursor == 0 {
            return Ok(count);
        }
    }
}
