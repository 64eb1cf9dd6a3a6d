//! Samples of the messages for backups.

use super::{bytes, name};
use crate::ids::KeyspaceId;
use crate::quorum::Level;
use crate::time::WallTime;
use crate::topology::{PasswordHash, StoredPassword};
use crate::wire::{
    Catalog, RecordItem, RecordSelection, RecordsReply, RecordsRequest, Reply, Request,
};

pub(super) fn requests() -> [Request; 2] {
    let (level, selection) =
        (Level::Quorum, RecordSelection::Keys { keys: vec![bytes("k")], skip_values: 1 });
    [
        Request::Catalog { keyspace: None, level },
        Request::Records(RecordsRequest {
            keyspace: name("ks"),
            id: KeyspaceId(7),
            level,
            selection,
        }),
    ]
}

pub(super) fn replies() -> [Reply; 2] {
    let now = WallTime::from_micros(5);
    let catalog = Catalog {
        cluster: name("c"),
        now,
        datacenters: vec![(name("eu"), 3)],
        keyspaces: Vec::new(),
        hides_grants: false,
        passwords: vec![StoredPassword {
            name: name("shop"),
            hash: PasswordHash([1; 32]),
            created: now,
        }],
    };
    let item =
        RecordItem { key: bytes("k"), digest: 9, values: vec![(3, Some(now))], is_truncated: true };
    [
        Reply::Catalog(catalog),
        Reply::Records(RecordsReply { items: vec![item], cursor: None, is_busy: true }),
    ]
}
