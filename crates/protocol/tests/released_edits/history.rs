//! A reproducible sequence of topology edits. It uses only the public API of release 0.1.1.

use std::time::Duration;

use atoll_protocol::ids::{DirectoryId, Epoch, KeyspaceId, Name, NodeIndex};
use atoll_protocol::scale::{Rules, ScaleEdit};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{
    Bandwidth, Database, DatabaseEdit, DatabaseModes, DefaultAccess, DirectoryVersion, Edit,
    InternalEdit, KeyspaceEdit, LinkChange, Loss, PasswordEdit, PasswordHash, Refusal, Right,
    SectionEdit, Topology, TopologyFile,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const FOUNDER: &str = r#"cluster = "c"
    partitions = 16
    dc = [{ name = "eu" }]
    node = [{ id = "first", dc = "eu", rack = "a", address = "first:1" }]"#;

const DCS: [&str; 3] = ["eu", "us", "ap"];

type Step = fn(&mut History);

/// The phases of a history, ordered by the document version that their edits need, so that every version gets written.
const STEPS: [(&str, Step); 8] = [
    ("nodes", History::change_nodes),
    ("factors", History::change_factors),
    ("scaling", History::change_scaling),
    ("keyspaces", History::change_keyspaces),
    ("losses", History::lose_node),
    ("passwords", History::change_passwords),
    ("databases", History::change_databases),
    ("sections", History::change_sections),
];

struct History {
    topology: Topology,
    random: u64,
    /// A running hash of all topology documents produced so far.
    digest: u64,
    applied: usize,
    refused: usize,
}

/// Runs the history of `seed`, and returns one line per phase.
pub(crate) fn digests(seed: u64) -> String {
    let topology = TopologyFile::read(FOUNDER).unwrap();
    let mut history = History { topology, random: seed, digest: 0, applied: 0, refused: 0 };
    history.record_directory(NodeIndex(0));
    // Add the datacenters one after the other, so that most voters stay in the first.
    for dc in DCS {
        history.propose(Edit::AddDc { dc: name(dc) });
        (0..history.pick([2, 3, 4])).for_each(|_| history.add_node(dc));
    }
    let mut lines = history.line(seed, "growth");
    for (phase, step) in STEPS {
        (0..8).for_each(|_| step(&mut history));
        lines += &history.line(seed, phase);
    }
    for _ in 0..80 {
        history.pick(STEPS).1(&mut history);
    }
    lines + &history.line(seed, "mixed")
}

impl History {
    fn add_node(&mut self, dc: &str) {
        let node = name(&format!("n{}", self.topology.nodes().len()));
        let (rack, capacity) = (name(self.pick(["a", "b", "c"])), self.pick([50, 100, 100, 200]));
        let address = format!("{node}:1");
        self.propose(Edit::Add { node: node.clone(), dc: name(dc), rack, address, capacity });
        if let Some((index, _)) = self.topology.node_by_name(&node) {
            self.record_directory(index);
        }
        self.move_partitions();
    }

    fn record_directory(&mut self, node: NodeIndex) {
        let directory = DirectoryVersion { id: DirectoryId(self.next()), generation: 0 };
        self.propose(Edit::Directories(vec![(node, directory)]));
    }

    /// Completes the pending moves, except that some are rolled back.
    fn move_partitions(&mut self) {
        self.propose(Edit::Join(self.topology.moves().map(|(place, _)| place).collect()));
        let joint =
            self.topology.moves().filter_map(|(place, change)| Some((place, change.joint()?)));
        let mut joint: Vec<_> = joint.collect();
        if self.pick([true, false, false, false]) {
            self.propose(Edit::TakeBack(joint.split_off(joint.len() / 2)));
        }
        self.propose(Edit::Settle(joint));
    }

    fn change_nodes(&mut self) {
        let ((index, node), dc) = (self.member(), self.pick(DCS));
        let (capacity, epoch) = (self.pick([0, 30, 100, 250]), self.topology.epoch().0);
        match self.next() % 9 {
            0 => self.add_node(dc),
            1 => self.record_directory(index),
            2 => self.propose(Edit::Move { node, address: format!("moved{epoch}:1") }),
            3 => self.propose_one([Edit::Pause, Edit::Resume]),
            4 => self.propose(Edit::Revert { to: Epoch(epoch - 3) }),
            5 => self.move_partitions(),
            6 => self.record(self.topology.forced(&[node], &[], self.random)),
            _ => self.propose(Edit::Weigh { node, capacity }),
        }
    }

    fn lose_node(&mut self) {
        let ((index, node), dc) = (self.member(), self.pick(DCS));
        let shrinking = self.topology.node(index).unwrap().dc;
        let loss = Loss { nodes: vec![node.clone()], keyspaces: vec![(self.keyspace(), 3)] };
        self.propose_one(
            [
                InternalEdit::RecordLoss(loss),
                InternalEdit::AcknowledgeLosses,
                InternalEdit::BeginShrinking(shrinking),
                InternalEdit::MarkRevert,
            ]
            .map(Edit::Internal),
        );
        let drain = Edit::Weigh { node: node.clone(), capacity: 0 };
        self.propose_one([drain, Edit::Lose { node: node.clone() }]);
        self.propose(Edit::Internal(InternalEdit::Retire(index)));
        self.add_node(dc);
        self.propose(Edit::Remove { node });
        self.propose(Edit::Internal(InternalEdit::EndShrinking(shrinking)));
    }

    fn change_factors(&mut self) {
        let keyspace = self.keyspace();
        let factors = DCS.map(|dc| (name(dc), self.pick([0, 1, 2, 3]))).to_vec();
        self.propose(Edit::Replicate { keyspace, factors });
        self.propose(Edit::JoinKeyspace(keyspace));
        let since = self.topology.epoch();
        self.propose_one([
            Edit::SettleKeyspace(keyspace, since),
            Edit::TakeBackKeyspace(keyspace, since),
        ]);
    }

    fn change_scaling(&mut self) {
        let (dc, at, why) = (name(self.pick(DCS)), self.now(), "load".to_owned());
        let scale = |edit| Edit::Scale { dc: dc.clone(), edit };
        self.propose(scale(ScaleEdit::Rules(Rules::default())));
        self.propose_one([
            scale(ScaleEdit::Order { seen: 0, racks: vec![name("a")], at, why: why.clone() }),
            scale(ScaleEdit::GiveUp { request: 1, at, why: why.clone() }),
            scale(ScaleEdit::Pause(why)),
            scale(ScaleEdit::Resume),
            Edit::Internal(InternalEdit::EndScaling(dc.clone())),
        ]);
    }

    fn change_keyspaces(&mut self) {
        let (keyspace, client) = (self.keyspace(), self.client());
        let right = self.pick([Right::Read, Right::Write, Right::Administer]);
        let edit = self.pick([
            KeyspaceEdit::Ttl(Some(Duration::from_secs(90))),
            KeyspaceEdit::RecordBytesMax(4321),
            KeyspaceEdit::Grant(client.clone(), right),
            KeyspaceEdit::Revoke(client.clone()),
            KeyspaceEdit::Open,
            KeyspaceEdit::Drop(self.now()),
            KeyspaceEdit::Name(client),
            KeyspaceEdit::Erase,
        ]);
        self.propose(Edit::Keyspace { keyspace, edit });
    }

    fn change_passwords(&mut self) {
        let (name, hash) = (self.client(), PasswordHash([self.next().to_le_bytes()[0]; 32]));
        let oldest = self.topology.passwords_of(&name).first().copied();
        let edit = match self.next() % 3 {
            0 => PasswordEdit::Revoke { name, id: self.pick([None, oldest]) },
            _ => PasswordEdit::Create { name, hash, created: self.now() },
        };
        self.propose(Edit::Internal(InternalEdit::Password(edit)));
    }

    fn change_databases(&mut self) {
        let (number, keyspace) = (self.pick([0, 1, 7]), self.keyspace());
        let set = DatabaseEdit::Set(Database { number, keyspace, modes: DatabaseModes::default() });
        let edit = self.pick([set, set, DatabaseEdit::Remove(number)]);
        self.propose(Edit::Internal(InternalEdit::Database(edit)));
    }

    fn change_sections(&mut self) {
        let ((_, node), keyspace, client) = (self.member(), self.keyspace(), self.client());
        let mut link = LinkChange::new(name("eu"), name(self.pick(["us", "ap"])));
        link.bandwidth =
            Some(self.pick([Bandwidth::Unlimited, Bandwidth::BytesPerSecond(1 << 24)]));
        link.compression = self.pick([None, Some(true), Some(false)]);
        let address = self.pick([None, Some(format!("{node}.local:1"))]);
        let access = self.pick([DefaultAccess::Open, DefaultAccess::Closed]);
        let requests_per_second = self.pick([0, 10, 500]).try_into().ok();
        let edit = self.pick([
            SectionEdit::Link(link),
            SectionEdit::LocalAddress { node, address },
            SectionEdit::DefaultAccess { access, existing: [keyspace].into() },
            SectionEdit::RateLimit { client, requests_per_second },
        ]);
        self.propose(edit.to_edit());
        let json = self.pick([
            r#"{"comment":"orders"}"#,
            r#"{"comment":""}"#,
            r#"{"pipelines":"ordered"}"#,
            r#"{"version_floor":1000}"#,
            r#"{"keep_deletions":{"secs":7200,"nanos":0}}"#,
            r#"{"keep_deletions":{"secs":3600,"nanos":0}}"#,
        ]);
        self.propose(Edit::Internal(InternalEdit::Settings { keyspace, json: json.to_owned() }));
    }

    fn propose_one<const N: usize>(&mut self, edits: [Edit; N]) {
        let edit = self.pick(edits);
        self.propose(edit);
    }

    /// Applies `edit` together with the extra edits that a proposing node adds, while random nodes appear to be down. A proposer
    /// from an early release adds none.
    fn propose(&mut self, edit: Edit) {
        let alive = self.topology.node_indices().filter(|_| !self.next().is_multiple_of(8));
        let electorate = Edit::Internal(InternalEdit::Electorate(alive.collect()));
        let edits = [edit, Edit::Scatter, Edit::Internal(InternalEdit::IgnoreRemoved), electorate];
        let count = self.pick([1, 4, 4, 4]);
        self.record(self.topology.after(&edits[..count]));
    }

    /// Records the result of an edit. The text of a refusal is ignored: releases must refuse the same edits, but may word it
    /// differently.
    fn record(&mut self, next: Result<Topology, Refusal>) {
        let Ok(next) = next else {
            self.refused += 1;
            return;
        };
        for document in [next.to_document(), next.to_client_document(), next.to_operator_document()]
        {
            self.digest = xxh3_64_with_seed(&document.unwrap(), self.digest);
        }
        self.applied += 1;
        self.topology = next;
    }

    fn line(&self, seed: u64, phase: &str) -> String {
        let Self { topology, digest, applied, refused, .. } = self;
        let format = topology.to_document().unwrap()[0];
        let count =
            |dc| topology.nodes_in(dc).filter(|node| topology.voters().contains(node)).count();
        let voters: Vec<_> = topology.dc_indices().map(count).collect();
        format!(
            "{seed} {phase:9} {digest:016x} format={format} voters={voters:?} applied={applied} refused={refused}\n"
        )
    }

    fn member(&mut self) -> (NodeIndex, Name) {
        let index = self.pick(self.topology.node_indices());
        (index, self.topology.node(index).unwrap().name.clone())
    }

    fn keyspace(&mut self) -> KeyspaceId {
        KeyspaceId(self.pick(100..104))
    }

    fn client(&mut self) -> Name {
        name(self.pick(["web", "worker"]))
    }

    fn now(&self) -> WallTime {
        WallTime::from_micros(0).after(Duration::from_secs(self.applied as u64))
    }

    fn pick<T>(&mut self, choices: impl IntoIterator<Item = T>) -> T {
        choices.into_iter().min_by_key(|_| self.next()).unwrap()
    }

    /// Uses a specified hash function, so that no change to the workspace alters the sequence.
    fn next(&mut self) -> u64 {
        self.random = xxh3_64_with_seed(b"next", self.random);
        self.random
    }
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}
