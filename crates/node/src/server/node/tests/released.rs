//! Data directories written by released versions open without loss.
//!
//! `3dc9da8.tar.zst` has the data directories of three nodes, written by the binary of that commit: values, siblings, registers
//! (`lww`), deletions, a session, and hints for `eu-3`, which was stopped before the last puts. `eu-1` was stopped, too, `eu-2`
//! killed. `want.json` is what `atoll get -o json` said at QUORUM.
//!
//! `4bece52.tar.zst` has the data directory of one node (without `RESERVE`), written by the binary of that commit in three runs:
//!
//! 1. With `purge_after = "1s"`: keyspaces `registers` (`--conflict lww`), `sessions` (`--ttl 30d`), `mail` (`--group-by /`),
//!    `private` and `old` were created and given values; `default` got small and separated values and siblings. `purged-0` to
//!    `purged-5` were deleted and purged. A clean stop flushed them.
//! 2. With `purge_after = "24h"`: `small-0` was deleted and some keys were overwritten. Another clean stop.
//! 3. `logged-*` and a third sibling were put, `large-0` was deleted, and `want.json` was recorded with `atoll get -o json`. Then
//!    `keyspace grant private reader read`, `keyspace alter sessions --ttl 60d` and `keyspace drop old --keep 3650d` made the
//!    topology a document of version 4. The node was killed, so the writes of this run are only in the log.

use std::collections::BTreeMap;

use atoll_protocol::ids::DirectoryId;
use atoll_protocol::record::{CellBody, Record};
use atoll_protocol::session::SessionPast;
use atoll_protocol::topology::{Addresses, Topology, TopologyFile};
use atoll_storage::{Options, RealDisk};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as URL_SAFE_NO_PAD;

use super::super::{Claim, Data, DataDisks, StartState};
use super::*;
use crate::store::meta::{Meta, Owner};
use crate::store::replica::StoredKey;

const FIXTURE_3DC9DA8: &[u8] = include_bytes!("3dc9da8.tar.zst");

const FIXTURE_4BECE52: &[u8] = include_bytes!("4bece52.tar.zst");

/// A fixture, unpacked.
struct Released {
    folder: TempDir,
    topology: Arc<Topology>,
    /// Values by keyspace and key.
    want: BTreeMap<(Name, String), Vec<String>>,
}

impl Released {
    fn unpack(fixture: &[u8]) -> Self {
        let folder = TempDir::new().unwrap();
        let archive = zstd::decode_all(fixture).unwrap();
        tar::Archive::new(archive.as_slice()).unpack(folder.path()).unwrap();
        let text = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
        let file = TopologyFile::parse(&text("topology.toml")).unwrap();
        let topology = Arc::new(file.check(Addresses::Required).unwrap());
        let want: BTreeMap<String, serde_json::Value> =
            serde_json::from_str(&text("want.json")).unwrap();
        let values = |answer: serde_json::Value| {
            let values = answer["values"].as_array().unwrap().iter();
            let mut values: Vec<_> =
                values.map(|value| value["value"].as_str().unwrap().to_owned()).collect();
            values.sort();
            values
        };
        let want = want.into_iter().map(|(place, answer)| {
            let (keyspace, key) = place.split_once('/').unwrap();
            ((name(keyspace), key.to_owned()), values(answer))
        });
        let want = want.collect();
        Self { folder, topology, want }
    }

    fn open(&self, node: &str) -> (Data, StartState) {
        let env = RealEnv::create();
        let folder = self.folder.path().join(node);
        let (_, member) = self.topology.node_by_name(&name(node)).unwrap();
        let owner = Owner {
            cluster: self.topology.cluster().clone(),
            dc: name("eu"),
            rack: member.rack.clone(),
            node: name(node),
        };
        let claim = Claim { owner, topology: self.topology.clone() };
        let places = DataDisks {
            root: Arc::new(RealDisk::new(&folder)),
            storage: Arc::new(RealDisk::new(&folder.join("storage"))),
        };
        let meta = |name: &str| Meta::open(&folder.join(name));
        let data = Data::open(&env, places, Options::default(), meta, claim).unwrap();
        let beginning = data.begin_incarnation(&env).unwrap();
        (data, beginning)
    }

    fn session(&self) -> SessionPast {
        let text = std::fs::read_to_string(self.folder.path().join("session")).unwrap();
        SessionPast::decode(&URL_SAFE_NO_PAD.decode(text.trim()).unwrap()).unwrap()
    }
}

fn record(data: &Data, (keyspace, key): (&Name, &str)) -> Option<Record> {
    let keyspace = data.keyspaces.by_name(keyspace).unwrap();
    let stored = StoredKey::new(keyspace.id, key.as_bytes());
    let bytes = data.engine.get(stored.as_bytes()).unwrap()?;
    Some(Record::decode(bytes).unwrap())
}

fn values(record: &Record) -> Vec<String> {
    let mut values: Vec<String> = record
        .cells()
        .filter_map(|(_, cell)| match &cell.body {
            CellBody::Value(value) => Some(String::from_utf8(value.to_vec()).unwrap()),
            CellBody::Typed(_) => panic!("no release has written one"),
            CellBody::Tombstone => None,
        })
        .collect();
    values.sort();
    values
}

#[tokio::test]
async fn data_of_3dc9da8_opens_whole() {
    let released = Released::unpack(FIXTURE_3DC9DA8);
    assert_eq!(released.want.len(), 69);
    let mut incarnations = Vec::new();
    for node in ["eu-1", "eu-2", "eu-3"] {
        let (data, beginning) = released.open(node);
        for ((keyspace, key), want) in &released.want {
            let found = record(&data, (keyspace, key));
            if node == "eu-3" && key.starts_with("hinted-") {
                assert_eq!(found, None, "{node} was away");
                continue;
            }
            let found = found.unwrap_or_else(|| panic!("{node} has lost {key}"));
            assert_eq!(values(&found), *want, "{key} at {node}");
            if let Some(seen) = released.session().of(keyspace, &Bytes::from(key.clone())) {
                let now = found.context(seen.token());
                assert!(
                    seen.entries().all(|(actor, last)| now.counter(actor) >= Some(last)),
                    "{key}"
                );
            }
        }
        // No peer state is stored, so no peer is considered outdated. After a clean stop the incarnation can be resumed once
        // peers confirm it.
        assert!(beginning.directory.known_nodes.is_empty());
        assert_eq!(beginning.directory.resumable.is_some(), node != "eu-2", "{node}");
        assert_ne!(beginning.directory.directory.id, DirectoryId(0));
        incarnations.push(beginning.life.incarnation);
        let hinted = (0..5).filter(|number| {
            let key = StoredKey::new(KeyspaceId(1), format!("hinted-{number}").as_bytes());
            data.hints.keeps(NodeIndex(2), &key).unwrap().is_some()
        });
        assert_eq!(hinted.count(), [2, 3, 0][incarnations.len() - 1], "hints of {node}");
        data.engine.close().unwrap();
    }
    incarnations.dedup();
    assert_eq!(incarnations.len(), 3);
}

#[tokio::test]
async fn data_of_4bece52_opens_whole() {
    let released = Released::unpack(FIXTURE_4BECE52);
    assert_eq!(released.want.len(), 36);
    let (data, beginning) = released.open("eu-1");
    let stored = data.engine.statistics();
    assert!(stored.tables > 1 && stored.value_files > 1 && stored.memtable_bytes > 0, "{stored:?}");
    // A deleted key still has a record, with a tombstone and no values.
    for ((keyspace, key), want) in &released.want {
        let found = record(&data, (keyspace, key)).unwrap_or_else(|| panic!("{key} is lost"));
        assert_eq!(values(&found), *want, "{keyspace}/{key}");
    }
    let id = |keyspace: &str| data.keyspaces.by_name(&name(keyspace)).unwrap().id;
    for key in (0..6).map(|number| format!("purged-{number}")) {
        assert_eq!(record(&data, (&name("default"), &key)), None, "{key}");
        let partition =
            StoredKey::new(id("default"), key.as_bytes()).partition(data.topology.partitions());
        let mut frontiers = beginning.life.frontiers.iter();
        assert!(frontiers.any(|(place, _)| *place == (id("default"), partition)), "{key}");
    }
    let topology = &data.topology;
    assert_eq!(topology.epoch().0, 5);
    let dropped: Vec<_> = topology.dropped_keyspaces().map(|(keyspace, _)| keyspace).collect();
    assert_eq!(dropped, [id("old")]);
    let grants = topology.grants_of(id("private")).unwrap();
    assert_eq!(grants.get(&name("reader")).map(|right| right.as_str()), Some("read"));
    let ttl = topology.ttl_of(id("sessions"), None);
    assert_eq!(ttl.map(|ttl| ttl.as_secs()), Some(60 * 86_400));
    let session = record(&data, (&name("sessions"), "s0")).unwrap();
    assert!(session.cells().all(|(_, cell)| cell.expires_at.is_some()));
    data.engine.close().unwrap();
}

#[tokio::test]
async fn released_data_converts_to_sorted_values_with_equal_records() {
    let all = atoll_storage::ScanLimit { entries_max: 1 << 20, bytes_max: 1 << 30 };
    let records = |data: &Data| data.engine.scan(&[]..&[0xff; 32], all).unwrap().entries;
    for fixture in [FIXTURE_3DC9DA8, FIXTURE_4BECE52] {
        let released = Released::unpack(fixture);
        let (data, _) = released.open("eu-1");
        let before = records(&data);
        assert!(data.engine.value_sizes().unsorted_bytes > 0);
        (0..50).for_each(|_| _ = data.engine.maintain(Default::default()).unwrap());
        let sizes = data.engine.value_sizes();
        assert!(sizes.unsorted_bytes == 0 && sizes.sorted_bytes > 0, "{sizes:?}");
        drop(data);
        assert_eq!(records(&released.open("eu-1").0), before);
    }
}
