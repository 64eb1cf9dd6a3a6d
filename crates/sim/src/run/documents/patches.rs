//! Patches of a few keys (I93), whose values are indexed like the others.
//!
//! - In the serial keyspace, each JSON Patch adds its own bit to two members, alone or in a transaction. Some have an operation that
//!   fails between the two increments. The history must be strictly serializable (`check::transactions`).
//! - With siblings, each merge patch or blind put adds its own member. Clients replace siblings by their union, so no member is removed.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::patch::Patch;
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{Action, Change, Outcome};
use atoll_protocol::transaction::KeyWrite;
use atoll_protocol::wire::{PutBody, PutRequest, QuorumKind, Reply, Request, SerialRequest};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::client::{DocumentClient, Seat, failure_of};
use super::keyspace;
use crate::check::documents::{Attempt, Kind, Losses, PATCHED, PATCHED_SUFFIX, Reading};
use crate::check::fields::Reach;
use crate::check::transactions::{self, Ending, Numbers, Operation, WRITES_MAX};
use crate::record::Recorder;

/// The number of serial keys that are patched. A transaction patches all of them.
const SERIAL_KEYS: usize = 2;

/// The operations that fail on any value.
const FAILING: [&str; 3] = [
    r#"{"op":"test","path":"/n","value":2},"#,
    r#"{"op":"increment","path":"/sum","value":0,"max":-1},"#,
    r#"{"op":"remove","path":"/absent"},"#,
];

/// The history of the patched keys.
#[derive(Default)]
pub(super) struct Patches {
    /// The patches and gets of the serial keys.
    sums: Vec<Operation>,
    /// The write that adds each member to the key with siblings.
    additions: Vec<Attempt>,
    /// The gets of that key, with the members of all siblings.
    reads: Vec<(Reading, BTreeSet<usize>)>,
}

/// The members of a serial value that patches increment.
#[derive(Deserialize)]
struct Sums {
    sum: i64,
    copy: i64,
}

impl Patches {
    pub(super) fn judge_sums(&self, recorder: &Recorder) {
        if let Some(detail) = transactions::judge(&self.sums) {
            recorder.find(PATCHED, detail);
        }
    }

    pub(super) fn judge_members(&self, recorder: &Recorder, losses: &Losses) {
        let judge = |(read, found): &(_, _)| losses.judge_members(&self.additions, *read, found);
        if let Some(detail) = self.reads.iter().find_map(judge) {
            recorder.find(PATCHED, detail);
        }
    }

    /// Records a patch of `keys`, and returns its number and its bit. When all bits are used, it adds 0.
    fn begin(&mut self, begin: u64, keys: &[usize]) -> (usize, i64) {
        let count = self.sums.iter().filter(|operation| operation.bit != 0).count();
        let (bit, writes) =
            if count < WRITES_MAX as usize { (1 << (2 * count), keys) } else { (0, &[][..]) };
        let (writes, saw) = (writes.to_vec(), Numbers::new());
        self.sums.push(Operation { begin, ending: Ending::Unknown, bit, writes, saw });
        (self.sums.len() - 1, bit)
    }

    fn end(&mut self, number: usize, ending: Ending, saw: Numbers) {
        let operation = self.sums.get_mut(number).expect("it has begun");
        (operation.ending, operation.saw) = (ending, saw);
    }
}

impl DocumentClient {
    /// Sends a random request for the patched keys of a keyspace.
    pub(super) async fn patch(&mut self, kind: Kind) {
        let (seat, key) = (self.any_seat(), self.prng().index(SERIAL_KEYS));
        let (level, reach) = self.draw_level(kind, seat);
        let failing = self.prng().pick(&FAILING).copied().filter(|_| self.prng().per_mille(250));
        match (kind, self.prng().below(10)) {
            (Kind::Serial, 0 | 1) => _ = self.get_sum(seat, key).await,
            (Kind::Serial, 2..=5) => self.increment_all(seat, failing).await,
            (Kind::Serial, _) => _ = self.increment(seat, key, failing).await,
            (_, 0 | 1) => self.add_sibling(seat, level, reach).await,
            (_, 2..=4) => _ = self.unite(seat, level, reach).await,
            _ => _ = self.add_member(seat, level, reach).await,
        }
    }

    /// Reads the patched keys of a keyspace, and retries until a patch succeeds.
    pub(super) async fn patch_at_rest(&mut self, kind: Kind) {
        while self.read_and_patch(kind).await.is_none() {
            self.pause().await;
        }
    }

    async fn read_and_patch(&mut self, kind: Kind) -> Option<()> {
        let seat = self.any_seat();
        match kind {
            Kind::Siblings => {
                self.unite(seat, Level::All, Reach::All).await?;
                self.add_member(seat, Level::Quorum, Reach::Quorum).await
            }
            Kind::Lww => Some(()),
            Kind::Serial => {
                for key in 0..SERIAL_KEYS {
                    self.get_sum(seat, key).await?;
                }
                self.increment(seat, 0, None).await
            }
        }
    }

    async fn get_sum(&mut self, seat: Seat, key: usize) -> Option<()> {
        let begin = self.now();
        let (_, values) = self.get(seat, Kind::Serial, key_name(key), Level::Quorum).await?;
        let sum = values.first().map_or(Some(0), |value| sum_in(value, &self.operator.recorder))?;
        let (ending, saw) = (Ending::Applied(self.now()), [(key, sum)].into());
        let read = Operation { begin, ending, bit: 0, writes: Vec::new(), saw };
        self.all.patches.lock().sums.push(read);
        Some(())
    }

    /// Patches one serial key. `None` unless that applies.
    async fn increment(&mut self, seat: Seat, key: usize, failing: Option<&str>) -> Option<()> {
        let (number, bit) = self.all.patches.lock().begin(self.now(), &[key]);
        let (request, text) = request(Kind::Serial, key, Level::Quorum, &increments(bit, failing));
        let recorder = self.operator.recorder.clone();
        let (ending, sum) = match self.ask(seat, &request, text).await {
            Some((Reply::Serial(reply), value)) => {
                recorder.check_may_accept("a patch");
                let has_applied = matches!(reply.outcome, Outcome::Applied(_));
                if has_applied == failing.is_some() {
                    recorder.find(PATCHED, format!("{reply:?} for a patch with {failing:?}"));
                }
                recorder.reach(if has_applied { "serial key patched" } else { "patch failed" });
                let sum = has_applied.then(|| sum_in(&value, &recorder)).flatten();
                (Ending::Applied(self.now()), sum)
            }
            other => (failure_of(other.as_ref()), None),
        };
        let saw = sum.map(|sum| (key, sum - bit)).into_iter().collect();
        self.all.patches.lock().end(number, failing.map_or(ending, |_| Ending::Refused), saw);
        sum.map(drop)
    }

    /// Patches all serial keys in a transaction. Only the last patch has the `failing` operation.
    async fn increment_all(&mut self, seat: Seat, failing: Option<&str>) {
        let keys: Vec<_> = (0..SERIAL_KEYS).collect();
        let (number, bit) = self.all.patches.lock().begin(self.now(), &keys);
        let write = |key| {
            let patch = increments(bit, failing.filter(|_| key + 1 == SERIAL_KEYS));
            KeyWrite::new(key_name(key), Change::always(Action::from(&patch)), patch.text().clone())
        };
        let ending = self.commit(seat, keys.into_iter().map(write).collect()).await;
        if let Ending::Applied(_) = ending {
            let recorder = &self.operator.recorder;
            recorder.check_may_accept("a patch");
            recorder.reach("patches committed by a transaction");
            if let Some(failing) = failing {
                recorder.find(PATCHED, format!("a transaction has committed with {failing}"));
            }
        }
        let ending = failing.map_or(ending, |_| Ending::Refused);
        self.all.patches.lock().end(number, ending, Numbers::new());
    }

    /// Adds a member with a merge patch. `None` unless that applies.
    async fn add_member(&mut self, seat: Seat, level: Level, reach: Reach) -> Option<()> {
        let member = self.begin_addition(reach);
        let patch = Patch::json(with_members([member])).expect("it is an object").create();
        let (request, text) = request(Kind::Siblings, 0, level, &patch);
        let ending = match self.ask(seat, &request, text).await {
            Some((Reply::Serial(reply), _)) if matches!(reply.outcome, Outcome::Applied(_)) => {
                self.operator.recorder.check_may_accept("a patch");
                self.operator.recorder.reach("merge patch applied");
                Ending::Applied(self.now())
            }
            Some((Reply::Serial(_), _)) => {
                self.operator.recorder.reach("merge patch refused");
                Ending::Refused
            }
            other => failure_of(other.as_ref()),
        };
        self.end_addition(member, ending);
        matches!(ending, Ending::Applied(_)).then_some(())
    }

    /// Adds a member with a blind put.
    async fn add_sibling(&mut self, seat: Seat, level: Level, reach: Reach) {
        let member = self.begin_addition(reach);
        let ending = match self.ask(seat, &put(level, None), with_members([member])).await {
            Some((Reply::Put(_), _)) => Ending::Applied(self.now()),
            other => failure_of(other.as_ref()),
        };
        self.end_addition(member, ending);
    }

    /// Reads the members, and replaces siblings by their union. `None` if the get fails.
    async fn unite(&mut self, seat: Seat, level: Level, reach: Reach) -> Option<()> {
        let begin = self.now();
        let (context, values) = self.get(seat, Kind::Siblings, key_name(0), level).await?;
        let found: BTreeSet<_> = values.iter().flat_map(|value| members_of(value)).collect();
        let union = with_members(found.iter().copied());
        let reading = Reading { begin, end: self.now(), reach: Some(reach) };
        self.all.patches.lock().reads.push((reading, found));
        if values.len() > 1 {
            self.ask(seat, &put(level, Some(context)), union).await;
        }
        Some(())
    }

    fn begin_addition(&self, reach: Reach) -> usize {
        let additions = &mut self.all.patches.lock().additions;
        additions.push(self.attempt(reach));
        additions.len() - 1
    }

    fn end_addition(&self, member: usize, ending: Ending) {
        self.all.patches.lock().additions.get_mut(member).expect("it has begun").ending = ending;
    }
}

fn key_name(number: usize) -> Bytes {
    format!("g{number}{PATCHED_SUFFIX}").into()
}

fn request(kind: Kind, key: usize, level: Level, patch: &Patch) -> (Request, Bytes) {
    let (keyspace, key, change) = (keyspace(kind), key_name(key), Change::always(patch.into()));
    let request = SerialRequest { keyspace, key, level, change, trace: None };
    (Request::Serial(request), patch.text().clone())
}

/// A put of the key with siblings.
fn put(level: Level, context: Option<Bytes>) -> Request {
    Request::Put(PutRequest {
        keyspace: keyspace(Kind::Siblings),
        key: key_name(0),
        level,
        context,
        body: PutBody::Value,
        ttl: None,
        quorum: QuorumKind::Strict,
        at_least: None,
    })
}

fn increments(bit: i64, failing: Option<&str>) -> Patch {
    let [sum, copy] = ["sum", "copy"]
        .map(|member| format!(r#"{{"op":"increment","path":"/{member}","value":{bit}}}"#));
    let failing = failing.unwrap_or_default();
    let text = format!(r#"[{{"op":"add","path":"/n","value":1}},{sum},{failing}{copy}]"#);
    Patch::json(text).expect("its operations are valid").create()
}

/// The bits of a serial value. Reports one that has only a part of a patch.
fn sum_in(value: &Bytes, recorder: &Recorder) -> Option<i64> {
    let sums = serde_json::from_slice(value).ok().filter(|Sums { sum, copy }| sum == copy);
    if sums.is_none() {
        recorder.find(PATCHED, format!("{value:?} has a part of a patch"));
    }
    sums.map(|sums| sums.sum)
}

fn with_members(members: impl IntoIterator<Item = usize>) -> Bytes {
    let members: String = members.into_iter().map(|member| format!(r#","{member}":0"#)).collect();
    format!(r#"{{"n":1,"s":"a"{members}}}"#).into()
}

fn members_of(value: &[u8]) -> Vec<usize> {
    let members: BTreeMap<&str, IgnoredAny> = serde_json::from_slice(value).unwrap_or_default();
    members.keys().filter_map(|name| name.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::tests::{assert_clean, assert_reported, plan, started};

    #[test]
    fn a_patch_that_applies_twice_is_reported() {
        let (world, mut patches) = (started(&plan(1, 1)), Patches::default());
        let (first, bit) = patches.begin(0, &[0]);
        patches.end(first, Ending::Applied(1), [(0, 0)].into());
        let (second, _) = patches.begin(2, &[0]);
        patches.end(second, Ending::Applied(3), [(0, bit)].into());
        patches.judge_sums(&world.recorder);
        assert_clean(&world);
        patches.end(second, Ending::Applied(3), [(0, 2 * bit)].into());
        patches.judge_sums(&world.recorder);
        assert_reported("I93/P1 a patch applies once and whole, or not at all", &world);
    }
}
