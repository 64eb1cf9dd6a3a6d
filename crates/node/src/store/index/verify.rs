//! Compares the index store with the entries that the records have, for tests and the simulator.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use atoll_protocol::index::Documents;
use atoll_protocol::token::Token;
use atoll_storage::ScanLimit;

use super::Indexes;
use super::layout::{self, Section};
use super::store::{IndexError, Store};
use super::writer::covering;
use crate::store::replica::{Replica, StoredKey};

/// The keys and values of a store.
type Contents = BTreeSet<(Vec<u8>, Vec<u8>)>;

impl Indexes {
    /// Checks that all indexes are built, and have exactly the entries and locks of the records. Blocks on disk, and reads all
    /// data into memory.
    pub(crate) fn verify(&self) -> Result<(), String> {
        let (open, definitions) = (self.inner.open.read(), self.definitions());
        let Some(store) = open.as_ref().map(|open| &open.store) else {
            return if definitions.is_empty() {
                Ok(())
            } else {
                Err("the index store is not open".to_owned())
            };
        };
        let indexes = store.indexes();
        if !indexes.iter().map(|local| &local.index).eq(definitions.iter())
            || self.unbuilt_count() > 0
        {
            return Err("an index is not built".to_owned());
        }
        if store.position.load(Ordering::Acquire) < self.inner.replica.sequence() {
            return Err("the indexes are behind the records".to_owned());
        }
        let [expected, found] = self.contents(store).map_err(|error| error.to_string())?;
        if found.iter().any(|(key, _)| indexes.iter().any(|local| local.gaps.lock().contains(key)))
        {
            return Err("a gap of an index has an entry".to_owned());
        }
        match (expected.difference(&found).next(), found.difference(&expected).next()) {
            (Some((key, _)), _) => Err(format!("the index store lacks {}", key.escape_ascii())),
            (_, Some((key, _))) => {
                Err(format!("the index store has {}, which no record has", key.escape_ascii()))
            }
            (None, None) => Ok(()),
        }
    }

    /// What the store should have, and what it has. Locks are compared without their values.
    fn contents(&self, store: &Store) -> Result<[Contents; 2], IndexError> {
        let (indexes, mut expected) = (store.indexes(), Contents::new());
        let (mut range, limit) = (
            StoredKey::range((Token(0), Token(u64::MAX))),
            ScanLimit { entries_max: 1_024, bytes_max: 1 << 20 },
        );
        let wants = |keyspace| indexes.iter().any(|local| local.index.keyspace == keyspace);
        loop {
            let page = self.inner.replica.encoded_records(
                &range.start..&range.end,
                limit,
                &wants,
                None,
            )?;
            for (stored, record) in page.entries {
                let (key, record) = (
                    StoredKey::key_in(&stored).unwrap_or_default(),
                    Replica::decode_whole(record)?,
                );
                for local in covering(&indexes, &stored) {
                    let entries = local.index.entries(key, &Documents::of(&record));
                    let list =
                        Some(layout::encode_entries(&entries, key)).filter(|list| !list.is_empty());
                    expected.extend(
                        list.map(|list| (layout::key(local.slot, Section::Keys, &stored), list)),
                    );
                    expected.extend(
                        entries
                            .iter()
                            .map(|it| (layout::key(local.slot, Section::Entries, it), Vec::new())),
                    );
                    expected.extend(record.lock().map(|_| (layout::lock_key(&stored), Vec::new())));
                }
            }
            let Some(next) = page.next else { break };
            range.start = next;
        }
        let marks: Vec<_> =
            indexes.iter().map(|it| layout::key(it.slot, Section::Unbuilt, &[])).collect();
        let found =
            store.read_all(vec![layout::LOCKS]..vec![u8::MAX])?.into_iter().map(|(key, value)| {
                (
                    key.to_vec(),
                    if key.first() == Some(&layout::LOCKS) { Vec::new() } else { value.to_vec() },
                )
            });
        Ok([expected, found.filter(|(key, _)| !marks.contains(key)).collect()])
    }
}
