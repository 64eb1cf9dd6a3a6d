//! I55: a feed cursor is refused once the cluster has been rolled back to before its position.
//!
//! 1. A consumer reads a page, which may end within a pass. Then all disks are copied, while the nodes run or after a clean stop.
//! 2. Keys are written, and the consumer reads another page. Its cursor must survive a crash of all nodes.
//! 3. The cluster restarts on the copies. Further writes and crashes may reuse its sequence numbers and start numbers.
//! 4. The second cursor must have expired, and the first one must not be refused as rolled back.

use std::sync::Arc;

use atoll_prng::Prng;
use atoll_protocol::feed::{CursorError, FeedPage, FeedStart, ReadFeed};
use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::DEFAULT_KEYSPACE_NAME;
use atoll_protocol::quorum::Level;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::{
    Call, ErrorCode, Failure, PutBody, PutRequest, QuorumKind, Reply, Request,
};
use bytes::Bytes;
use parking_lot::Mutex;

use crate::plan::Knobs;
use crate::run::epochs::RETRY_DELAY;
use crate::run::recovery::{Operator, wait_for};
use crate::run::visitor::PATIENCE;
use crate::world::World;

/// After all disks are replaced by older copies, a later cursor has expired and an earlier one has
/// not. No rollback is reported unless a disk lost data.
pub(super) const ONE_HISTORY: &str =
    "I55/P3 a cursor expires after a rollback, and survives crashes";

/// The share of the eligible runs that end with a rollback.
const ROLLBACKS_PER_MILLE: u32 = 500;

/// Ends some runs with a rollback: those with feeds, and with a finalized cluster that consists of its founders.
pub(in crate::run) fn draw_rollback(world: &mut World) {
    let (plan, topologies) = (world.plan(), world.topologies());
    let founders = usize::from(plan.shape.nodes());
    let is_eligible = plan.workload.data.feeds > 0
        && plan.knobs.disk_bytes >= Knobs::plain(0).disk_bytes
        && world.members().len() == founders
        && topologies.len() == founders
        && topologies.iter().all(|topology| topology.cluster_version() >= ClusterVersion::V3);
    if is_eligible && Prng::stream(plan.seed, "rollback").per_mille(ROLLBACKS_PER_MILLE) {
        world.outside_history(|world| _ = roll_back(world));
    }
}

/// Runs the steps in the module documentation. Returns `None` after recording a violation.
pub(in crate::run) fn roll_back(world: &mut World) -> Option<()> {
    let mut prng = Prng::stream(world.plan().seed, "rollback/steps");
    let mut feed = ReadFeed::new(keyspace(), FeedStart::Beginning);
    feed.keys.prefix = "rollback/".into();
    feed.level = prng.pick(&[Level::Quorum, Level::Quorum, Level::All]).copied();
    feed.states_max = u32::from(prng.per_mille(500));
    write(world, 2)?;
    let early = advance(world, feed)?;
    if prng.per_mille(500) {
        world.snapshot_all();
    } else {
        world.stop_and_copy_all();
    }
    write(world, 2)?;
    let late = advance(world, early.clone())?;
    if prng.per_mille(500) {
        world.crash_all();
        advance(world, late.clone())?;
    }
    world.roll_back_all();
    for _ in 0..prng.below(3) {
        write(world, 3)?;
        world.crash_all();
    }
    if let (Reply::Call(_), _) = send(world, Request::Call(Call::new(&late)))? {
        world.recorder.find(ONE_HISTORY, "a cursor continues after a rollback".to_owned());
        return None;
    }
    advance(world, early).map(drop)
}

pub(super) fn is_rolled_back(failure: &Failure) -> bool {
    failure.to_string().contains(&CursorError::RolledBack.to_string())
}

fn keyspace() -> Name {
    Name::new(DEFAULT_KEYSPACE_NAME).expect("it is a name")
}

/// Reads a page, and returns the request for the next one. Starts over if the cursor is too old, but reports a violation if it is
/// refused as rolled back.
fn advance(world: &mut World, mut feed: ReadFeed) -> Option<ReadFeed> {
    loop {
        match send(world, Request::Call(Call::new(&feed)))? {
            (Reply::Call(json), states) => {
                let page = FeedPage::decode(&json, &states).expect("a node encoded it");
                feed.start = FeedStart::Cursor(page.cursor);
                return Some(feed);
            }
            (Reply::Failed(failure), _) if !is_rolled_back(&failure) => {
                feed.start = FeedStart::Beginning
            }
            (reply, _) => {
                world
                    .recorder
                    .find(ONE_HISTORY, format!("a cursor of this history gets {reply:?}"));
                return None;
            }
        }
    }
}

fn write(world: &mut World, keys: u32) -> Option<()> {
    (0..keys).try_for_each(|number| {
        let put = PutRequest {
            keyspace: keyspace(),
            key: format!("rollback/{number}").into(),
            level: Level::All,
            context: None,
            body: PutBody::Value,
            ttl: None,
            quorum: QuorumKind::Strict,
            at_least: None,
        };
        send(world, Request::Put(put)).map(drop)
    })
}

/// Waits for all nodes, and repeats `request` until it succeeds or its cursor has expired.
fn send(world: &mut World, request: Request) -> Option<(Reply, Bytes)> {
    world.run_until(world.exec.now().after(PATIENCE), World::is_connected);
    let answer = Arc::<Mutex<Option<(Reply, Bytes)>>>::default();
    let shared = answer.clone();
    let doing = Operator::start(world, world.members().len(), async move |mut operator| {
        loop {
            match operator.ask(&request).await {
                Some((Reply::Failed(failure), _))
                    if failure.code() != Some(ErrorCode::CursorExpired) => {}
                None => {}
                last => return *shared.lock() = last,
            }
            operator.admin.env.sleep(RETRY_DELAY).await;
        }
    });
    *doing.lock() = Some("a request before or after a rollback".to_owned());
    wait_for(world, &doing);
    answer.lock().take()
}
