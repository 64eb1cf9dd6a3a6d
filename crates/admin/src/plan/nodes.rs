//! What a plan has to know of the nodes: how much data they have, how much room, how busy they are, and how fast they copied before.

use std::collections::BTreeMap;

use atoll_client::admin::{Activity, NodeState};
use atoll_client::{Client, Error as ClientError};
use atoll_protocol::ids::Name;
use atoll_protocol::report::activity::{
    DiskSpace, HAS_REQUESTS, MOVE_BYTES, MOVE_BYTES_BUSY, MOVE_TIME, MOVE_TIME_BUSY, REQUESTS_LOAD,
    TIMED_REQUESTS,
};
use atoll_storage::ValueSizes;

use crate::documents::storage::value_sizes;

/// Less than that tells nothing of how fast a node copies.
const COPIED_MIN: u64 = 4 * 1_024 * 1_024;

/// What a node with few requests copies in a second, if none has copied anything yet. Source: the joins in `docs/deploy/planning.md`.
const RATE_GUESSED: u64 = 48 * 1_024 * 1_024;

/// Which side rests for requests while a node copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resting {
    Neither,
    /// The nodes that give the data. Their rests have a low limit.
    Sources,
    /// The node that copies.
    Itself,
}

impl Resting {
    /// The speed of copying, in times of the slowest. It stands in for what was not measured. Source: `healing change resize`.
    fn speed(self) -> u64 {
        match self {
            Self::Neither => 8,
            Self::Sources => 3,
            Self::Itself => 1,
        }
    }
}

/// What one node has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Measured {
    /// Bytes of records, without those that a compaction will remove.
    pub(super) data: u64,
    /// How much of them is compressed.
    pub(super) values: ValueSizes,
    /// Where they are; `None` if the node does not say.
    pub(super) room: Option<DiskSpace>,
    /// How fast it copied.
    pub(super) rates: Rates,
    /// Whether it has so many requests now that copying rests for them.
    pub(super) has_requests: bool,
    /// The requests a second by which that is decided.
    pub(super) timed_requests: u64,
    /// The part of its processors that requests take, in thousandths; `None` if it does not say.
    pub(super) load: Option<u64>,
}

/// Bytes a second while data was taken over; `None` if that is not known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Rates {
    /// With few requests.
    pub(super) calm: Option<u64>,
    /// Beside many.
    pub(super) busy: Option<u64>,
}

impl Measured {
    /// What it copies in a second. Where it has not copied yet, it is as fast as `others`.
    pub(super) fn rate(&self, resting: Resting, others: Rates) -> u64 {
        let Rates { calm, busy } = self.rates.or(others);
        let scaled =
            |rate: u64, measured: Resting| rate.saturating_mul(resting.speed()) / measured.speed();
        let by_calm = calm.map(|rate| scaled(rate, Resting::Neither));
        let by_busy = busy.map(|rate| scaled(rate, Resting::Itself));
        let known =
            if resting == Resting::Neither { by_calm.or(by_busy) } else { by_busy.or(by_calm) };
        known.unwrap_or(scaled(RATE_GUESSED, Resting::Neither))
    }
}

impl Rates {
    /// The medians of `nodes`.
    pub(super) fn medians<'a>(nodes: impl Iterator<Item = &'a Measured> + Clone) -> Self {
        let median = |select: fn(&Rates) -> Option<u64>| {
            let mut rates: Vec<u64> =
                nodes.clone().filter_map(|node| select(&node.rates)).collect();
            rates.sort_unstable();
            rates.get(rates.len() / 2).copied()
        };
        Self { calm: median(|rates| rates.calm), busy: median(|rates| rates.busy) }
    }

    /// These, and those of `others` where nothing is known.
    fn or(self, others: Self) -> Self {
        Self { calm: self.calm.or(others.calm), busy: self.busy.or(others.busy) }
    }
}

/// Asks all nodes. Nothing is known of those that are down.
pub(super) async fn measure(client: &Client) -> Result<BTreeMap<Name, Measured>, ClientError> {
    let mut nodes = BTreeMap::<Name, Measured>::new();
    for report in client.status().await? {
        if let NodeState::Up(status) = report.state {
            nodes.entry(report.node).or_default().data = status.data_bytes;
        }
    }
    for report in client.storage().await? {
        if let (Some(node), Ok(storage)) = (nodes.get_mut(&report.node), report.told) {
            let garbage = storage.value_files.bytes.saturating_sub(storage.value_live_bytes);
            node.data = node.data.saturating_sub(garbage);
        }
    }
    for report in client.activity().await? {
        if let (Some(node), Ok(activity)) = (nodes.get_mut(&report.node), report.told) {
            node.room = DiskSpace::from_activity(&activity);
            node.rates = rates(&activity);
            node.values = value_sizes(&activity).unwrap_or_default();
            node.has_requests = activity.counter(HAS_REQUESTS) == Some(1);
            node.timed_requests = activity.counter(TIMED_REQUESTS).unwrap_or(0);
            node.load = activity.counter(REQUESTS_LOAD);
        }
    }
    Ok(nodes)
}

fn rates(activity: &Activity) -> Rates {
    let rate = |bytes, time| {
        let bytes = activity.counter(bytes).filter(|bytes| *bytes >= COPIED_MIN)?;
        let millis = activity.counter(time)?;
        u64::try_from(u128::from(bytes) * 1_000 / u128::from(millis.max(1))).ok()
    };
    Rates { calm: rate(MOVE_BYTES, MOVE_TIME), busy: rate(MOVE_BYTES_BUSY, MOVE_TIME_BUSY) }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::wire::{CounterStatus, Unit};

    use super::*;

    #[test]
    fn a_node_that_has_copied_little_has_no_rate() {
        let told = |bytes| {
            let counter = |(name, value): (&str, u64)| CounterStatus {
                name: name.to_owned(),
                unit: Unit::Count,
                value,
            };
            let counters = [(MOVE_TIME, 500), (MOVE_BYTES, bytes)].map(counter).into();
            Activity { counters, ..Activity::default() }
        };
        assert_eq!(rates(&told(COPIED_MIN - 1)), Rates::default());
        let node = Measured { rates: rates(&told(COPIED_MIN)), ..Measured::default() };
        let all = [Resting::Neither, Resting::Sources, Resting::Itself];
        let mibs = |others| all.map(|resting| node.rate(resting, others) >> 20);
        assert_eq!(mibs(Rates::default()), [8, 3, 1]);
        assert_eq!(mibs(Rates { calm: None, busy: Some(2 << 20) }), [8, 6, 2]);
    }
}
