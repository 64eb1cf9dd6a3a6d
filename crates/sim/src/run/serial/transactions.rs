//! Clients that run transactions, atomic reads and single operations on groups of three serial keys (`check::transactions`).
//!
//! They send at the same beats, so that they contend, and rest in every third period, so that decisions are purged. The keys of
//! a group may be in several keyspaces (`linked.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::codec::decode_payload;
use atoll_protocol::ids::Name;
use atoll_protocol::record::Cell;
use atoll_protocol::serial::{Action, Addition, Change, Outcome, Precondition, Version};
use atoll_protocol::transaction::{KeyWrite, Program, Results, transaction_of};
use atoll_protocol::wire::{Reply, Request};
use bytes::Bytes;
use parking_lot::Mutex;

use super::client::{SerialClient, keyspace, number};
use super::consent::has_consented;
use super::linked::{Linked, request_of};
use super::run_to_end;
use crate::check::serial::Told;
use crate::check::snapshots::{self, Snapshot};
use crate::check::transactions::{
    Ending, Numbers, ONCE, Operation, SERIALIZABLE, WHOLE, WRITES_MAX, find_torn, judge, judge_copy,
};
use crate::record::Recorder;
use crate::run::epochs::RETRY_DELAY;
use crate::world::{Search, World};

const KEYS: usize = 3;
const BEATS: u32 = 36;

/// The beats of a period. Each period has its own group of keys, but clients also return to earlier ones.
const PERIOD_BEATS: u32 = 6;

/// How often a transaction without a result is sent.
const SENDS_MAX: u32 = 4;

/// The clients of a steady load. Two of them contend.
const STEADY_CLIENTS: usize = 3;

/// Their longest pause, which is below the interval of a follower's passes.
const STEADY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(in crate::run) struct Transactions {
    pub(in crate::run) linked: Linked,
    /// The history of each group.
    groups: Mutex<Vec<Vec<Operation>>>,
    /// The keyspaces of each restore that must be whole together.
    restores: Mutex<Vec<BTreeMap<Name, Snapshot>>>,
    load: Mutex<Load>,
}

/// The state of the load under which backups must reach whole points.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::run) enum Load {
    #[default]
    Waiting,
    Steady,
    Over,
}

/// The versions and numbers of the keys of a group.
type Found = Vec<(Option<Version>, i64)>;

impl Transactions {
    /// Starts the clients for `span`.
    pub(super) fn start(world: &World, linked: Linked, span: Duration) -> Arc<Self> {
        linked.plant(world, span);
        let all = Arc::new(Self { linked, ..Self::default() });
        for _ in 0..world.plan().workload.data.transaction_clients {
            let all = all.clone();
            SerialClient::spawn(world, |client| async move { all.drive(client, span).await });
        }
        all
    }

    /// Starts the clients that send without a pause while the load is [`Load::Steady`].
    pub(in crate::run) fn prepare_load(self: &Arc<Self>, world: &World) {
        for number in 0..STEADY_CLIENTS {
            let all = self.clone();
            let first = (BEATS / PERIOD_BEATS) as usize + number % 2;
            SerialClient::spawn(
                world,
                |client| async move { all.drive_steadily(client, first).await },
            );
        }
    }

    pub(in crate::run) fn set_load(&self, load: Load) {
        *self.load.lock() = load;
    }

    pub(in crate::run) fn note_restore(&self, copies: BTreeMap<Name, Snapshot>) {
        self.restores.lock().push(copies);
    }

    /// Reads every key once more, and judges the histories.
    pub(super) fn check(self: &Arc<Self>, world: &mut World) {
        if world.exec.has_future_lock() {
            world.recorder.reach("lock with a term in the future");
        }
        let all = self.clone();
        run_to_end(world, "a key of a transaction cannot be read", |mut client| async move {
            for (group, key) in all.keys() {
                while all.get(&mut client, group, key).await.is_none() {
                    client.admin.env.sleep(RETRY_DELAY).await;
                }
            }
        });
        self.linked.search(world, Search::Decoded);
        if !has_consented(world) {
            self.judge_histories(&world.recorder);
        }
    }

    /// Tries to read every key.
    pub(super) async fn read_once(&self, client: &mut SerialClient) {
        for (group, key) in self.keys() {
            self.get(client, group, key).await;
        }
    }

    /// The keys that were used, each with its group.
    fn keys(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        (0..self.groups.lock().len()).flat_map(|group| (0..KEYS).map(move |key| (group, key)))
    }

    pub(super) fn judge_histories(&self, recorder: &Recorder) {
        recorder.check_snapshots(&keyspace(), "*", |snapshot| {
            let hidden = snapshot.values.keys().find(|key| transaction_of(key).is_some())?;
            Some(format!("{} shows the decision key {hidden:?}", snapshot.source))
        });
        for (group, history) in self.groups.lock().iter().enumerate() {
            if let Some(detail) = judge(history) {
                return recorder.find(SERIALIZABLE, format!("group {group}: {detail}"));
            }
            for key in 0..KEYS {
                let (keyspace, name) = self.linked.place(group, key);
                recorder.check_snapshots(&keyspace, &name, |snapshot| {
                    judge_snapshot(history, key, number_in(snapshot, &name), snapshot)
                });
            }
            for copies in self.restores.lock().iter() {
                self.judge_restore(recorder, group, history, copies);
            }
        }
    }

    fn judge_restore(
        &self,
        recorder: &Recorder,
        group: usize,
        history: &[Operation],
        copies: &BTreeMap<Name, Snapshot>,
    ) {
        let mut numbers = Numbers::new();
        for key in 0..KEYS {
            let (keyspace, name) = self.linked.place(group, key);
            let Some(copy) = copies.get(&keyspace) else { continue };
            let number = number_in(copy, &name);
            if let Some(detail) = judge_snapshot(history, key, number, copy) {
                recorder.find(snapshots::INVARIANT, format!("{keyspace}/{name}: {detail}"));
            }
            numbers.insert(key, number);
        }
        if let Some((torn, copy)) = find_torn(history, &numbers).zip(copies.values().next()) {
            let Snapshot { source, during, .. } = copy;
            let detail = format!(
                "{source} of {during:?} has {numbers:x?} in group {group}, which tears {torn:x?}"
            );
            recorder.find(WHOLE, detail);
        }
    }

    async fn drive(&self, mut client: SerialClient, span: Duration) {
        let began = client.admin.env.mono();
        for beat in (0..BEATS).filter(|beat| beat / PERIOD_BEATS % 3 != 2) {
            if !client.await_beat(began.after(span * beat / BEATS), span / BEATS).await {
                continue;
            }
            let (prng, period) = (&mut client.admin.prng, (beat / PERIOD_BEATS) as usize);
            let group = if prng.per_mille(200) { prng.index(period + 1) } else { period };
            self.send_any(&mut client, group).await;
        }
    }

    /// Fills `group`, and then every second one after it.
    async fn drive_steadily(&self, mut client: SerialClient, mut group: usize) {
        loop {
            client.admin.env.sleep(client.admin.env.jitter(STEADY_PAUSE)).await;
            let load = *self.load.lock();
            match load {
                Load::Waiting => {}
                Load::Steady if self.with_history(group, |history| next_bit(history).is_none()) => {
                    group += 2
                }
                Load::Steady => self.send_any(&mut client, group).await,
                Load::Over => return,
            }
        }
    }

    async fn send_any(&self, client: &mut SerialClient, group: usize) {
        let prng = &mut client.admin.prng;
        let mut keys: Vec<_> = (0..KEYS).collect();
        keys.rotate_left(prng.index(KEYS));
        let (first, choice) = (prng.index(KEYS), prng.below(10));
        keys.truncate(2 + prng.index(2));
        match choice {
            0 => drop(self.get(client, group, first).await),
            1 => drop(self.add_one(client, group, first).await),
            2 | 3 => drop(self.read(client, group).await),
            4 | 5 => drop(self.update(client, group, &keys).await),
            _ => drop(self.add(client, group, &keys).await),
        }
    }

    /// The keyspaces and the names of `keys`.
    fn places(&self, group: usize, keys: impl Iterator<Item = usize>) -> (Vec<Name>, Vec<Bytes>) {
        keys.map(|key| self.linked.place(group, key))
            .map(|(keyspace, name)| (keyspace, name.into()))
            .unzip()
    }

    /// Records a write of `keys`, with an unknown outcome. Returns its index and bit, unless the group is full.
    fn begin(&self, client: &SerialClient, group: usize, keys: &[usize]) -> Option<(usize, i64)> {
        self.with_history(group, |history| {
            let bit = next_bit(history)?;
            let (begin, writes) = (client.exec.now().as_nanos(), keys.to_vec());
            history.push(Operation {
                begin,
                ending: Ending::Unknown,
                bit,
                writes,
                saw: Numbers::new(),
            });
            Some((history.len() - 1, bit))
        })
    }

    fn end(&self, group: usize, index: usize, ending: Ending, saw: Numbers) {
        self.with_history(group, |history| {
            let operation = history.get_mut(index).expect("it has begun");
            (operation.ending, operation.saw) = (ending, saw);
        });
    }

    fn note_read(&self, client: &SerialClient, group: usize, begin: u64, saw: Numbers) {
        let ending = Ending::Applied(client.exec.now().as_nanos());
        self.with_history(group, |history| {
            history.push(Operation { begin, ending, bit: 0, writes: Vec::new(), saw })
        });
    }

    fn with_history<T>(&self, group: usize, work: impl FnOnce(&mut Vec<Operation>) -> T) -> T {
        let mut groups = self.groups.lock();
        let count = groups.len().max(group + 1);
        groups.resize_with(count, Vec::new);
        work(groups.get_mut(group).expect("it was added"))
    }

    async fn get(&self, client: &mut SerialClient, group: usize, key: usize) -> Option<()> {
        let begin = client.exec.now().as_nanos();
        let (keyspace, name) = self.linked.place(group, key);
        let found = client.read_in(keyspace, &name, None).await?;
        self.note_read(
            client,
            group,
            begin,
            [(key, found.map_or(0, |(_, text)| number(&text)))].into(),
        );
        Some(())
    }

    async fn add_one(&self, client: &mut SerialClient, group: usize, key: usize) -> Option<()> {
        let (index, bit) = self.begin(client, group, &[key])?;
        let (keyspace, name) = self.linked.place(group, key);
        match client.write_in(keyspace, &name, addition(bit), Bytes::new()).await {
            Some(Told::Outcome(Outcome::Sum(_, sum))) => self.end(
                group,
                index,
                Ending::Applied(client.exec.now().as_nanos()),
                [(key, sum - bit)].into(),
            ),
            Some(_) => {}
            None => self.end(group, index, Ending::Refused, Numbers::new()),
        }
        Some(())
    }

    async fn read(&self, client: &mut SerialClient, group: usize) -> Option<Found> {
        let (begin, (keyspaces, names)) =
            (client.exec.now().as_nanos(), self.places(group, 0..KEYS));
        let transaction = request_of(client.new_id(), Program::Reads(names), &keyspaces);
        let Ok(Results::Read(cells)) = client.send_transaction(&transaction).await else {
            return None;
        };
        let state = |cell: &Cell| {
            cell.body
                .value()
                .map_or((None, 0), |text| (Some(Version(cell.timestamp.0)), number(text)))
        };
        let found: Found = cells.iter().map(state).collect();
        self.note_read(
            client,
            group,
            begin,
            found.iter().map(|(_, number)| *number).enumerate().collect(),
        );
        client.recorder.reach("atomic read");
        Some(found)
    }

    async fn add(&self, client: &mut SerialClient, group: usize, keys: &[usize]) -> Option<()> {
        let (index, bit) = self.begin(client, group, keys)?;
        let (keyspaces, names) = self.places(group, keys.iter().copied());
        let writes = names.into_iter().map(|name| KeyWrite::new(name, addition(bit), Bytes::new()));
        let (ending, outcomes) = client.commit(writes.collect(), &keyspaces).await;
        let before = |(key, outcome): (&usize, Outcome)| {
            if let Outcome::Sum(_, sum) = outcome { Some((*key, sum - bit)) } else { None }
        };
        self.end(group, index, ending, keys.iter().zip(outcomes).filter_map(before).collect());
        Some(())
    }

    /// Does what `transact` does: it reads all keys, sets some, and checks the others.
    async fn update(&self, client: &mut SerialClient, group: usize, keys: &[usize]) -> Option<()> {
        let (found, keys) = (self.read(client, group).await?, keys.get(1..)?);
        let (index, bit) = self.begin(client, group, keys)?;
        let (keyspaces, names) = self.places(group, 0..KEYS);
        let writes =
            names.into_iter().zip(&found).enumerate().map(|(key, (name, (version, number)))| {
                let action = if keys.contains(&key) { Action::Put(None) } else { Action::Read };
                let change = Change { condition: Precondition::unchanged(*version), action };
                KeyWrite::new(name, change, (number + bit).to_string().into())
            });
        let writes = writes.collect();
        let (ending, _) = client.commit(writes, &keyspaces).await;
        self.end(
            group,
            index,
            ending,
            found.iter().map(|(_, number)| *number).enumerate().collect(),
        );
        Some(())
    }
}

impl SerialClient {
    /// Sends a transaction once. The error tells whether it may have applied.
    async fn send_transaction(
        &mut self,
        (request, payload): &(Request, Bytes),
    ) -> Result<Results, Ending> {
        match self.ask(request, payload.clone()).await {
            Some((Reply::Call(_), results)) => {
                Ok(decode_payload(&results).expect("a node encoded it"))
            }
            Some((Reply::Failed(failure), _)) if !failure.may_have_applied() => {
                Err(Ending::Refused)
            }
            _ => Err(Ending::Unknown),
        }
    }

    /// Sends `writes` until they have a result, and sometimes again, as if its reply had been lost.
    async fn commit(
        &mut self,
        writes: Vec<KeyWrite>,
        keyspaces: &[Name],
    ) -> (Ending, Vec<Outcome>) {
        let transaction = request_of(self.new_id(), Program::Writes(writes), keyspaces);
        let (mut failure, mut first) = (Ending::Refused, None::<(u64, Results)>);
        for _ in 0..SENDS_MAX {
            match (self.send_transaction(&transaction).await, &first) {
                (Ok(results), None) => first = Some((self.exec.now().as_nanos(), results)),
                (Ok(again), Some((_, results))) => check_repeated(&self.recorder, results, &again),
                (Err(Ending::Unknown), _) => failure = Ending::Unknown,
                (Err(_), _) => {}
            }
            if self.admin.prng.per_mille(if first.is_some() { 700 } else { 100 }) {
                break;
            }
        }
        match first {
            Some((end, Results::Committed(outcomes))) => {
                self.recorder.reach("transaction committed");
                if keyspaces.iter().any(|keyspace| Some(keyspace) != keyspaces.first()) {
                    self.recorder.reach("transaction across keyspaces committed");
                }
                (Ending::Applied(end), outcomes)
            }
            Some(_) => {
                self.recorder.reach("transaction aborted");
                (Ending::Refused, Vec::new())
            }
            None => (failure, Vec::new()),
        }
    }
}

fn check_repeated(recorder: &Recorder, first: &Results, again: &Results) {
    if again == first {
        recorder.reach("transaction repeated");
    } else {
        recorder.find(ONCE, format!("{again:?} after {first:?}"));
    }
}

/// The bit of the next write, unless the group is full.
fn next_bit(history: &[Operation]) -> Option<i64> {
    let count = history.iter().filter(|operation| operation.bit != 0).count();
    (count < WRITES_MAX as usize).then(|| 1 << (2 * count))
}

fn number_in(snapshot: &Snapshot, key: &str) -> i64 {
    snapshot.value(key).map_or(0, |text| number(&text))
}

fn judge_snapshot(
    history: &[Operation],
    key: usize,
    number: i64,
    snapshot: &Snapshot,
) -> Option<String> {
    let detail = judge_copy(history, key, number, &snapshot.during)?;
    Some(format!("{} shows {detail}", snapshot.source))
}

fn addition(amount: i64) -> Change {
    Change::always(Action::Add(Addition::of(amount)))
}

#[cfg(test)]
mod tests {
    use super::*;

    use atoll_protocol::record::TAG_BYTES;

    use crate::check::fields::Reach;
    use crate::run::tests::{assert_clean, assert_reported, plan, started};

    /// A group whose first two keys got a write with an unknown outcome.
    fn with_one_write() -> Transactions {
        let write = Operation {
            begin: 0,
            ending: Ending::Unknown,
            bit: 1,
            writes: vec![0, 1],
            saw: Numbers::new(),
        };
        Transactions { groups: Mutex::new(vec![vec![write]]), ..Transactions::default() }
    }

    #[test]
    fn a_read_of_half_a_transaction_is_reported() {
        let (world, all) = (started(&plan(1, 1)), with_one_write());
        let saw = [(0, 1), (1, 0)].into();
        let read =
            Operation { begin: 1, ending: Ending::Applied(2), bit: 0, writes: Vec::new(), saw };
        all.with_history(0, |history| history.push(read));
        all.judge_histories(&world.recorder);
        assert_reported("I78/P12 transactions are strictly serializable", &world);
    }

    #[test]
    fn a_restore_of_half_a_transaction_is_reported_if_it_has_both_keyspaces() {
        let (world, mut all) = (started(&plan(1, 1)), with_one_write());
        all.linked.names.push("other".parse().unwrap());
        let copy = |key, digit: &[u8]| {
            let (keyspace, name) = all.linked.place(0, key);
            let values = [(name.into(), [&[0; TAG_BYTES][..], digit].concat().into())].into();
            (keyspace, Snapshot { source: "a restore", during: 0..1, reach: Reach::Quorum, values })
        };
        all.note_restore([copy(0, b"1")].into());
        all.note_restore([copy(0, b"1"), copy(1, b"1")].into());
        all.judge_histories(&world.recorder);
        assert_clean(&world);
        all.note_restore([copy(0, b"1"), copy(1, b"0")].into());
        all.judge_histories(&world.recorder);
        assert_reported("I81/P12 restores have whole transactions", &world);
    }

    #[test]
    fn a_second_result_is_reported() {
        let world = started(&plan(1, 1));
        let (first, other) = (Results::Committed(Vec::new()), Results::Read(Vec::new()));
        check_repeated(&world.recorder, &first, &first);
        assert_clean(&world);
        check_repeated(&world.recorder, &first, &other);
        assert_reported("I79/P12 a request ID has one result", &world);
    }
}
