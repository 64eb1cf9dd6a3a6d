//! Linearizable gets whose quorum read is not settled, and touches.
//!
//! 1. If the record has a lock, the get asks the lock's driver. It waits for that one attempt at most, and delays no writer.
//! 2. If it has only a promise, the get reads once more if it has the time, because a round would take the writer's term.
//! 3. Otherwise the proposer decides a change that returns the cell.

use std::sync::Arc;

use atoll_protocol::record::{Holder, Lock, Record};
use atoll_protocol::serial::{Action, Change, Step, is_settled};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::transaction::{Address, KeyStatus};
use atoll_protocol::wire::Failure;
use bytes::Bytes;

use super::outcome::{DriverReply, Question};
use crate::request::changes::waits::Waited;
use crate::request::changes::{Decided, KeyChange, KeyChanges};
use crate::request::coordinator::{Answer, Get, GetAnswer, Target, answer_of, not_applied};
use crate::telemetry::Arrival;
use crate::telemetry::counters::Counter;

/// The round trips of a second read and a round after it: the way to the proposer, its pause for the rival, two phases, and one to spare.
const REREAD_ROUND_TRIPS: u32 = 6;

impl KeyChanges {
    /// Completes `get`. `found` is the result of its quorum read, if that has one.
    pub(in crate::request::changes) fn settle(
        &self,
        get: Get,
        found: Option<GetAnswer>,
        answer: Answer<GetAnswer>,
    ) {
        if get.ttl.is_some() || get.target.view.topology.cluster_version() < ClusterVersion::V8 {
            return self.read_at_proposer(get, answer);
        }
        let (node, slot) = match self.coordinator.enter() {
            Ok(slot) => (self.clone(), slot),
            Err(failure) => return answer(Err(failure)),
        };
        self.tasks.spawn("settle-get", async move {
            let waited = Waited::default();
            let result = node.read_beside_writer(&get, found, &waited).await;
            let answer = if waited.get().is_zero() {
                answer
            } else {
                node.reporting(get.subject(), Arc::new(waited), answer)
            };
            match result {
                Some(result) => answer(result),
                None => {
                    let arrival = Arrival { at: node.env.mono(), ..get.arrival };
                    node.read_at_proposer(Get { arrival, ..get }, answer);
                }
            }
            drop(slot);
        });
    }

    /// Returns `None` if the get needs a round.
    async fn read_beside_writer(
        &self,
        get: &Get,
        mut found: Option<GetAnswer>,
        waited: &Waited,
    ) -> Option<Result<GetAnswer, Failure>> {
        let mut has_met_promise = false;
        loop {
            match found.map(|found| (found.record.holder(), found)) {
                Some((_, found)) if is_settled(&found.record, self.env.wall()) => {
                    return Some(Ok(found));
                }
                Some((Some(holder), found)) => {
                    let (_, locked) = found.record.cells().next()?;
                    let cell = match self.ask_for_value(get, holder, waited).await {
                        None => return Some(Err(Failure::locked(get.level))),
                        Some(DriverReply::Status(KeyStatus::Kept(round))) => {
                            found.record.locked_by(round).cloned()
                        }
                        // The finish raises a version that a new floor has overtaken.
                        Some(DriverReply::Status(KeyStatus::Written(cell)))
                            if cell.timestamp > locked.timestamp =>
                        {
                            Some(cell)
                        }
                        Some(DriverReply::Status(_)) => return None,
                        Some(DriverReply::Unlocked) => None,
                    };
                    if let Some(cell) = cell {
                        let record = Record::proposing(found.record.accepted()?, cell, []);
                        return is_settled(&record, self.env.wall())
                            .then_some(Ok(GetAnswer { record, ..found }));
                    }
                }
                // Its value has expired.
                Some((None, found)) if found.record.promise().is_none() => return None,
                _ if std::mem::replace(&mut has_met_promise, true)
                    || !self.has_time_to_reread(get) =>
                {
                    return None;
                }
                _ => {}
            }
            let arrival = Arrival { at: self.env.mono(), ..get.arrival };
            found = match self.coordinator.read_unsettled(Get { arrival, ..get.clone() }).await {
                Ok(found) => Some(found),
                Err(Failure::Unavailable { .. }) => None,
                Err(failure) => return Some(Err(failure)),
            };
        }
    }

    /// Whether a round would still fit after another read. Otherwise a promise that its proposer has left would never be replaced.
    fn has_time_to_reread(&self, get: &Get) -> bool {
        get.deadline.since(self.env.mono()) >= self.round_trip(&get.target) * REREAD_ROUND_TRIPS
    }

    /// Asks the driver of the lock on the key of `get`. Returns `None` if the get must give up, a little before its deadline.
    async fn ask_for_value(
        &self,
        get: &Get,
        holder: Holder,
        waited: &Waited,
    ) -> Option<DriverReply> {
        // The proposer times a lock that names no driver.
        if holder.driver.is_none() {
            return Some(DriverReply::Status(KeyStatus::Unknown));
        }
        let (Get { target, deadline, read_at, .. }, since) = (get, self.env.mono());
        let question =
            || Question::Value(Address::new(target.keyspace.id, target.key.clone()), *read_at);
        let latest = since.after(deadline.since(since) * 7 / 8);
        let reply = self.env.until(latest, self.ask_driver(holder, since, &question)).await;
        waited.set(waited.get() + self.env.mono().since(since));
        if matches!(reply, None | Some(DriverReply::Status(KeyStatus::Unknown))) {
            self.resolve(target.keyspace.id, holder, Some(target.key.clone()), since);
        }
        if reply.is_none() {
            self.counters.increment(Counter::LockTimeouts);
        }
        reply
    }

    /// Reads the decision key of `group` with a round, and leaves its content as it is.
    pub(in crate::request) async fn choose_part(
        &self,
        target: Target,
        group: Lock,
        deadline: MonoTime,
    ) -> Result<Record, Failure> {
        let step = Arc::new(Step::Resolve(group.attempt));
        let arrival = Arrival { at: self.env.mono(), trace: None };
        let decided =
            answer_of(|answer| self.send_step(target, step, 0, deadline, arrival, answer));
        let decided = decided.await.unwrap_or_else(|_| Err(self.coordinator.stopping()));
        decided.map_err(not_applied)?.record.ok_or_else(no_record)
    }

    pub(in crate::request::changes) fn read_at_proposer(
        &self,
        get: Get,
        answer: Answer<GetAnswer>,
    ) {
        let Get { target, level, ttl, deadline, arrival, .. } = get;
        let change = Change::always(ttl.map_or(Action::Read, Action::Touch));
        let found = |Decided { reply, record, .. }| {
            let record = record.ok_or_else(no_record)?;
            Ok(GetAnswer { record, answered: reply.acknowledged.acked, touched_at: None })
        };
        let request =
            KeyChange { target, level, change, value: Bytes::new(), hops: 0, deadline, arrival };
        self.change(
            request,
            Box::new(move |decided| answer(decided.map_err(not_applied).and_then(found))),
        );
    }
}

fn no_record() -> Failure {
    Failure::Internal { detail: "the proposer returned no record".to_owned() }
}
