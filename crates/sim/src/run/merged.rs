//! A merged keyspace, and requests that each return one of its numbers.

use std::time::Duration;

use atoll_node::store::replica::StoredKey;
use atoll_protocol::change::Change;
use atoll_protocol::codec;
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::quorum::Level;
use atoll_protocol::redis::{Operation, Step};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{ClusterVersion, Database, DatabaseEdit, DatabaseModes};
use atoll_protocol::types::{self, EditAction, Edited, KeyEdit, RequestId};
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{Call, GetRequest, RedisRequest, Reply, Request};
use bytes::Bytes;

use super::recovery::{Operator, await_version, wait_for};
use super::visitor::PATIENCE;
use crate::world::World;

pub(super) const KEYSPACE: &str = "counters";

/// Databases 0 and 1 belong to the Redis clients and the subscribers.
const DATABASE: u16 = 2;

/// A request that returns a number. A missing key or field is 0.
#[derive(Clone, Debug)]
pub(super) enum Query {
    /// A Redis transaction such as `get; incrby 3`, whose commands omit the key. It returns the reply to the first one.
    Commands(String),
    /// A native edit with one addition, which returns the new sum.
    Edit(EditAction, Option<RequestId>),
    /// A native get, with the context of a session.
    Get(Option<Bytes>),
}

impl Query {
    /// The request and its payload.
    pub(super) fn encode(&self, key: &str, level: Level) -> (Request, Bytes) {
        let (keyspace, key) = (keyspace(), Bytes::from(key.to_owned()));
        let operation: Operation = match self.clone() {
            Self::Get(at_least) => {
                return (Request::Get(GetRequest { keyspace, key, level, at_least }), Bytes::new());
            }
            Self::Edit(action, request) => {
                let mut edit = KeyEdit::new(action);
                edit.request = request;
                edit.into()
            }
            Self::Commands(lines) => Operation::Transaction(
                None,
                lines.split(';').map(|line| step(line, &key)).collect(),
            ),
        };
        let (right, level) = (operation.right(), Some(level));
        let request = RedisRequest { keyspace, database: DATABASE, key, right, level };
        (Request::Redis(request), codec::encode_payload(&vec![operation]).expect("it is short"))
    }

    /// The number in a reply; `None` for anything else, such as siblings or the error of a command.
    pub(super) fn decode(&self, reply: &Reply, payload: &[u8]) -> Option<i64> {
        let parse = |text: &[u8]| -> Option<i64> { String::from_utf8_lossy(text).parse().ok() };
        match (self, reply) {
            (Self::Get(_), Reply::Get { cells, .. }) if cells.is_empty() => Some(0),
            (Self::Get(_), Reply::Get { cells, .. }) if cells.len() == 1 => parse(payload),
            (Self::Edit(..), Reply::Redis) => {
                let edited: Edited = Edited::from_payload(payload).ok()?;
                edited.sums.first().and_then(|sum| parse(sum))
            }
            (Self::Commands(_), Reply::Redis) => {
                let all: Vec<types::Reply> = codec::decode_payload(payload).ok()?;
                let [types::Reply::Array(replies)] = all.as_slice() else { return None };
                match replies.first()? {
                    _ if replies.iter().any(|reply| matches!(reply, types::Reply::Error(_))) => {
                        None
                    }
                    types::Reply::Null => Some(0),
                    types::Reply::Integer(number) => Some(*number),
                    types::Reply::Bulk(text) | types::Reply::Double(text) => parse(text),
                    _ => None,
                }
            }
            _ => None,
        }
    }
}

pub(super) fn keyspace() -> Name {
    Name::new(KEYSPACE).expect("it is a name")
}

pub(super) fn stored(keyspace: KeyspaceId, key: &str) -> StoredKey {
    StoredKey::new(keyspace, key.as_bytes())
}

/// Creates a request ID that expires `left` after `now`. It is backdated, so that it can expire within a short run.
pub(super) fn request_id(now: WallTime, left: Duration, number: u64) -> RequestId {
    let age = u64::try_from(RequestId::LIFETIME.saturating_sub(left).as_micros()).unwrap_or(0);
    RequestId::from_parts(WallTime::from_micros(now.as_micros().saturating_sub(age)), number.into())
}

/// The request that creates the keyspace.
pub(super) fn creation() -> Request {
    let mut create = CreateKeyspace::new(keyspace());
    create.conflict = Conflict::Siblings;
    create.settings.data_types = Some(true);
    Request::Call(Call::new(&create))
}

/// Creates the keyspace and its Redis database, and waits until all nodes know them. On failure, records a violation and returns
/// `None`.
pub(super) fn create(world: &mut World) -> Option<KeyspaceId> {
    await_version(world, ClusterVersion::V5);
    let doing = Operator::start(world, 1, async move |mut operator: Operator| {
        operator.create_keyspace(&creation()).await;
        let Some(view) = operator.admin.view(0).await else { return };
        let Some(id) = view.keyspaces.by_name(&keyspace()).map(|keyspace| keyspace.id) else {
            return;
        };
        let database = Database { number: DATABASE, keyspace: id, modes: DatabaseModes::default() };
        operator.insist(&Change::Database(DatabaseEdit::Set(database))).await;
    });
    wait_for(world, &doing).then_some(())?;
    let is_known = |world: &World| {
        world.topologies().iter().all(|topology| topology.database(DATABASE).is_some())
    };
    if !world.run_until(world.exec.now().after(PATIENCE), is_known) {
        world.recorder.find("I13 liveness", "a node lacks the database of counters".to_owned());
        return None;
    }
    Some(world.topologies().pop()?.database(DATABASE)?.keyspace)
}

fn step(line: &str, key: &Bytes) -> Step {
    let mut words: Vec<Bytes> =
        line.split_whitespace().map(|word| word.to_owned().into()).collect();
    words.insert(1, key.clone());
    Step::Command(words)
}
