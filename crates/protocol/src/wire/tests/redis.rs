//! Samples and bytes of the messages for Redis databases.

use serde::Serialize;

use super::*;
use crate::change::Change;
use crate::keyspace::Keyspace;
use crate::record::ValueType;
use crate::redis::cache::{CacheAction, CacheCommand, StoreMode};
use crate::redis::{Operation, Script, Step};
use crate::serial::Action;
use crate::topology::{AcrossKeys, Database, DatabaseEdit, DatabaseModes, IfAbsent, Right};
use crate::types::{self, Item, ItemStatus, Rules};
use crate::wire::{DatabaseReport, RedisRequest, TypedRead};

const EXPIRY: Option<WallTime> = Some(WallTime::from_micros(9));

const DATABASE: Database = Database {
    number: 3,
    keyspace: KeyspaceId(7),
    modes: DatabaseModes {
        across_keys: AcrossKeys::Each,
        if_absent: IfAbsent::Local,
        read_level: Some(Level::One),
    },
};

pub(super) const CHANGE: Change = Change::Database(DatabaseEdit::Set(DATABASE));

pub(super) const PEER_REQUEST: PeerRequest = PeerRequest::Script(Some([5; 20]));

pub(super) fn requests() -> [Request; 5] {
    let get =
        GetRequest { keyspace: name("ks"), key: bytes("k"), level: Level::One, at_least: None };
    [
        Request::Redis(RedisRequest {
            keyspace: name("ks"),
            database: 3,
            key: bytes("k"),
            right: Right::Write,
            level: None,
        }),
        Request::Typed(TypedRead::Get(get)),
        Request::Databases,
        Request::Put(PutRequest {
            body: PutBody::Typed(ValueType::String(7), EXPIRY),
            ..put_request()
        }),
        Request::Change(Change::Database(DatabaseEdit::Remove(3))),
    ]
}

pub(super) fn replies() -> [Reply; 2] {
    [
        Reply::Redis,
        Reply::Databases(vec![DatabaseReport {
            database: DATABASE,
            keyspace: Keyspace::default_for(&topology()),
        }]),
    ]
}

fn item() -> Item {
    Item {
        status: ItemStatus::Exists,
        value: bytes("v"),
        flags: 7,
        version: 8,
        expires_at: EXPIRY,
        ttl: 1,
    }
}

fn steps() -> [Step; 7] {
    let cache =
        |action| Step::Cache(Box::new(CacheCommand { action, cas: Some(8), exptime: Some(9) }));
    [
        Step::Command(vec![bytes("get"), bytes("k")]),
        Step::Script(Box::new(Script {
            source: bytes("s"),
            key: Some(bytes("k")),
            args: vec![bytes("a")],
            right: Right::Read,
        })),
        cache(CacheAction::Store(StoreMode::Prepend, bytes("v"), 7)),
        cache(CacheAction::Count { delta: -1, initial: Some((2, 3)) }),
        Step::Watch,
        Step::Dump,
        Step::Restore(ValueType::PLAIN.tagged(b"v"), EXPIRY),
    ]
}

fn results() -> Vec<types::Reply> {
    use types::Reply as R;
    let mut all = vec![
        R::OK,
        R::error("e"),
        R::Integer(-1),
        R::text("v"),
        R::Double(bytes("1")),
        R::Null,
        R::NullArray,
    ];
    all.extend([R::Array, R::Set, R::Map, R::Pairs].map(|variant| variant(vec![R::Null; 2])));
    all.push(R::Item(Box::new(item())));
    let script = types::Publishing { reply: R::Null, messages: vec![[bytes("c"), bytes("m")]] };
    all.push(R::Publishing(Box::new(script)));
    all
}

/// One line of hexadecimal digits for each value.
pub(super) fn lines<T: Serialize + DeserializeOwned + PartialEq>(values: &[T]) -> String {
    let line = |value| {
        let encoded = codec::encode_payload(value).unwrap();
        assert!(codec::decode_payload::<T>(&encoded).unwrap() == *value);
        hex::encode(&encoded) + "\n"
    };
    values.iter().map(line).collect()
}

#[test]
fn golden_bytes_of_redis_messages() {
    // The bytes of edits are pinned in `types/tests/data_types`.
    let edit = Step::Edit(Box::new(types::KeyEdit::new(types::EditAction::Sweep)));
    check_variants(&[&steps()[..], &[edit]].concat());
    check_variants(&results());
    let rules = Rules {
        kind: types::Kind::Siblings,
        if_absent: IfAbsent::Local,
        bytes_max: 100,
        default_ttl: Some(SECOND),
    };
    let groups = [
        lines(&requests()),
        lines(&replies()),
        lines(&[CHANGE]),
        lines(&[PEER_REQUEST]),
        lines(&[Action::Redis(rules), Action::PutTyped(ValueType::SortedSet, EXPIRY, None)]),
        lines(&steps().map(Operation::Single)),
        lines(&[Operation::Transaction(Some((&item()).into()), vec![Step::Dump])]),
        lines(&results()),
    ];
    assert_eq!(groups.join("\n"), include_str!("redis.hex"));
}
