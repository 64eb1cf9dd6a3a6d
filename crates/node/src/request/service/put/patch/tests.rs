//! Patches in each kind of keyspace, on the only node of a cluster.

use std::time::Duration;

use atoll_protocol::ids::{DirectoryId, KeyspaceId};
use atoll_protocol::keyspace::{Conflict, Keyspace};
use atoll_protocol::patch::{Patch, Rejection};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{CellBody, Record};
use atoll_protocol::serial::{Action, Change, Outcome};
use atoll_protocol::topology::{DirectoryVersion, Edit, KeyspaceSettings, SectionEdit};
use atoll_protocol::version::Context;
use atoll_protocol::wire::ErrorCode;
use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use crate::deps::Deps;
use crate::deps::tests::first_of;
use crate::request::changes::{Decided, KeyChange, KeyChanges};
use crate::request::coordinator::tests::{coordinator, requests};
use crate::request::coordinator::{Answered, Coordinator, Get, Put, answer_of};

const HOUR: Duration = Duration::from_hours(1);
const INCREMENT: &str = r#"[{"op":"increment","path":"/n","value":1}]"#;
const ONE_NODE: &str = "cluster = 'demo'\npartitions = 256\n[[dc]]\nname = 'eu'\nreplication_factor = 1\n[[node]]\nid = 'eu-1'\ndc = 'eu'\nrack = 'a'\n";

/// A node with a keyspace of each kind, named after it. They have a default TTL, and a limit of 64 bytes.
struct Bench {
    deps: Deps,
    coordinator: Coordinator,
    changes: KeyChanges,
    _folder: TempDir,
}

impl Bench {
    fn at(version: ClusterVersion) -> Self {
        let folder = TempDir::new().unwrap();
        let deps = first_of(&folder, ONE_NODE);
        let (cluster, first) = (&deps.cluster, deps.cluster.view().topology.clone());
        for (name, id, conflict) in [
            ("serial", KeyspaceId(6).to_serial(), Conflict::Lww),
            ("siblings", KeyspaceId(7), Conflict::Siblings),
            ("lww", KeyspaceId(8), Conflict::Lww),
            ("merged", KeyspaceId(9), Conflict::Siblings),
        ] {
            let (name, ttl, default) =
                (name.parse().unwrap(), Some(HOUR), Keyspace::default_for(&first));
            let keyspace = Keyspace { id, name, conflict, ttl, record_bytes_max: 64, ..default };
            cluster.change_keyspaces(|keyspaces| keyspaces.insert_new(keyspace)).unwrap();
        }
        let mut settings = KeyspaceSettings::default();
        settings.data_types = Some(true);
        let directory = DirectoryVersion { id: DirectoryId(7), generation: 0 };
        let edits = [
            Edit::Directories(first.node_indices().map(|node| (node, directory)).collect()),
            SectionEdit::Finalize { version }.to_edit(),
            Edit::for_extended_settings(KeyspaceId(9), &settings).unwrap(),
        ];
        cluster.change_topology(first.after(&edits).unwrap()).unwrap();
        let coordinator = coordinator(&folder, &deps);
        let changes = KeyChanges::new(&deps, &coordinator, HOUR);
        Self { deps, coordinator, changes, _folder: folder }
    }

    fn key_in(&self, keyspace: &str) -> Target {
        Target::locate(&self.deps.cluster, &keyspace.parse().unwrap(), "k".into()).unwrap()
    }

    /// Begins a patch that may create its key.
    fn patch(&self, keyspace: &str, text: &str) -> Answered<Decided> {
        let patch = Patch::json(text).unwrap().create();
        let (change, value) = (Change::always(Action::from(&patch)), patch.text().clone());
        let Get { level, deadline, arrival, .. } = requests(&self.deps, None).0;
        let target = self.key_in(keyspace);
        let request = KeyChange { target, level, change, value, hops: 0, deadline, arrival };
        answer_of(|answer| self.changes.change(request, answer))
    }

    /// Puts a value in `siblings`, with the context of a patch's reply.
    async fn put_after(&self, decided: &Decided, value: &'static str) {
        let target = self.key_in("siblings");
        let context = Context::decode(&decided.reply.acknowledged.context, target.stored.binding());
        let (context, body) = (context.unwrap(), CellBody::Value(value.into()));
        let put = Put { target, body, context, level: Level::One, ..requests(&self.deps, None).1 };
        answer_of(|answer| self.coordinator.put(put, answer)).await.unwrap().unwrap();
    }

    async fn read(&self, keyspace: &str) -> Record {
        let get = Get { target: self.key_in(keyspace), ..requests(&self.deps, None).0 };
        self.coordinator.await_get(get).await.unwrap().record
    }
}

#[tokio::test]
async fn each_kind_of_keyspace_refuses_what_it_cannot_keep() {
    let bench = Bench::at(ClusterVersion::V8);
    let (always, present) = (Precondition::Always, Precondition::Present);
    for (keyspace, condition, text, cause) in [
        ("serial", present, INCREMENT, None),
        ("serial", always, "[{}]", Some("`op` is missing")),
        ("siblings", always, "{}", None),
        ("siblings", always, INCREMENT, Some("a JSON Patch needs a serial keyspace")),
        ("siblings", present, "{}", Some("a condition needs a serial keyspace")),
        ("lww", always, "{}", Some("is of the kind lww")),
        ("merged", always, "{}", Some("is of the kind merged")),
    ] {
        match (check_patch(&bench.key_in(keyspace), condition, text.as_bytes()), cause) {
            (Ok(()), None) => {}
            (Err(Failure::Invalid(invalid)), Some(cause))
                if invalid.to_string().contains(cause) => {}
            other => panic!("{keyspace}: {other:?}"),
        }
    }
    let forwarded = bench.patch("merged", "{}").await.unwrap().err().unwrap();
    assert!(forwarded.to_string().contains("is of the kind merged"), "{forwarded}");
}

#[tokio::test]
async fn a_patch_is_refused_until_the_upgrade_is_finalized() {
    let bench = Bench::at(ClusterVersion::V7);
    for keyspace in ["serial", "siblings"] {
        let refusal =
            check_patch(&bench.key_in(keyspace), Precondition::Always, b"{}").unwrap_err();
        assert_eq!(refusal.code(), Some(ErrorCode::Unsupported));
    }
}

#[tokio::test]
async fn concurrent_increments_share_a_round_and_each_get_their_value() {
    let bench = Bench::at(ClusterVersion::V8);
    let sent: Vec<_> = (0..16).map(|_| bench.patch("serial", INCREMENT)).collect();
    let mut versions = Vec::new();
    for (sum, answered) in (1..).zip(sent) {
        let decided = answered.await.unwrap().unwrap();
        assert_eq!(decided.patched_value(), format!(r#"{{"n":{sum}}}"#));
        let Outcome::Applied(version) = decided.reply.outcome else { panic!("{sum} has failed") };
        versions.push(version.0);
    }
    assert_eq!(versions[15] - versions[0], 15, "one round reads the clock once");
}

#[tokio::test]
async fn a_patch_has_the_limit_and_the_default_ttl_of_its_keyspace() {
    let bench = Bench::at(ClusterVersion::V8);
    for keyspace in ["serial", "siblings"] {
        let expiry = async || bench.read(keyspace).await.cells().next().unwrap().1.expires_at;
        bench.patch(keyspace, "{}").await.unwrap().unwrap();
        let created = expiry().await;
        let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(56));
        let refused = bench.patch(keyspace, &long).await.unwrap().unwrap();
        let rejection = Rejection::TooLarge { limit: 64, got: 65 };
        assert_eq!(refused.reply.outcome, Outcome::PatchFailed(rejection));
        assert_eq!(refused.patched_value(), Bytes::new());
        let decided = bench.patch(keyspace, r#"{"b":1}"#).await.unwrap().unwrap();
        assert_eq!(decided.patched_value(), r#"{"b":1}"#);
        assert!(created.is_some() && expiry().await == created, "{keyspace}");
    }
}

#[tokio::test]
async fn the_context_of_a_patch_covers_only_the_value_that_it_returns() {
    let bench = Bench::at(ClusterVersion::V8);
    let [first, second] = [r#"{"a":1}"#, r#"{"b":1}"#].map(|text| bench.patch("siblings", text));
    let (first, second) = (first.await.unwrap().unwrap(), second.await.unwrap().unwrap());
    assert_eq!(first.patched_value(), r#"{"a":1}"#);
    assert_eq!(second.patched_value(), r#"{"a":1,"b":1}"#);
    assert_eq!(bench.read("siblings").await.sibling_count(), 1);

    bench.put_after(&first, r#"{"a":2}"#).await;
    let before = bench.read("siblings").await;
    let refused = bench.patch("siblings", "{}").await.unwrap().unwrap();
    assert_eq!(refused.reply.outcome, Outcome::PatchFailed(Rejection::Siblings(2)));
    assert_eq!(bench.read("siblings").await, before);
    bench.put_after(&refused, r#"{"a":3}"#).await;
    assert_eq!(bench.read("siblings").await.sibling_count(), 3);
}
