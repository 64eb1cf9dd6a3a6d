//! Tests of behaviour that cannot be compared with a real Redis server. They use one key on three replicas, and deliver each
//! message explicitly.

mod collection;
mod data_types;
mod deletions;
mod expiry;
mod laws;
mod records;
mod rules;
mod siblings;

use bytes::Bytes;

use super::*;
use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::purge::{PurgeFrontier, Trimmed};
use crate::record::{Cell, CellBody, Record, ValueType};
use crate::redis::{NoScripts, Operation, Script, ScriptEngine, Step};
use crate::time::WallTime;
use crate::topology::{ClusterVersion, IfAbsent};
use crate::version::{Context, Dot, Timestamp};

const AVAILABLE: Rules =
    Rules { kind: Kind::Siblings, if_absent: IfAbsent::Refuse, bytes_max: 100, default_ttl: None };

struct Replicas {
    stored: [Record; 3],
    frontier: PurgeFrontier,
    /// The time in milliseconds, which also serves as the counter of the last dot.
    clock: u64,
    /// The version in which merged keys are written.
    cluster: ClusterVersion,
}

fn words(line: &str) -> Vec<Bytes> {
    line.split_whitespace().map(|word| word.to_owned().into()).collect()
}

pub(crate) fn command(line: &str) -> Operation {
    Operation::Single(Step::Command(words(line)))
}

fn at(millis: u64) -> WallTime {
    WallTime::from_micros(millis * 1_000)
}

/// The type and elements of a cell, separated by spaces.
fn describe(cell: &Cell) -> String {
    let Some((value_type, data)) = cell.body.typed_value() else { return "none".to_owned() };
    let elements = if value_type.is_collection() {
        elements_of(data.clone()).unwrap()
    } else {
        vec![data.clone()]
    };
    format!("{} {}", value_type.name(), elements.join(&b' ').escape_ascii())
}

impl Replicas {
    fn new() -> Self {
        Self {
            stored: [Conflict::Siblings; 3].map(Record::empty),
            frontier: PurgeFrontier::default(),
            clock: 0,
            cluster: ClusterVersion::LATEST,
        }
    }

    /// Creates replicas that all hold the result of the semicolon-separated commands in `lines`.
    fn after(lines: &str) -> Self {
        let mut replicas = Self::new();
        replicas.run(0, lines);
        replicas.repair();
        replicas
    }

    fn shown(&self, replica: usize) -> Cell {
        Merged::new(&self.stored[replica], at(self.clock)).cell
    }

    /// Runs the semicolon-separated commands in `lines` on a replica's record, and returns the resulting update without storing
    /// it.
    fn prepare(&self, replica: usize, lines: &str) -> (Update, Context) {
        let merged = Merged::new(&self.stored[replica], at(self.clock));
        let mut key = Key::new(&merged.cell, AVAILABLE, at(self.clock));
        key.run(&lines.split(';').map(command).collect::<Vec<_>>(), AVAILABLE, &NoScripts);
        (merged.update(&key), self.stored[replica].context(0))
    }

    fn store(&mut self, replica: usize, update: Update, context: &Context) {
        self.clock += 1;
        let (record, now) = (&mut self.stored[replica], at(self.clock));
        match update {
            Update::None => {}
            Update::Touch(until) => drop(record.extend(now, until)),
            Update::Put(body, expires_at) => {
                let incarnation =
                    record.actor_of(Incarnation(replica as u64 + 1), context).unwrap();
                let cell = Cell { timestamp: Timestamp(now.as_micros()), expires_at, body };
                record.apply_put(Dot { incarnation, counter: self.clock }, cell, context);
            }
        }
    }

    fn run(&mut self, replica: usize, lines: &str) {
        let (update, context) = self.prepare(replica, lines);
        self.store(replica, update, &context);
    }

    fn put_natively(&mut self, replica: usize, value: &str) {
        let context = self.stored[replica].context(0);
        self.store(replica, Update::Put(CellBody::Value(value.to_owned().into()), None), &context);
    }

    /// Deletes the key as Atoll's own API does from cluster version 3 on: the deletion stores its context.
    fn delete_with_context(&mut self, replica: usize) {
        let context = self.stored[replica].context(0);
        self.store(replica, Update::Put(CellBody::deletion_of(&context), None), &context);
    }

    /// Deletes the key as Atoll's own API does before cluster version 3: with a plain tombstone.
    fn delete_natively(&mut self, replica: usize) {
        let context = self.stored[replica].context(0);
        self.store(replica, Update::Put(CellBody::Tombstone, None), &context);
    }

    fn send(&mut self, from: usize, to: usize) {
        let mut incoming = Record::decode(self.stored[from].encode()).unwrap();
        self.frontier.strip(&mut incoming, &self.stored[to]);
        if incoming.sibling_count() > 0 {
            self.stored[to].join(&incoming);
        }
    }

    fn repair(&mut self) {
        for (from, to) in [(1, 0), (2, 0), (0, 1), (0, 2)] {
            self.send(from, to);
        }
    }

    fn agree_on_frontier(&mut self) {
        self.repair();
        self.frontier.join(&PurgeFrontier::at(at(self.clock)));
        for (incarnation, counter) in self.stored[0].counters() {
            self.frontier.raise(incarnation, counter);
        }
    }

    fn purge(&mut self, replica: usize) -> Trimmed {
        self.frontier.trim(&mut self.stored[replica], None)
    }

    #[track_caller]
    fn assert_converges_to(&mut self, expected: &str) {
        self.repair();
        assert_eq!(describe(&self.shown(0)), expected);
        assert!(self.stored.iter().all(|record| *record == self.stored[0]));
    }
}
