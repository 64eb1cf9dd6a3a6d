//! Generates the request sequence of one process, with all parameters that are known before sending. Pure.
//!
//! The sequence does not depend on replies, except that `latest` depends on which inserts have completed.

use std::collections::BTreeSet;

use atoll_client::Level;
use atoll_prng::Prng;

use crate::plan::{Kind, Plan};
use crate::workload::keys::Keys;
use crate::workload::levels::Levels;
use crate::workload::mix::{Mix, Op};
use crate::workload::value::Values;

#[cfg(test)]
mod tests;

/// Maximum keys per scan, as in YCSB workload e.
const SCAN_KEYS_MAX: u64 = 100;

/// IDs of the independent random number streams.
mod purpose {
    pub(super) const REQUESTS: u64 = 1;
    pub(super) const FILLER: u64 = 2;
    pub(super) const ARRIVALS: u64 = 3;
}

/// One generated request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Request {
    pub(crate) op: Op,
    pub(crate) level: Level,
    /// The index of the client, which is also that of its datacenter.
    pub(crate) client: u16,
    /// The index of the request's statistics series.
    pub(crate) series: usize,
    pub(crate) key: u64,
    /// For a batch or a transfer, all its keys.
    pub(crate) batch: Vec<u64>,
    /// For an insert, its index within this process.
    pub(crate) insertion: Option<u64>,
    /// The value size in bytes for a write, or the number of keys for a scan.
    pub(crate) length: u32,
    /// Selects the contents of the value, or the start of a query.
    pub(crate) salt: u64,
}

/// The request generator of one process.
#[derive(Clone, Debug)]
pub(crate) struct Draws {
    kind: Kind,
    mix: Mix,
    levels: Levels,
    keys: Keys,
    batch: usize,
    /// Whether each key has one writing process, which then knows what the key must hold.
    writes_own_keys: bool,
    values: Values,
    series: Vec<(Op, Level, u16)>,
    clients: u16,
    place: (u64, u64),
    drawn: u64,
    insertions: u64,
    prng: Prng,
}

impl Draws {
    /// Creates the generator for process `agent`.
    pub(crate) fn new(plan: &Plan, agent: u64) -> Self {
        let place = (agent, plan.agents());
        let clients = u16::try_from(plan.target.dcs.len()).unwrap_or(u16::MAX);
        let dc = |name: &str| plan.target.dcs.iter().position(|dc| dc == name);
        let index = |name: &str| dc(name).and_then(|dc| u16::try_from(dc).ok()).unwrap_or(0);
        let series = plan.series();
        Self {
            kind: plan.kind,
            mix: plan.workload.mix.clone(),
            levels: plan.workload.levels.clone(),
            keys: Keys::new(plan.workload.distribution, plan.workload.keys, place)
                .skipping(plan.workload.earlier_inserts),
            batch: plan.workload.batch,
            writes_own_keys: plan.workload.verify,
            values: values(plan, agent),
            series: series
                .iter()
                .map(|s| (s.op, s.level.unwrap_or(Level::LocalQuorum), index(&s.dc)))
                .collect(),
            clients,
            place,
            drawn: 0,
            insertions: 0,
            prng: Prng::process_stream(plan.seed, agent, purpose::REQUESTS),
        }
    }

    /// Generates the next request. `ended` is the length of this process's contiguous prefix of completed inserts.
    pub(crate) fn next(&mut self, ended: u64) -> Request {
        let prng = &mut self.prng;
        let op = self.mix.draw(prng);
        let level = self.levels.draw(op, prng);
        let client = u16::try_from(self.drawn % u64::from(self.clients.max(1))).unwrap_or(0);
        let series = self.series.iter().position(|s| *s == (op, level, client)).unwrap_or(0);
        let (key, insertion) = match (self.kind, op) {
            (Kind::Load, _) => {
                let (agent, agents) = self.place;
                (self.drawn * agents + agent, Some(self.drawn))
            }
            (Kind::Run, Op::Insert) => {
                let insertion = self.insertions;
                self.insertions += 1;
                (self.keys.inserted(insertion), Some(insertion))
            }
            (Kind::Run, _) => (self.draw_key(op, ended), None),
        };
        let batch = match op {
            Op::Mget | Op::Mput => self.draw_batch(op, key, self.batch, ended),
            Op::Transfer => self.draw_batch(op, key, 2, ended),
            _ => Vec::new(),
        };
        let prng = &mut self.prng;
        let length = match op {
            Op::Get | Op::Mget | Op::Delete | Op::Add | Op::Transfer | Op::Query | Op::Patch => 0,
            Op::Scan => u32::try_from(prng.between(1, SCAN_KEYS_MAX)).unwrap_or(1),
            Op::Put | Op::Mput | Op::Insert | Op::Update => self.values.length(prng),
        };
        self.drawn += 1;
        let salt = prng.bits();
        Request { op, level, client, series, key, batch, insertion, length, salt }
    }

    /// Draws distinct keys. One that is already in the batch is replaced by a uniformly drawn one.
    fn draw_batch(&mut self, op: Op, first: u64, count: usize, ended: u64) -> Vec<u64> {
        let mut batch = BTreeSet::from([first]);
        while batch.len() < count {
            if !batch.insert(self.draw_key(op, ended)) {
                let key = self.keys.draw_uniformly(&mut self.prng);
                batch.insert(self.assigned(op, key));
            }
        }
        batch.into_iter().collect()
    }

    fn draw_key(&mut self, op: Op, ended: u64) -> u64 {
        let key = self.keys.draw(ended, &mut self.prng);
        self.assigned(op, key)
    }

    fn assigned(&self, op: Op, key: u64) -> u64 {
        if self.writes_own_keys && op.is_write() { self.keys.own(key) } else { key }
    }
}

/// The value generator for process `agent`.
pub(crate) fn values(plan: &Plan, agent: u64) -> Values {
    Values::new(plan.workload.lengths, Prng::process_stream(plan.seed, agent, purpose::FILLER))
}

/// The random numbers for the arrivals of process `agent`.
pub(crate) fn arrival_prng(plan: &Plan, agent: u64) -> Prng {
    Prng::process_stream(plan.seed, agent, purpose::ARRIVALS)
}
