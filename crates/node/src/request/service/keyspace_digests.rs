//! Digests of keyspace definitions. They let two nodes exchange only the definitions that differ, and limit the number of peers
//! with which a node does so.

use std::collections::VecDeque;
use std::time::Duration;

use atoll_protocol::keyspace::{Keyspace, KeyspaceMap};
use atoll_protocol::time::MonoTime;
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// The number of buckets: the square root of the keyspace limit. This gives 256 bytes of digests, and about 32 definitions per
/// bucket.
const BUCKETS: u8 = 32;

/// The maximum number of exchanges per [`PERIOD`] with peers that gossip the same digest. One is enough unless it fails.
const EXCHANGES_MAX: usize = 3;

/// The interval over which exchanges are counted: about one round of gossip.
const PERIOD: Duration = Duration::from_secs(1);

/// The digests of the keyspace definitions, which are divided into buckets by name. There is one digest per bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BucketDigests(Vec<u64>);

/// The exchanges that gossip has started within the last [`PERIOD`], with the peers' digests.
#[derive(Default)]
pub(super) struct RecentExchanges(VecDeque<(MonoTime, u64)>);

impl BucketDigests {
    pub(super) fn of(keyspaces: &KeyspaceMap) -> Self {
        let mut digests = vec![0; BUCKETS.into()];
        for keyspace in keyspaces.iter() {
            let encoded = atoll_protocol::codec::encode(keyspace).expect("a definition is small");
            if let Some(digest) = digests.get_mut(bucket_of(keyspace)) {
                *digest ^= xxh3_64(&encoded);
            }
        }
        Self(digests)
    }

    /// Decodes the digests; `None` for an empty payload.
    pub(super) fn decode(payload: &[u8]) -> Option<Self> {
        let (digests, rest) = payload.as_chunks();
        (digests.len() == usize::from(BUCKETS) && rest.is_empty())
            .then(|| Self(digests.iter().copied().map(u64::from_le_bytes).collect()))
    }

    pub(super) fn encode(&self) -> Bytes {
        self.0.iter().flat_map(|digest| digest.to_le_bytes()).collect()
    }

    /// The keyspaces in the buckets whose digests differ from `theirs`. `self` must be the digests of `keyspaces`.
    pub(super) fn differing(&self, keyspaces: &KeyspaceMap, theirs: &Self) -> KeyspaceMap {
        if self == theirs {
            return KeyspaceMap::default();
        }
        keyspaces
            .only(|keyspace| self.0.get(bucket_of(keyspace)) != theirs.0.get(bucket_of(keyspace)))
    }
}

impl RecentExchanges {
    /// Whether to start an exchange with a peer that gossips `digest`.
    pub(super) fn admit(&mut self, digest: u64, now: MonoTime) -> bool {
        self.0.retain(|(began, _)| now.since(*began) < PERIOD);
        let is_admitted =
            self.0.iter().filter(|(_, known)| *known == digest).count() < EXCHANGES_MAX;
        self.0.extend(is_admitted.then_some((now, digest)));
        is_admitted
    }
}

fn bucket_of(keyspace: &Keyspace) -> usize {
    let [low, ..] = xxh3_64(keyspace.name.as_str().as_bytes()).to_le_bytes();
    usize::from(low % BUCKETS)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use atoll_protocol::topology::{Addresses, TopologyFile};

    use super::*;

    #[test]
    fn differing_buckets_give_the_result_of_a_full_exchange() {
        let text = include_str!("../../../../../topology/single-dc.toml");
        let topology = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
        let define = |(number, record_bytes_max): (u32, u32)| {
            let name = format!("k{number}").parse().unwrap();
            let keyspace = Keyspace { name, record_bytes_max, ..Keyspace::default_for(&topology) };
            Arc::new(Keyspace { id: keyspace.derive_id(), ..keyspace })
        };
        let [mut ours, mut theirs] = [[(500, 1), (501, 1)], [(500, 2), (502, 1)]].map(|own| {
            let all = (0..320).map(|number| (number, 1)).chain(own);
            KeyspaceMap::from(all.map(define).collect::<Vec<_>>())
        });
        let mut expected = ours.clone();
        expected.merge(&theirs);
        let send = |from: &KeyspaceMap, to: &mut KeyspaceMap| {
            let digests = BucketDigests::decode(&BucketDigests::of(to).encode()).unwrap();
            let sent = BucketDigests::of(from).differing(from, &digests);
            to.merge(&sent);
            sent.len()
        };
        assert!(send(&theirs, &mut ours) < 64 && send(&ours, &mut theirs) < 64);
        assert_eq!([&ours, &theirs], [&expected; 2]);
        assert_eq!(send(&ours, &mut theirs), 0);
        assert_eq!(BucketDigests::decode(&[]), None);
    }

    #[test]
    fn few_of_the_peers_with_one_digest_are_asked() {
        let mut recent = RecentExchanges::default();
        let mut admitted = |digest, now| (0..1_000).filter(|_| recent.admit(digest, now)).count();
        let now = MonoTime::ZERO;
        assert_eq!([admitted(7, now), admitted(8, now), admitted(7, now)], [3, 3, 0]);
        assert_eq!(admitted(7, now.after(PERIOD)), 3);
    }
}
