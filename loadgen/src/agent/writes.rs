//! The operations that write, and what `--validate` and `--verify` remember of them.
//!
//! Invariant: a write gets its sequence number after its context is known, so the number is higher than that of any write it
//! supersedes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use atoll_client::Operation;
use bytes::Bytes;

use super::execute::{Executor, RequestState};
use super::memory::Known;
use super::verify::{Attempt, Outcome};
use super::write_order::PendingWrite;
use crate::driver::{Failure, PATCH, Replaces, Stored};
use crate::plan::{Check, Kind, Writes};
use crate::workload::mix::Op;
use crate::workload::value::Origin;

impl Executor {
    pub(super) async fn put(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let (request, driver, key) = (state.request, state.driver, self.key(state.request.key));
        let replaces = self.replaced_by_put(state, &key).await?;
        let write = self.begin_write(request.key);
        let value = self.value(request.key, (request.length, request.salt), write.sequence);
        state.facts.bytes_written = (key.len() + value.len()) as u64;
        let stored = match self.plan.kind {
            Kind::Run => driver.put(&key, value, replaces, request.level).await,
            // Equal values are read as one, so a load can also repeat a put with an unknown outcome.
            Kind::Load => {
                let put = || driver.put(&key, value.clone(), Replaces::Nothing, request.level);
                Box::pin(self.retries.run(put)).await
            }
        };
        self.end_write(state, request.key, (write, write.sequence), stored)
    }

    /// A batch fails if one of its puts does.
    pub(super) async fn put_many(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let request = state.request;
        let begin = |&key: &u64| {
            let write = self.begin_write(key);
            let value = self.value(key, (request.length, request.salt ^ key), write.sequence);
            ((key, write), (self.key(key), value))
        };
        let (writes, entries): (Vec<_>, Vec<_>) = request.batch.iter().map(begin).unzip();
        state.facts.bytes_written =
            entries.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
        let results = state.driver.put_many(&entries, request.level).await;
        let results = results.unwrap_or_else(|failure| vec![Err(failure); entries.len()]);
        let ends = writes.into_iter().zip(results);
        let failures = ends.filter_map(|((key, write), stored)| {
            self.end_write(state, key, (write, write.sequence), stored).err()
        });
        failures.max_by_key(|failure| failure.may_have_applied).map_or(Ok(()), Err)
    }

    pub(super) async fn update(
        self: &Arc<Self>,
        state: &mut RequestState<'_>,
    ) -> Result<(), Failure> {
        let (request, text) = (state.request, self.key(state.request.key));
        let (key, shape) = (request.key, (request.length, request.salt));
        let progress = Arc::new([0, 0].map(AtomicU64::new));
        let (executor, shared) = (Arc::clone(self), Arc::clone(&progress));
        let next = move |bytes: usize| {
            let [read, last] = &*shared;
            let sequence = executor.sequence.fetch_add(1, Ordering::Relaxed);
            read.fetch_add(bytes as u64, Ordering::Relaxed);
            last.store(sequence, Ordering::Relaxed);
            executor.value(key, shape, sequence)
        };
        // All rounds count as one write. It is registered first, so its sequence number is lower than that of any of its values.
        let write = self.begin_write(key);
        let updated = state.driver.update(&text, Box::new(next), request.level).await;
        let [read, last] = progress.each_ref().map(|number| number.load(Ordering::Relaxed));
        let rounds = updated.as_ref().map_or(0, |(_, rounds)| u64::from(*rounds));
        state.facts.bytes_read = read;
        state.facts.bytes_written = (text.len() as u64 + u64::from(request.length)) * rounds;
        state.facts.siblings = u64::from(rounds > 1);
        // A refusal does not undo an earlier round.
        let updated = updated.map_err(|failure| Failure { may_have_applied: last > 0, ..failure });
        self.end_write(state, key, (write, last), updated.map(|(stored, _)| stored))
    }

    pub(super) async fn delete(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let (request, key) = (state.request, self.key(state.request.key));
        // A cached context can miss a value, which `--verify` would then take for a lost delete.
        let seen = match self.memory.known(request.key) {
            Known::Context(context) if !self.plan.workload.verify => Some(context),
            _ => None,
        };
        let write = self.begin_write(request.key);
        if self.plan.workload.verify {
            self.ledger.lock().begin_delete(request.key, write.sequence);
        }
        let deleted = state.driver.delete(&key, seen, request.level).await;
        match deleted {
            Ok(None) => state.facts.missing = 1,
            _ => state.facts.bytes_written = key.len() as u64,
        }
        self.end_write(
            state,
            request.key,
            (write, write.sequence),
            deleted.map(Option::unwrap_or_default),
        )
    }

    pub(super) async fn add(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let key = self.counter(state.request.key);
        state.facts.bytes_written = key.len() as u64;
        let added = state.driver.add(&key, state.request.level).await;
        if self.plan.workload.verify {
            self.ledger.lock().note_addition(self.attempt(state, state.request.key, &added));
        }
        added
    }

    pub(super) async fn transfer(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let from = state.request.key;
        let to =
            state.request.batch.iter().copied().find(|key| *key != from).expect("two were drawn");
        let (source, target) = (self.account(from), self.account(to));
        state.facts.bytes_written = (source.len() + target.len()) as u64;
        let moved = state.driver.transfer(&source, &target).await;
        if self.plan.workload.verify {
            self.ledger.lock().accounts.note(self.attempt(state, from, &moved), to);
        }
        moved
    }

    pub(super) async fn patch(&self, state: &mut RequestState<'_>) -> Result<(), Failure> {
        let key = self.key(state.request.key);
        state.facts.bytes_written = (key.len() + PATCH.len()) as u64;
        state.facts.bytes_read = state.driver.patch(&key, state.request.level).await?.len() as u64;
        Ok(())
    }

    /// Reads the key first, if a put needs its context and none is cached.
    async fn replaced_by_put(
        &self,
        state: &mut RequestState<'_>,
        key: &str,
    ) -> Result<Replaces, Failure> {
        let request = state.request;
        if request.op == Op::Insert || self.plan.workload.writes == Writes::Blind {
            return Ok(Replaces::Nothing);
        }
        if !self.caches_contexts {
            return Ok(Replaces::Everything);
        }
        if let Known::Context(context) = self.memory.known(request.key) {
            return Ok(Replaces::Seen(context));
        }
        state.facts.context_reads = 1;
        let writes = self.memory.writes(request.key);
        let context = state.driver.get(key, request.level).await?.context;
        let context =
            context.inspect(|context| self.memory.note_seen(request.key, context, writes));
        Ok(context.map_or(Replaces::Everything, Replaces::Seen))
    }

    fn value(&self, key: u64, (length, salt): (u32, u64), sequence: u64) -> Bytes {
        match self.plan.workload.check {
            Check::Nothing => self.values.random(length, salt),
            Check::Values => {
                self.values.signed(length, Origin { writer: self.writer, key, sequence })
            }
        }
    }

    fn begin_write(&self, key: u64) -> PendingWrite {
        match self.plan.workload.check {
            Check::Nothing => PendingWrite { sequence: 0, floor: 0 },
            Check::Values => self.order.lock().begin(key, &self.sequence),
        }
    }

    /// `last` is the sequence number of the last value that `write` has sent.
    fn end_write(
        &self,
        state: &mut RequestState<'_>,
        key: u64,
        (write, last): (PendingWrite, u64),
        result: Result<Stored, Failure>,
    ) -> Result<(), Failure> {
        let attempt = self.attempt(state, key, &result);
        if self.plan.workload.check == Check::Values {
            self.order.lock().end(
                key,
                write,
                (attempt.outcome == Outcome::Unknown).then_some(last),
            );
        }
        if self.plan.workload.verify {
            let values = (state.request.op != Op::Delete).then_some(write.sequence..=last);
            self.ledger.lock().note_write(attempt, write, values);
        }
        let Stored { context, has_siblings } = result?;
        state.facts.siblings |= u64::from(has_siblings);
        if self.detects_stale_reads() && state.request.op != Op::Delete {
            self.memory.note_acknowledged(key, attempt.at, write.floor);
        }
        if let Some(context) = context.filter(|_| self.caches_contexts) {
            self.memory.note_written(key, &context);
            if has_siblings {
                self.memory.note_siblings(key);
            }
        }
        Ok(())
    }

    fn attempt<T>(
        &self,
        state: &RequestState<'_>,
        key: u64,
        result: &Result<T, Failure>,
    ) -> Attempt {
        let outcome = match result {
            Ok(_) => Outcome::Acknowledged,
            Err(failure) if failure.may_have_applied => Outcome::Unknown,
            Err(_) => Outcome::Refused,
        };
        let at = self.at(Operation::Write, state.request.level, state.request.client);
        Attempt { key, at, begun: state.begun, outcome }
    }
}
