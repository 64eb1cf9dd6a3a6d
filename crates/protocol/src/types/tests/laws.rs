//! The laws of the merge, over random histories. No value expires during a history; `expiry.rs` tests that.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

const NEVER: u64 = u64::MAX;

#[derive(Clone, Copy, Debug)]
enum Event {
    Add(ValueType, u8),
    Remove(ValueType, u8),
    Set,
    Delete,
    NativeDelete,
    Expire(u64),
    Receive(usize),
    Agree,
    Purge,
}

/// An observed-remove map made of sets that only grow. It has no contexts and never purges. Events are named by their numbers.
#[derive(Clone, Default)]
struct Model {
    /// The added fields, as (event number, type, field). The event number also serves as the field's value.
    added: BTreeSet<(usize, ValueType, u8)>,
    removed: BTreeSet<usize>,
    /// The writes, as (event number, type, number of the event that wrote the value, expiry).
    writes: BTreeSet<(usize, ValueType, usize, u64)>,
    replaced: BTreeSet<usize>,
    /// Values that an event has replaced, and not only given another expiry.
    outdated: BTreeSet<usize>,
}

/// The visible state of the key, as (type, values by field, expiry). A string is stored as field 0.
type View = (ValueType, BTreeMap<u8, usize>, u64);

impl Model {
    fn join(&mut self, other: Self) {
        self.added.extend(other.added);
        self.removed.extend(other.removed);
        self.writes.extend(other.writes);
        self.replaced.extend(other.replaced);
        self.outdated.extend(other.outdated);
    }

    /// The writes that have not been superseded, with the newest value first.
    fn latest(&self) -> Vec<(usize, ValueType, usize, u64)> {
        let mut latest: Vec<_> = self.writes.iter().copied().collect();
        latest.retain(|(id, kind, value, _)| {
            !self.replaced.contains(id) && (kind.is_collection() || !self.outdated.contains(value))
        });
        latest.sort_by_key(|&(.., value, expiry)| std::cmp::Reverse((value, expiry)));
        latest
    }

    fn view(&self) -> Option<View> {
        let writes = self.latest();
        let latest = || writes.iter();
        latest().find_map(|&(_, kind, value, expiry)| {
            if kind == ValueType::PLAIN {
                return Some((kind, [(0, value)].into(), expiry));
            }
            let live = self
                .added
                .iter()
                .filter(|(id, value_type, _)| *value_type == kind && !self.removed.contains(id));
            let fields = BTreeMap::from_iter(live.map(|&(id, _, field)| (field, id)));
            let expiry = latest()
                .filter(|(_, value_type, ..)| *value_type == kind)
                .map(|&(.., expiry)| expiry)
                .max()?;
            (!fields.is_empty()).then_some((kind, fields, expiry))
        })
    }

    fn expected(&self) -> (String, Option<WallTime>) {
        let Some((kind, fields, expiry)) = self.view() else { return ("none".to_owned(), None) };
        let elements = fields.iter().map(|(field, value)| match kind {
            ValueType::Hash => format!(" {field} {value}"),
            ValueType::Set => format!(" {field}"),
            _ => format!(" {value}"),
        });
        (
            kind.name().to_owned() + &String::from_iter(elements),
            (expiry != NEVER).then(|| at(expiry)),
        )
    }

    /// Replaces all known writes, and removes the known fields that `keeps` rejects.
    fn overwrite(&mut self, keeps: impl Fn(ValueType, u8) -> bool) {
        self.replaced.extend(self.writes.iter().map(|(id, ..)| id));
        self.outdated.extend(self.writes.iter().map(|(_, _, value, _)| value));
        self.removed.extend(
            self.added.iter().filter(|&&(_, kind, field)| !keeps(kind, field)).map(|(id, ..)| id),
        );
    }

    fn apply(&mut self, id: usize, event: Event) {
        match (event, self.view()) {
            (Event::Add(kind, _) | Event::Remove(kind, _), Some((shown, ..))) if kind != shown => {}
            (Event::Add(kind, field), view) => {
                self.overwrite(|value_type, other| value_type == kind && other != field);
                self.added.insert((id, kind, field));
                self.writes.insert((id, kind, id, view.map_or(NEVER, |(.., expiry)| expiry)));
            }
            (Event::Remove(kind, field), Some((_, fields, expiry)))
                if fields.contains_key(&field) =>
            {
                self.overwrite(|value_type, other| value_type == kind && other != field);
                self.writes.extend((fields.len() > 1).then_some((id, kind, id, expiry)));
            }
            (Event::Set, _) => {
                self.overwrite(|_, _| false);
                self.writes.insert((id, ValueType::PLAIN, id, NEVER));
            }
            (Event::Delete | Event::NativeDelete, _) => self.overwrite(|_, _| false),
            (Event::Expire(new), Some((kind, _, old))) if new != old => {
                let (_, _, value, _) = self
                    .latest()
                    .into_iter()
                    .find(|(_, value_type, ..)| *value_type == kind)
                    .unwrap();
                self.overwrite(|value_type, _| value_type == kind);
                self.outdated.remove(&value);
                self.writes.insert((id, kind, value, new));
            }
            _ => {}
        }
    }
}

/// Events with their replicas. Each history prefers one type, so that few commands fail with `WRONGTYPE`.
fn histories() -> impl Strategy<Value = Vec<(usize, Event)>> {
    let preferring = |usual, rare, sets| {
        let field = || (prop_oneof![9 => Just(usual), 1 => Just(rare)], 0..4_u8);
        let event = prop_oneof![
            10 => field().prop_map(|(kind, field)| Event::Add(kind, field)),
            4 => field().prop_map(|(kind, field)| Event::Remove(kind, field)),
            sets => Just(Event::Set),
            2 => Just(Event::Delete),
            2 => Just(Event::NativeDelete),
            3 => prop::sample::select(vec![1_000, 2_000, NEVER]).prop_map(Event::Expire),
            8 => (0..3_usize).prop_map(Event::Receive),
            3 => Just(Event::Agree),
            4 => Just(Event::Purge),
        ];
        prop::collection::vec((0..3_usize, event), 1..60)
    };
    prop_oneof![
        preferring(ValueType::Hash, ValueType::Set, 1),
        preferring(ValueType::Hash, ValueType::Set, 8),
        preferring(ValueType::Set, ValueType::Hash, 1)
    ]
}

impl Replicas {
    fn apply(&mut self, replica: usize, id: usize, event: Event) {
        match event {
            Event::Add(ValueType::Hash, field) => {
                self.run(replica, &format!("hset k {field} {id}"))
            }
            Event::Add(_, member) => self.run(replica, &format!("sadd k {member}")),
            Event::Remove(ValueType::Hash, field) => self.run(replica, &format!("hdel k {field}")),
            Event::Remove(_, member) => self.run(replica, &format!("srem k {member}")),
            Event::Set => self.run(replica, &format!("set k {id}")),
            Event::Delete => self.run(replica, "del k"),
            Event::NativeDelete if id.is_multiple_of(2) => self.delete_with_context(replica),
            Event::NativeDelete => self.delete_natively(replica),
            Event::Expire(NEVER) => self.run(replica, "persist k"),
            Event::Expire(expiry) => self.run(replica, &format!("pexpireat k {expiry}")),
            Event::Receive(from) => self.send(from, replica),
            Event::Agree => self.agree_on_frontier(),
            Event::Purge => drop(self.purge(replica)),
        }
    }

    fn replay(history: Vec<(usize, Event)>) -> Self {
        let mut replicas = Self::new();
        for (id, (replica, event)) in history.into_iter().enumerate() {
            replicas.apply(replica, id, event);
        }
        replicas
    }

    fn observed(&self, replica: usize) -> (String, Option<WallTime>) {
        let cell = self.shown(replica);
        (describe(&cell), cell.expires_at)
    }
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn replicas_show_an_observed_remove_map(history in histories()) {
        let (mut replicas, mut models) = (Replicas::new(), <[Model; 3]>::default());
        for (id, (replica, event)) in history.into_iter().chain([(0, Event::Agree)]).enumerate() {
            replicas.apply(replica, id, event);
            let messages = match event {
                Event::Receive(from) => vec![(from, replica)],
                Event::Agree => vec![(0, 1), (1, 2), (2, 0), (0, 1)],
                _ => Vec::new(),
            };
            for (from, to) in messages {
                let sent = models[from].clone();
                models[to].join(sent);
            }
            models[replica].apply(id, event);
            prop_assert_eq!(replicas.observed(replica), models[replica].expected(), "event {}", id);
        }
    }

    #[test]
    fn order_and_repetition_of_joins_do_not_matter(
        history in histories(),
        order in Just(vec![0_usize, 0, 1, 1, 2, 2]).prop_shuffle(),
    ) {
        let replicas = Replicas::replay(history);
        let [once, shuffled] = [vec![0, 1, 2], order].map(|order| {
            let mut joined = Record::empty(Conflict::Siblings);
            order.into_iter().for_each(|replica| joined.join(&replicas.stored[replica]));
            (joined.encode(), Merged::new(&joined, at(0)).cell)
        });
        prop_assert_eq!(once, shuffled);
    }

    #[test]
    fn native_siblings_written_again_show_the_same(writes in prop::collection::vec((0..3u8, prop::option::of(1..4u64)), 1..6)) {
        let mut source = Replicas::new();
        for (value, seconds) in writes {
            let put = Update::Put(CellBody::Value(value.to_string().into()), seconds.map(|seconds| at(seconds * 1_000)));
            source.clock += 1;
            source.store(0, put, &Context::new(0));
        }
        let mut values = portable(&source.stored[0], at(1_500));
        values.sort_by_key(|(dot, cell)| (cell.timestamp, *dot));
        let mut copy = Replicas::new();
        for (_, cell) in values {
            copy.clock += 1;
            copy.store(0, Update::Put(cell.body, cell.expires_at), &Context::new(0));
        }
        for clock in [1_500, 2_500, 3_500] {
            source.clock = clock;
            copy.clock = clock;
            prop_assert_eq!(copy.observed(0), source.observed(0));
        }
    }

    #[test]
    fn portable_values_written_again_show_the_same(history in histories()) {
        let (mut source, mut copy) = (Replicas::replay(history), Replicas::new());
        source.repair();
        let mut values = portable(&source.stored[0], at(source.clock));
        values.sort_by_key(|(dot, cell)| (cell.timestamp, *dot));
        for (_, cell) in values {
            let (value_type, data) = cell.body.typed_value().unwrap();
            prop_assert!(is_valid(value_type, data));
            let body = CellBody::of_type(value_type, data.clone());
            copy.store(0, Update::Put(body, cell.expires_at), &Context::new(0));
        }
        for clock in [500, 1_500, 2_500] {
            (source.clock, copy.clock) = (clock, clock);
            prop_assert_eq!(copy.observed(0), source.observed(0));
        }
    }
}
