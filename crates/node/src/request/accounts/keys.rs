//! A uniform sample of requested keys. It is complete at low rates, and costs one hash per request at high ones.
//!
//! Each request gets a pseudo-random rank, which is at least `n` with probability 2^-n. A full sample drops its lowest rank.
//!
//! Source: Flajolet, "On adaptive sampling", 1990.

use std::collections::BTreeMap;

use atoll_protocol::ids::Name;
use atoll_protocol::limits::KEY_BYTES_MAX;
use xxhash_rust::xxh3::xxh3_64;

/// The capacity of a sample. A full sample drops about half its entries; the rest still reveal keys with 1% of the requests.
const SAMPLES_MAX: usize = 1_024;

/// How often a key must be sampled to be reported. A key with fewer samples may have been picked by chance.
const SIGNIFICANT: u32 = 3;

#[derive(Default)]
pub(super) struct KeySample {
    offered: u64,
    rank_min: u32,
    samples: Vec<Sample>,
}

struct Sample {
    keyspace: Name,
    key: Vec<u8>,
    count: u32,
    rank: u32,
}

/// Combines several samples. For each keyspace and key, it holds the estimated request count and a score of how often the key was
/// sampled, which is compared with `SIGNIFICANT`.
#[derive(Default)]
pub(super) struct Estimates(BTreeMap<(Name, Vec<u8>), (u64, u32)>);

impl KeySample {
    pub(super) fn offer(&mut self, keyspace: &Name, key: &[u8], count: u32) {
        self.offered += 1;
        let rank = xxh3_64(&self.offered.to_le_bytes()).leading_zeros();
        if rank < self.rank_min || !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return;
        }
        self.samples.push(Sample { keyspace: keyspace.clone(), key: key.to_vec(), count, rank });
        if self.samples.len() >= SAMPLES_MAX {
            self.rank_min += 1;
            self.samples.retain(|sample| sample.rank >= self.rank_min);
        }
    }
}

impl Estimates {
    pub(super) fn add(&mut self, from: &KeySample) {
        for Sample { keyspace, key, count, .. } in &from.samples {
            let (requests, evidence) = self.0.entry((keyspace.clone(), key.clone())).or_default();
            *requests += u64::from(*count) << from.rank_min;
            *evidence += if from.rank_min == 0 { SIGNIFICANT } else { 1 };
        }
    }

    pub(super) fn significant(self) -> impl Iterator<Item = ((Name, Vec<u8>), u64)> {
        self.0.into_iter().filter_map(|(key, (requests, evidence))| {
            (evidence >= SIGNIFICANT).then_some((key, requests))
        })
    }
}
