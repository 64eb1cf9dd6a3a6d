//! I65 to I69: concurrent merged writes, whose results are known exactly.
//!
//! A counter stores a *tally* (running total) for each writer. After a purge round, a write may begin a new *era*, in which
//! writers start new tallies. Tallies that are three eras old are *folded*: merged into one sum.

mod eras;
mod overwrites;
mod regions;
mod updates;

use std::time::Duration;

use atoll_protocol::ids::{Name, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::topology::Edit;
use atoll_protocol::types::EditAction;
use atoll_protocol::wire::{ErrorCode, PutBody, PutRequest, QuorumKind, Reply, Request};
use bytes::Bytes;

use super::steps::{FOUNDER, accepts, command, grow, name, require, settle};
use crate::check::sums::{COUNTED, MERGED, ONCE, RESET, WINDOW};
use crate::exec::ProcessId;
use crate::history::LossKind;
use crate::record::REVERSIBLE;
use crate::run::merged::{Query, creation, keyspace, request_id, stored};
use crate::world::World;
pub(super) use eras::write_while_settling;
pub(super) use overwrites::set_after_missed_put;
use regions::{LEFT, NODES, RIGHT, Regions};
pub(super) use updates::update_through_all_nodes;

/// The time allowed for the owners to agree on a purge frontier and remove dead records, with a `purge_after` of one second.
const SETTLING: Duration = Duration::from_secs(4);

/// How long the retried request is valid: through a partition, its healing and two purge rounds.
const REQUEST_VALID: Duration = Duration::from_secs(25);

/// How long a disk hangs. An addition's deadline is `purge_after` (one second), so the first times out and the second succeeds.
const DISK_HANG: Duration = Duration::from_millis(1_300);

/// The age of the oldest counter when it is reset, in eras (periods between purge rounds). Per-writer totals are merged after
/// three eras, so resets are tested both before and after that.
const ERAS: i64 = 5;

/// The maximum number of tallies (per-writer totals) that a counter may keep. Each of three writers may have three unmerged ones.
const TALLIES_MAX: usize = 9;

/// The size limit for all tallies (per-writer totals) of one counter.
const TALLY_BYTES_MAX: usize = 1_024;

/// The maximum number of further additions until a counter must have shrunk to `TALLIES_MAX` tallies, and the pause before each.
const FOLDING_ADDITIONS_MAX: u32 = 60;
const ADDITION_PAUSE: Duration = Duration::from_secs(1);

/// The number of times that all nodes restart between two moves.
const RESTARTS_PER_MOVE: usize = 5;

const KEY: &str = "views";
const GET: Query = Query::Get(None);

/// The test cases, each with an invariant, four steps of Redis commands, and the expected result of the last step. The steps run
/// before a network partition, on its left side, later on its right side, and after it has healed.
const RACES: [(&str, [&str; 4], i64); 18] = [
    (COUNTED, ["exists", "incrby 5", "incrby 5", "get"], 10),
    (COUNTED, ["incrby 10", "decrby 3", "incrby 1", "get"], 8),
    (COUNTED, ["pfadd a", "pfadd b", "pfadd c", "pfcount"], 3),
    (RESET, ["pfadd a", "del", "pfadd b", "pfcount"], 0),
    (RESET, ["incrby 10", "incrby 3", "del", "get"], 3),
    (RESET, ["incrby 10", "incrby 3", "set 100", "get"], 103),
    (RESET, ["incrby 10", "set 50; incrby 3", "set 100", "get"], 103),
    (RESET, ["hincrby n 10", "hincrby n 3", "hdel n", "hget n"], 3),
    (RESET, ["zincrby 10 n", "zincrby 3 n", "zadd 100 n", "zscore n"], 103),
    (WINDOW, ["incrby 10", "expire 1", "incrby 3", "get"], 0),
    (WINDOW, ["hincrby n 10", "expire 1", "hset other 1", "hget n"], 0),
    (COUNTED, ["hincrby n 10", "expire 1", "hset other 1", "hget other"], 1),
    (COUNTED, ["hset a 1; expire 3600", "expire 1", "hset b 1 c 1", "hlen"], 2),
    (COUNTED, ["incrby 10; expire 3600", "expire 1", "incrby 3", "get"], 3),
    (WINDOW, ["incrby 10", "expire 3600", "expire 1", "get"], 10),
    (WINDOW, ["exists", "incrby 5; expire 1 nx", "incrby 1; expire 3600 nx", "get"], 1),
    // These come last, so that the left side renews them before they expire.
    (COUNTED, ["incrby 10; expire 3", "persist", "incrby 3", "get"], 13),
    (COUNTED, ["hset a 1; expire 3", "expire 3600", "hset b 1", "hlen"], 2),
];

pub(super) fn write_on_both_sides(world: &mut World) -> Option<()> {
    let mut regions = Regions::new(world)?;
    add_locally(&mut regions)?;
    add_on_hanging_disk(&mut regions)?;
    for (_, race @ [before, ..], _) in RACES {
        regions.write(LEFT, &race.join("|"), Level::All, before)?;
    }
    regions.partition();
    for (_, race @ [_, left, ..], _) in RACES {
        regions.write(LEFT, &race.join("|"), Level::LocalQuorum, left)?;
    }
    regions.wait(SETTLING);
    for (_, race @ [_, _, right, _], _) in RACES {
        regions.write(RIGHT, &race.join("|"), Level::LocalQuorum, right)?;
    }
    regions.reconnect()?;
    // Check twice, at once and after purges have had time to run, because they must not change the results.
    for delay in [Duration::ZERO, 2 * SETTLING] {
        regions.wait(delay);
        for (invariant, race @ [.., after], expected) in RACES {
            regions.check(
                invariant,
                &race.join("|"),
                &Query::Commands(after.to_owned()),
                expected,
            )?;
            if after == "get" {
                regions.check(MERGED, &race.join("|"), &GET, expected)?;
            }
        }
    }
    Some(())
}

pub(super) fn retry_everywhere(world: &mut World) -> Option<()> {
    let mut regions = Regions::new(world)?;
    let id = request_id(regions.world.recorder.wall(NodeIndex(0)), REQUEST_VALID, 0);
    let addition = Query::Edit(EditAction::Add(7), Some(id));
    regions.partition();
    for node in NODES {
        regions.run(node, KEY, Level::LocalQuorum, &addition)?;
    }
    regions.reconnect()?;
    regions.check(ONCE, KEY, &GET, 7)?;
    regions.write(LEFT, KEY, Level::All, "del")?;
    regions.wait(2 * SETTLING);
    regions.check(ONCE, KEY, &addition, 0)?;
    regions.wait(REQUEST_VALID + SETTLING);
    let holder = regions.world.recorder.any_holder(&stored(regions.keyspace, KEY));
    require(regions.world, MERGED, "an expired request ID is not purged", |_| holder.is_none())?;
    let (request, payload) = addition.encode(KEY, Level::All);
    let (reply, _) = regions.ask(LEFT, request, payload)?;
    require(
        regions.world,
        ONCE,
        &format!("a late retry gives {reply:?}"),
        |_| matches!(&reply, Reply::Failed(failure) if failure.code() == Some(ErrorCode::RequestExpired)),
    )?;
    regions.check(ONCE, KEY, &GET, 0)
}

/// Races the merging of old per-writer totals with other writes, on counters of different ages. During a network partition, one
/// node's addition triggers the merge, while a freshly restarted node adds to, deletes or overwrites the counter.
pub(super) fn reset_beside_folds(world: &mut World) -> Option<()> {
    let mut regions = Regions::new(world)?;
    let keys = |age: i64| ["added", "deleted", "replaced"].map(|fate| format!("{fate}-{age}"));
    regions.world.snapshot_all();
    for youngest in (1..=ERAS).rev() {
        for key in (youngest..=ERAS).flat_map(keys) {
            regions.write(LEFT, &key, Level::All, "incrby 10")?;
            regions.write(RIGHT, &key, Level::All, "incrby 10")?;
        }
        regions.wait(SETTLING);
    }
    regions.world.lose(RIGHT, LossKind::Abandoned)();
    regions.wait(ADDITION_PAUSE);
    regions.world.bring_back(RIGHT)();
    regions.reconnect()?;
    regions.partition();
    for [added, deleted, replaced] in (1..=ERAS).map(keys) {
        for key in [&added, &deleted, &replaced] {
            regions.write(LEFT, key, Level::LocalQuorum, "incrby 1")?;
        }
        regions.write(RIGHT, &added, Level::LocalQuorum, "incrby 2")?;
        regions.write(RIGHT, &deleted, Level::LocalQuorum, "del")?;
        regions.ask(RIGHT, Request::Put(blind_put(replaced)), Bytes::from_static(b"500"))?;
    }
    regions.reconnect()?;
    for age in 1..=ERAS {
        let [added, deleted, replaced] = keys(age);
        regions.check(COUNTED, &added, &GET, 20 * age + 3)?;
        regions.check(RESET, &deleted, &GET, 1)?;
        regions.check(RESET, &replaced, &GET, 501)?;
    }
    let [oldest, ..] = keys(ERAS);
    add_on_older_disk(&mut regions, &oldest)
}

/// Restarts an isolated node on a disk snapshot from before the counter existed, and adds through it. That write lacks the sum of
/// the earlier additions, but must not be treated as a reset.
fn add_on_older_disk(regions: &mut Regions<'_>, key: &str) -> Option<()> {
    let before = regions.run(RIGHT, key, Level::All, &GET)?;
    regions.partition();
    regions.world.crash_all();
    regions.world.roll_back_disk(LEFT);
    regions.wait(SETTLING);
    regions.write(LEFT, key, Level::LocalQuorum, "incrby 4")?;
    regions.reconnect()?;
    regions.check(COUNTED, key, &GET, before + 4)
}

/// Checks that a counter stays small across restarts and moves. Every replica adds once after each restart. The first node then
/// keeps adding until the old per-writer totals have been merged.
pub(super) fn restart_and_move(world: &mut World) -> Option<()> {
    let rounds = (world.plan().workload.operations as usize).div_ceil(NODES.len());
    let mut owners: [Name; 2] = [world.topology.nodes().first()?.name.clone(), name("spare")];
    let (mut regions, mut sum) = (Regions::new(world)?, 0);
    add_and_count_tallies(&mut regions, LEFT, &mut sum)?;
    let (request, payload) = GET.encode(KEY, Level::All);
    let session: Option<Bytes> = match regions.ask(LEFT, request, payload)? {
        (Reply::Get { context, .. }, _) => Some(context),
        _ => None,
    };
    require(regions.world, COUNTED, "the first get fails", |_| session.is_some())?;
    grow(regions.world, "spare", "dc0")?;
    for round in 0..rounds {
        if round.is_multiple_of(RESTARTS_PER_MOVE) {
            owners.reverse();
            let weigh = |(node, capacity)| Edit::Weigh { node, capacity };
            let edits: Vec<Edit> = owners.iter().cloned().zip([100, 0]).map(weigh).collect();
            command(regions.world, FOUNDER, Request::EditTopologyWithScaling(edits))?;
            settle(regions.world)?;
        }
        regions.world.kill_all();
        regions.reconnect()?;
        let mut tallies: usize = 0;
        for node in NODES {
            tallies = add_and_count_tallies(&mut regions, node, &mut sum)?;
        }
        for _ in 0..FOLDING_ADDITIONS_MAX {
            if tallies > TALLIES_MAX {
                regions.wait(ADDITION_PAUSE);
                tallies = add_and_count_tallies(&mut regions, LEFT, &mut sum)?;
            }
        }
        let detail = format!("{tallies} tallies remain in round {round}");
        require(regions.world, MERGED, &detail, |_| tallies <= TALLIES_MAX)?;
    }
    regions.check(COUNTED, KEY, &Query::Get(session), sum)
}

pub(super) fn create_before_finalization(world: &mut World) -> Option<()> {
    require(world, REVERSIBLE, "version 4 accepts a merged keyspace", |world| {
        !accepts(world, FOUNDER, creation())
    })
}

/// Requires that additions take less virtual time than a round trip between datacenters.
fn add_locally(regions: &mut Regions<'_>) -> Option<()> {
    let id = request_id(regions.world.recorder.wall(NodeIndex(0)), REQUEST_VALID, 0);
    let (node, began) = (regions.nearest, regions.world.exec.now());
    regions.write(node, KEY, Level::LocalQuorum, "incrby 1")?;
    regions.run(node, KEY, Level::LocalQuorum, &Query::Edit(EditAction::Add(1), Some(id)))?;
    let taken: Duration = regions.world.exec.now().since(began);
    require(
        regions.world,
        "I13 liveness",
        &format!("two local additions take {taken:?}"),
        |world| taken < Duration::from_millis(world.plan().shape.rtt_ms),
    )
}

/// Checks that an addition which times out on a hanging disk is still counted. The next addition reads the counter without it,
/// and so must not continue the same per-writer total.
fn add_on_hanging_disk(regions: &mut Regions<'_>) -> Option<()> {
    let (node, key) = (regions.nearest, "unread");
    regions.write(node, key, Level::All, "incrby 10")?;
    regions.world.exec.hang_disk(ProcessId(node), DISK_HANG);
    let (request, payload) =
        Query::Edit(EditAction::Add(100), None).encode(key, Level::LocalQuorum);
    regions.ask(node, request, payload)?;
    regions.write(node, key, Level::LocalQuorum, "incrby 1")?;
    regions.check(COUNTED, key, &GET, 111)
}

/// Adds 1 through `node`, and checks the counter's sum and size. Returns its number of tallies (per-writer totals).
fn add_and_count_tallies(regions: &mut Regions<'_>, node: usize, sum: &mut i64) -> Option<usize> {
    let found = regions.run(node, KEY, Level::All, &Query::Edit(EditAction::Add(1), None))?;
    *sum += 1;
    require(regions.world, COUNTED, &format!("{sum} additions give {found}"), |_| found == *sum)?;
    let record = regions.newest_copy(KEY)?;
    let bytes = record.tally_bytes();
    require(regions.world, MERGED, &format!("the tallies take {bytes} bytes"), |_| {
        bytes < TALLY_BYTES_MAX
    })?;
    Some(record.tally_count())
}

fn blind_put(key: String) -> PutRequest {
    PutRequest {
        keyspace: keyspace(),
        key: key.into(),
        level: Level::LocalQuorum,
        context: None,
        body: PutBody::Value,
        ttl: None,
        quorum: QuorumKind::Strict,
        at_least: None,
    }
}
