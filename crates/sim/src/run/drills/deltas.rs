//! I70: concurrent edits of a large hash cross the links between datacenters as deltas.

use std::ops::Range;
use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_protocol::change::Change;
use atoll_protocol::codec;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::redis::{Operation, Step};
use atoll_protocol::topology::{Database, DatabaseEdit, DatabaseModes, Right};
use atoll_protocol::types;
use atoll_protocol::wire::{RedisRequest, Reply, Request};
use bytes::Bytes;

use super::steps::{FOUNDER, command, name, pause, require};
use crate::run::keyspaces::{creation, wanted};
use crate::run::recovery::{Operator, wait_for};
use crate::world::World;

/// While three datacenters edit one hash of 1,000 fields, an edit costs under 3 kB on all links
/// together.
const SMALL: &str = "I70 concurrent edits travel as deltas";

const KEYSPACE: &str = "hashes";
const DATABASE: u16 = 0;
const KEY: &[u8] = b"shared";

const FIELDS: usize = 1_000;
/// The size limit of the hash, whose 1,000 fields take 30 bytes each.
const RECORD_BYTES_MAX: u32 = 100_000;

/// The number of edits in each datacenter, and the pause after each. Several edits fit in one round trip.
const EDITS: u64 = 80;
const EDIT_PAUSE: Duration = Duration::from_millis(20);

/// The time for the last copies to arrive, even if each is sent three times.
const DELIVERY_TIME: Duration = Duration::from_secs(1);

/// The limit for the traffic of all links together, including acknowledgements and packet headers.
const BYTES_PER_EDIT_MAX: u64 = 3_000;

/// The bandwidth between datacenters, 100 Mbit/s. It is far above the load, and is set because only limited links count bytes.
const LINK_BYTES_PER_SECOND: u64 = 12_500_000;

pub(super) fn edit_one_hash(world: &mut World) -> Option<()> {
    let stored: StoredKey = create_hash(world)?;
    let members = world.members();
    world.net.share_wan(members.len());
    world.net.set_wan_rate(Some(LINK_BYTES_PER_SECOND));
    let mut writers = Vec::new();
    for _ in &world.plan().shape.dcs {
        let local = world.next_client_dc();
        let node = members.iter().position(|(_, dc)| *dc == local)?;
        writers.push(Operator::start(world, 1, async move |mut operator: Operator| {
            for _ in 0..EDITS {
                let field = operator.admin.prng.index(FIELDS);
                set_fields(&mut operator, node, field..field + 1).await;
                operator.admin.env.sleep(EDIT_PAUSE).await;
            }
        }));
    }
    writers.iter().all(|doing| wait_for(world, doing)).then_some(())?;
    world.run_until(world.exec.now().after(DELIVERY_TIME), |_| false);
    let copies = world.recorder.copies(&stored);
    let first = copies.first().map(|(_, copy)| copy);
    require(world, SMALL, "the replicas do not converge", |_| {
        copies.len() == members.len() && copies.iter().all(|(_, copy)| Some(copy) == first)
    })?;
    let bytes = world.net.injected().get("bytes on a shared link").copied().unwrap_or(0);
    let per_edit = bytes / (EDITS * writers.len() as u64);
    require(world, SMALL, &format!("an edit costs {per_edit} bytes"), |_| {
        (1..BYTES_PER_EDIT_MAX).contains(&per_edit)
    })
}

/// Creates a siblings database with the hash, and waits for its replication.
fn create_hash(world: &mut World) -> Option<StoredKey> {
    let keyspace = wanted(&world.topology, name(KEYSPACE), (Conflict::Siblings, RECORD_BYTES_MAX));
    command(world, FOUNDER, creation(&keyspace))?;
    let database =
        Database { number: DATABASE, keyspace: keyspace.id, modes: DatabaseModes::default() };
    command(world, FOUNDER, Request::Change(Change::Database(DatabaseEdit::Set(database))))?;
    pause(world);
    let doing = Operator::start(world, 1, async move |mut operator: Operator| {
        set_fields(&mut operator, FOUNDER.0, 0..FIELDS).await;
    });
    wait_for(world, &doing).then_some(())?;
    pause(world);
    Some(StoredKey::new(keyspace.id, KEY))
}

/// Sets `fields` to random values through `node`, without retries.
async fn set_fields(operator: &mut Operator, node: usize, fields: Range<usize>) {
    let key = Bytes::from_static(KEY);
    let mut words: Vec<Bytes> = vec![Bytes::from_static(b"hset"), key.clone()];
    for field in fields {
        words.push(format!("field-{field:04}").into());
        words.push(format!("{:012x}", operator.admin.prng.below(1 << 48)).into());
    }
    let operations = vec![Operation::Single(Step::Command(words))];
    let payload: Bytes = codec::encode_payload(&operations).expect("it fits in a frame");
    let request = Request::Redis(RedisRequest {
        keyspace: name(KEYSPACE),
        database: DATABASE,
        key,
        right: Right::Write,
        level: None,
    });
    let answer = operator.admin.ask(node, &request, payload).await;
    let replies: Option<Vec<types::Reply>> = match &answer {
        Some((Reply::Redis, payload)) => codec::decode_payload(payload).ok(),
        _ => None,
    };
    if !matches!(replies.as_deref(), Some([types::Reply::Integer(_)])) {
        operator.recorder.find(SMALL, format!("an edit is answered with {answer:?}"));
    }
}
