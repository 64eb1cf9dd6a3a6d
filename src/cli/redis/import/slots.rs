//! Finds the owner of each hash slot of a Redis Cluster.
//!
//! Read-only users usually may not run `CLUSTER SLOTS`, which also hides migrations. Instead, one missing key of each
//! slot is read: the node answers if it owns the slot, with `ASK` while the slot migrates, and otherwise with `MOVED`.

use std::collections::BTreeMap;
use std::io;

use super::source::{Source, refusal};

const SLOTS: u16 = 16_384;

/// Probes per round trip: about 40 KiB.
const PIPELINE_PROBES: usize = 1_024;

const PROBE_PREFIX: &[u8] = b"atoll-slot-probe:";

/// A hash slot, represented by the suffix of a key in it.
#[derive(Clone, Copy)]
pub(super) struct Slot([u8; 2]);

/// A node's answer for a slot.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Owned,
    Migrating,
    /// The owner is at this `HOST:PORT`.
    Moved(String),
    Failed(String),
}

impl Slot {
    pub(super) fn all() -> Vec<Self> {
        // The suffixes of two bytes yield every checksum, and are too short for a hash tag.
        let suffixes = (0..=u16::MAX).map(u16::to_be_bytes);
        suffixes.filter(|suffix| checksum(*suffix) < SLOTS).map(Self).collect()
    }
}

impl State {
    /// Why a scan of this node may miss keys of such a slot.
    pub(super) fn problem(&self) -> Option<String> {
        match self {
            Self::Owned => None,
            Self::Migrating => {
                Some("being migrated; wait until the resharding has finished".to_owned())
            }
            Self::Moved(to) => Some(format!("moved to {to} by a resharding or failover")),
            Self::Failed(error) if error.starts_with("NOPERM") => Some(format!(
                "not located: {error}; in a Redis Cluster the user needs +@read for all keys (~*)"
            )),
            Self::Failed(error) => Some(format!("unavailable: {error}")),
        }
    }

    fn of_error(error: String) -> Self {
        match error.split(' ').collect::<Vec<_>>().as_slice() {
            ["MOVED", _, endpoint] => Self::Moved((*endpoint).to_owned()),
            ["ASK" | "TRYAGAIN", ..] => Self::Migrating,
            // Some versions name the key, which would make each slot a separate problem.
            ["NOPERM", ..] => Self::Failed("NOPERM".to_owned()),
            _ => Self::Failed(error),
        }
    }
}

pub(super) async fn is_cluster(source: &mut Source) -> io::Result<bool> {
    // These keys are in different slots.
    let Err(error) = source.try_call(&[b"EXISTS", b"a", b"b"]).await? else { return Ok(false) };
    match error.split(' ').next() {
        Some("CROSSSLOT" | "MOVED" | "ASK" | "CLUSTERDOWN") => Ok(true),
        Some("NOPERM") => {
            // Every user may run HELLO.
            let hello = source.call(&[b"HELLO", b"2"]).await?;
            Ok(hello.windows(2).any(|pair| pair == ["mode", "cluster"]))
        }
        _ => Err(refusal(error)),
    }
}

/// Groups `slots` by their state at this node.
pub(super) async fn probe(
    source: &mut Source,
    slots: &[Slot],
) -> io::Result<BTreeMap<State, Vec<Slot>>> {
    let mut states = BTreeMap::<_, Vec<_>>::new();
    for batch in slots.chunks(PIPELINE_PROBES) {
        for Slot(suffix) in batch {
            source.send(&[b"TYPE", &[PROBE_PREFIX, suffix].concat()]);
        }
        for slot in batch {
            let state = source.receive().await?.map_or_else(State::of_error, |_| State::Owned);
            states.entry(state).or_default().push(*slot);
        }
    }
    Ok(states)
}

/// The node's configuration epoch, if the user may read it. It changes when a slot leaves and returns.
pub(super) async fn epoch(source: &mut Source) -> io::Result<Option<String>> {
    let info = source.report(&[b"CLUSTER", b"INFO"]).await?.unwrap_or_default();
    Ok(info.lines().find_map(|line| line.strip_prefix("cluster_my_epoch:")).map(str::to_owned))
}

/// The checksum of a probe's key. Its slot is the checksum modulo the number of slots.
fn checksum(suffix: [u8; 2]) -> u16 {
    crc16::State::<crc16::XMODEM>::calculate(&[PROBE_PREFIX, &suffix].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_has_one_probe() {
        assert_eq!(checksum(*b"ab"), 0x8784, "CRC-16/XMODEM of `atoll-slot-probe:ab`");
        let number = |Slot(suffix)| checksum(suffix) % SLOTS;
        let mut numbers: Vec<_> = Slot::all().into_iter().map(number).collect();
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..SLOTS));
    }
}
