//! Gets, batches of gets, scans and queries, with the checks of `--validate`.

use atoll_client::Operation;
use bytes::Bytes;

use super::execute::{Executor, RequestState};
use crate::driver::{Failure, Found, KeyRange};
use crate::measure::Facts;
use crate::plan::Check;
use crate::workload::key_format::GROUP_KEYS;
use crate::workload::staleness::{Freshness, judge};
use crate::workload::value::{self, Origin};

/// What this process knew about a key when a read began.
struct PendingRead {
    key: u64,
    writes: u64,
    /// The floors of the writes that the read must see, and of all acknowledged ones.
    floors: (Option<u64>, Option<u64>),
    /// The floor and the start of the ledger's latest write.
    latest: Option<(u64, u64)>,
}

impl Executor {
    pub(super) async fn get(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let read = self.begin_read(state, state.request.key);
        let found = state.driver.get(&self.key(read.key), state.request.level).await?;
        self.end_read(&read, &found, &mut state.facts);
        Ok(())
    }

    pub(super) async fn get_many(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let (reads, keys): (Vec<_>, Vec<_>) = state
            .request
            .batch
            .iter()
            .map(|key| (self.begin_read(state, *key), self.key(*key)))
            .unzip();
        for (read, found) in
            reads.iter().zip(state.driver.get_many(&keys, state.request.level).await?)
        {
            self.end_read(read, &found, &mut state.facts);
        }
        Ok(())
    }

    /// Reads consecutive keys, which are in one group or two.
    pub(super) async fn scan(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let (request, workload) = (state.request, &self.plan.workload);
        let (mut first, end) = (request.key, request.key + u64::from(request.length));
        state.facts.missing = 1;
        while first < end {
            let next = (first + 1).next_multiple_of(GROUP_KEYS);
            // The successor of the last key, also if the next number has more digits.
            let (from, to) = (self.key(first), self.key(end.min(next) - 1) + "!");
            let group = from.get(..workload.key_format.group_bytes()).unwrap_or(&from);
            for (key, values) in
                state.driver.scan(KeyRange { group, from: &from, to: &to }, request.level).await?
            {
                let is_intact = || {
                    workload.key_format.number(&key).and_then(|key| origins(&values, key)).is_some()
                };
                state.facts.missing = 0;
                state.facts.corrupt |= u64::from(workload.check == Check::Values && !is_intact());
                note_values(&values, &mut state.facts);
            }
            first = next;
        }
        Ok(())
    }

    /// Reads the values from a random `id` on. Those of JSON values begin with eight hexadecimal digits.
    pub(super) async fn query(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let from = format!("{:08x}", state.request.salt >> 32);
        let rows = state.driver.query(&from, state.request.level).await?;
        state.facts.missing = u64::from(rows.is_empty());
        rows.iter().for_each(|values| note_values(values, &mut state.facts));
        Ok(())
    }

    /// Whether stale reads can be detected. That requires validated values, and the knowledge that a key cannot be missing.
    pub(super) fn detects_stale_reads(&self) -> bool {
        let workload = &self.plan.workload;
        workload.verify || workload.check == Check::Values && self.keeps_all_keys()
    }

    fn keeps_all_keys(&self) -> bool {
        !self.plan.deletes() && self.timeline.now() < self.lifetime
    }

    /// Whether the write with this `floor` can have neither expired nor been deleted. With `--verify`, this is known for each key.
    fn must_exist(&self, read: &PendingRead, floor: u64) -> bool {
        self.keeps_all_keys()
            || read.latest.is_some_and(|(latest, begun)| {
                latest == floor
                    && self.timeline.now() < begun.saturating_add(self.lifetime)
                    && !self.ledger.lock().may_be_deleted(read.key, floor)
            })
    }

    fn begin_read(&self, state: &RequestState<'_>, key: u64) -> PendingRead {
        let at = self.at(Operation::Read, state.request.level, state.request.client);
        let floors =
            if self.detects_stale_reads() { self.memory.to_see(key, at) } else { (None, None) };
        PendingRead {
            key,
            writes: if self.caches_contexts { self.memory.writes(key) } else { 0 },
            floors,
            latest: floors.1.and_then(|_| self.ledger.lock().latest(key)),
        }
    }

    fn end_read(&self, read: &PendingRead, found: &Found, facts: &mut Facts) {
        note_values(&found.values, facts);
        facts.missing += u64::from(found.values.is_empty());
        if let Some(context) = found.context.as_ref().filter(|_| self.caches_contexts) {
            self.memory.note_seen(read.key, context, read.writes);
        }
        if self.plan.workload.check == Check::Nothing {
            return;
        }
        let Some(origins) = origins(&found.values, read.key) else {
            facts.corrupt += 1;
            return;
        };
        let may_have_failed = |origin: &Origin| {
            origin.writer == self.writer && self.order.lock().may_have_failed(origin.sequence)
        };
        let is_missed = |floor: Option<u64>| {
            floor.is_some_and(|floor| {
                judge(&origins, self.writer, floor) == Freshness::Stale
                    && self.must_exist(read, floor)
            }) && !origins.iter().any(may_have_failed)
        };
        let (bound, any) = read.floors;
        facts.stale += u64::from(is_missed(bound));
        facts.behind += u64::from(!is_missed(bound) && is_missed(any));
    }
}

/// `None` if one of the values was not written for `key`.
fn origins(values: &[Bytes], key: u64) -> Option<Vec<Origin>> {
    values.iter().map(|value| value::check(value, key)).collect()
}

fn note_values(values: &[Bytes], facts: &mut Facts) {
    facts.bytes_read += values.iter().map(|value| value.len() as u64).sum::<u64>();
    facts.siblings |= u64::from(values.len() > 1);
}
