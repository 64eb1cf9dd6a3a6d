//! A data directory for tests of the parts that need one, and tests of founding and refills.

use atoll_protocol::directory::Memory;
use atoll_protocol::ids::{DirectoryId, Epoch};
use atoll_protocol::topology::{ClusterVersion, DirectoryVersion, Edit};
use atoll_protocol::wire::{Features, Hello};
use tempfile::TempDir;

use super::*;
use crate::cluster::net::fake_link::FakeLink;
use crate::deps::tests::{first_of, first_of_three};
use crate::healing::repair::RepairPacing;

const ADDED: NodeIndex = NodeIndex(3);

/// A directory that serves reads, with the peer state stored in the metadata.
pub(crate) fn serving(deps: &Deps) -> Directory {
    open(deps, ServingState::Serving, ServingState::Serving, Founding::Allowed)
}

fn open(
    deps: &Deps,
    stored: ServingState,
    standing: ServingState,
    founding: Founding,
) -> Directory {
    let (id, memory) = (DirectoryId(1), Memory::Complete);
    let opened = Opened {
        directory: OwnDirectory {
            id,
            generation: 0,
            starts: 1,
            sequence: 0,
            standing: stored,
            memory,
        },
        standing,
        origin: Origin::Used,
        resumable: None,
        lost: None,
        known_nodes: deps.meta.known_nodes().unwrap(),
    };
    let repair = Repair::new(deps, RepairPacing { cycle: Duration::MAX });
    Directory::open(deps, repair, 1, opened, founding)
}

/// The edits that add a coordinator-only node to three founders, and that record its start.
pub(crate) fn coordinator_edits() -> [Edit; 2] {
    let name = |text: &str| text.parse().unwrap();
    let address = "eu-4:1".to_owned();
    [
        Edit::Add { node: name("eu-4"), dc: name("eu"), rack: name("a"), address, capacity: 0 },
        Edit::Directories(vec![(ADDED, DirectoryVersion { id: DirectoryId(4), generation: 0 })]),
    ]
}

/// Installs the topology that follows from `edit`.
pub(crate) fn change(deps: &Deps, edit: Edit) {
    deps.cluster.change_topology(deps.cluster.view().topology.after(&[edit]).unwrap()).unwrap();
}

/// The first of three founders, in a cluster with an added node that has not started.
fn with_added_node(folder: &TempDir) -> (Deps, Directory) {
    let deps = first_of_three(folder);
    let [add, _] = coordinator_edits();
    change(&deps, add);
    let directory = serving(&deps);
    (deps, directory)
}

/// The previous release reads them after a rollback.
#[tokio::test]
async fn the_features_of_a_peer_are_stored() {
    for features in [ClusterVersion::V7.features(), Features::OWN] {
        let folder = TempDir::new().unwrap();
        let (deps, directory) = with_added_node(&folder);
        let link = FakeLink::create();
        let from = PeerLink { peer: ADDED, id: deps.peers.adopt(ADDED, link.clone()), link };
        directory.judge(&from, Introduction { features, ..directory.introduction() }).await;
        let stored = deps.meta.known_nodes().unwrap();
        assert_eq!(stored[&"eu-4".parse().unwrap()].features, features);
    }
}

#[tokio::test]
async fn a_sole_founder_that_hears_of_its_cluster_waits_without_a_time_limit() {
    let file = r#"
        cluster = "demo"
        partitions = 256
        dc = [{ name = "eu", replication_factor = 1 }]
        node = [{ id = "eu-1", dc = "eu", rack = "a" }]
    "#;
    let folder = TempDir::new().unwrap();
    let deps = first_of(&folder, file);
    let directory = serving(&deps);
    assert!(!directory.note_grown_cluster(), "its directory is not new");

    *directory.inner.hold.lock() = Hold::Founding(deps.env.mono());
    assert!(directory.note_grown_cluster(), "the wait is over, but nothing is decided yet");
    directory.apply_verdicts();
    assert!(directory.is_on_hold());

    change(&deps, Edit::Pause);
    directory.apply_verdicts();
    assert!(!directory.is_on_hold());
}

#[tokio::test]
async fn a_refill_waits_for_a_coordinator_only_node_once_it_has_started() {
    let folder = TempDir::new().unwrap();
    let (deps, directory) = with_added_node(&folder);
    let others = &directory.inner.others;
    let meet =
        |node| others.take_opinion(node, Opinion::Said(Verdict::Unknown), ServingState::Serving);
    meet(NodeIndex(1));
    meet(NodeIndex(2));
    assert!(others.have_met());
    let [_, start] = coordinator_edits();
    change(&deps, start);
    assert!(!others.have_met());
    meet(ADDED);
    assert!(others.have_met());
}

/// A peer that has lost its metadata would otherwise make this node refill, and two replicas would be incomplete.
#[tokio::test]
async fn a_directory_is_new_only_to_peers_that_have_not_accepted_it() {
    let folder = TempDir::new().unwrap();
    let (_deps, directory) = with_added_node(&folder);
    directory.inner.own.lock().origin = Origin::Blank;
    hear(&directory, Verdict::Unknown, ServingState::Serving);
    let origin = |peer| directory.introduction_to(peer).directory.origin;
    assert_eq!([NodeIndex(1), ADDED].map(origin), [Origin::Used, Origin::Blank]);

    let outdated = Opinion::Said(Verdict::Outdated { generation: 1 });
    directory.inner.others.take_opinion(ADDED, outdated, ServingState::Serving);
    directory.inner.others.expect_opinions();
    assert_eq!([NodeIndex(1), ADDED].map(origin), [Origin::Used, Origin::Blank]);
}

/// A founder with a new directory in a cluster that is declared to exist.
fn reinstalled(deps: &Deps, standing: ServingState) -> Directory {
    deps.meta.store_first_start(FirstStart::FromFile).unwrap();
    open(deps, ServingState::Unconfirmed, standing, Founding::Forbidden)
}

/// Applies the `verdict` of both other founders, which are in the state `theirs`. Returns this node's state.
fn hear(directory: &Directory, verdict: Verdict, theirs: ServingState) -> ServingState {
    for node in [NodeIndex(1), NodeIndex(2)] {
        directory.inner.others.take_opinion(node, Opinion::Said(verdict), theirs);
    }
    directory.apply_verdicts();
    directory.inner.deps.replica.standing()
}

#[tokio::test]
async fn only_a_member_ends_the_wait_of_a_reinstalled_founder() {
    // A directory that has lost only its metadata is opened as `Filling`.
    for opened in [ServingState::Undecided, ServingState::Filling] {
        let folder = TempDir::new().unwrap();
        let deps = first_of_three(&folder);
        let directory = reinstalled(&deps, opened);
        let outdated = Verdict::Outdated { generation: 1 };
        for verdict in [Verdict::Unknown, Verdict::Confirmed, outdated] {
            assert_eq!(hear(&directory, verdict, ServingState::Undecided), ServingState::Undecided);
            assert!(
                directory
                    .inner
                    .hold
                    .lock()
                    .is_active(deps.env.mono().after(FOUNDING_WAIT * 1_000_000))
            );
        }
        assert_eq!(hear(&directory, outdated, ServingState::Serving), ServingState::Filling);
    }
}

#[tokio::test]
async fn a_reinstalled_founder_is_refilled_if_the_topology_records_another_directory() {
    for (id, expected) in [(1, ServingState::Serving), (9, ServingState::Filling)] {
        let folder = TempDir::new().unwrap();
        let deps = first_of_three(&folder);
        let directory = reinstalled(&deps, ServingState::Undecided);
        let recorded = DirectoryVersion { id: DirectoryId(id), generation: 0 };
        change(&deps, Edit::Directories((0..3).map(|node| (NodeIndex(node), recorded)).collect()));
        assert_eq!(hear(&directory, Verdict::Unknown, ServingState::Filling), expected);
    }
}

#[tokio::test]
async fn a_used_directory_or_one_of_a_new_cluster_waits_for_no_member() {
    for (stored, start) in [
        (ServingState::Serving, FirstStart::FromFile),
        (ServingState::Unconfirmed, FirstStart::NewCluster),
    ] {
        let folder = TempDir::new().unwrap();
        let deps = first_of_three(&folder);
        deps.meta.store_first_start(start).unwrap();
        assert!(!open(&deps, stored, ServingState::Undecided, Founding::Forbidden).is_on_hold());
    }
}

#[tokio::test]
async fn a_late_founder_joins_a_cluster_that_has_formed_without_it() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    let directory = reinstalled(&deps, ServingState::Undecided);
    let unknown = Opinion::Said(Verdict::Unknown);
    directory.inner.others.take_opinion(NodeIndex(1), unknown, ServingState::Serving);
    directory.apply_verdicts();
    assert!(directory.awaits_cluster());
    assert_eq!(hear(&directory, Verdict::Unknown, ServingState::Serving), ServingState::Serving);
}

/// One of three founders, with a new directory and default settings, after [`FOUNDING_WAIT`].
fn after_its_wait(deps: &Deps) -> Directory {
    deps.meta.store_first_start(FirstStart::FromFile).unwrap();
    let directory =
        open(deps, ServingState::Unconfirmed, ServingState::Undecided, Founding::Allowed);
    if let Hold::Founding(until) | Hold::Meeting(until) = &mut *directory.inner.hold.lock() {
        *until = deps.env.mono();
    }
    directory
}

#[tokio::test]
async fn an_empty_founder_waits_for_a_member_or_for_every_founder() {
    use ServingState::{Filling, Serving, Undecided};
    let new = Opinion::Said(Verdict::Unknown);
    let outdated = Opinion::Said(Verdict::Outdated { generation: 1 });
    // The second founder is as empty. Columns: the third one's verdict and state, and the expected state.
    for (opinion, theirs, expected) in [
        (Opinion::Unreachable, Undecided, Undecided),
        (outdated, Undecided, Undecided),
        (outdated, Serving, Filling),
        (new, Undecided, Serving),
        (new, Serving, Serving),
    ] {
        let folder = TempDir::new().unwrap();
        let deps = first_of_three(&folder);
        let directory = after_its_wait(&deps);
        directory.inner.others.take_opinion(NodeIndex(1), new, Undecided);
        directory.inner.others.take_opinion(NodeIndex(2), opinion, theirs);
        directory.apply_verdicts();
        assert_eq!(deps.replica.standing(), expected, "{opinion:?} {theirs:?}");
        assert_eq!(directory.awaits_cluster(), expected == Undecided);
    }
}

#[tokio::test]
async fn a_declared_cluster_ends_the_wait_of_a_directory_that_was_started_before() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    assert!(after_its_wait(&deps).is_on_hold());
    let declared =
        open(&deps, ServingState::Unconfirmed, ServingState::Undecided, Founding::Declared);
    assert!(!declared.is_on_hold());
}

#[tokio::test]
async fn an_emptied_founder_is_refilled_although_only_emptied_peers_have_judged_it() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    let directory = after_its_wait(&deps);
    let recorded = DirectoryVersion { id: DirectoryId(9), generation: 0 };
    change(&deps, Edit::Directories((0..3).map(|node| (NodeIndex(node), recorded)).collect()));
    assert_eq!(hear(&directory, Verdict::Unknown, ServingState::Filling), ServingState::Filling);
}

/// The hello of a node of 0.1.3.
fn too_old(epoch: u64) -> Hello {
    let mut hello = Hello::unsent(Epoch(epoch));
    hello.features = ClusterVersion::V6.features();
    hello
}

#[tokio::test]
async fn a_refused_member_holds_a_founder_until_it_has_the_topology() {
    for stored in [ServingState::Unconfirmed, ServingState::Serving] {
        for refused in ["eu-3", "added"] {
            let folder = TempDir::new().unwrap();
            let deps = first_of_three(&folder);
            deps.meta.store_first_start(FirstStart::FromFile).unwrap();
            let start = || open(&deps, stored, ServingState::Undecided, Founding::Allowed);
            start().note_too_old(&refused.parse().unwrap(), &too_old(2)).await;

            let restarted = start();
            for founder in [NodeIndex(1), NodeIndex(2)] {
                restarted.note_upgraded(founder).await;
            }
            hear(&restarted, Verdict::Unknown, ServingState::Undecided);
            assert!(restarted.awaits_cluster() && restarted.is_on_hold(), "{stored:?} {refused}");
            assert!(restarted.hold_reason().contains("release-too-old"));

            change(&deps, Edit::Pause);
            restarted.apply_verdicts();
            assert!(!restarted.awaits_cluster());
        }
    }
}

#[tokio::test]
async fn a_refused_founder_at_epoch_1_holds_only_until_its_upgrade() {
    for (stored, is_founding, is_held) in [
        (ServingState::Unconfirmed, true, true),
        (ServingState::Serving, false, true),
        (ServingState::Serving, true, false),
    ] {
        let folder = TempDir::new().unwrap();
        let deps = first_of_three(&folder);
        deps.meta.store_first_start(FirstStart::FromFile).unwrap();
        let start = || open(&deps, stored, ServingState::Undecided, Founding::Allowed);
        let mut hello = too_old(1);
        hello.is_founding = is_founding;
        start().note_too_old(&"eu-3".parse().unwrap(), &hello).await;

        let restarted = start();
        assert_eq!(restarted.awaits_cluster(), is_held, "{stored:?} {is_founding}");
        restarted.note_upgraded(NodeIndex(2)).await;
        restarted.apply_verdicts();
        assert!(!restarted.awaits_cluster() && !start().awaits_cluster());
    }
}

#[tokio::test]
async fn a_new_founder_waits_for_a_peer_that_it_has_refused_as_too_old() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    deps.meta.store_first_start(FirstStart::FromFile).unwrap();
    let directory = serving(&deps);
    assert!(!directory.is_on_hold());
    directory.note_too_old(&"eu-3".parse().unwrap(), &Hello::unsent(Epoch(5))).await;
    assert!(directory.is_on_hold());
    assert_eq!(deps.meta.refused_peers().unwrap().len(), 1);
}
