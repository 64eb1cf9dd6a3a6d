//! Catch-ups beside full replicas, restored snapshots and repaired tables.

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{DirectoryId, Incarnation};
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::topology::{ClusterVersion, DirectoryVersion, Edit, SectionEdit};

use super::*;
use crate::deps::tests::first_of;
use crate::healing::data_dir::tests::change;
use crate::store::frontiers::FrontierStore;

const PEER: NodeIndex = NodeIndex(1);
const PLACE: (atoll_protocol::ids::KeyspaceId, Partition) = (DEFAULT_KEYSPACE_ID, Partition(0));

const TOPOLOGY: &str = r#"
cluster = "pair"
partitions = 1
dc = [{ name = "eu", replication_factor = 2 }]
node = [{ id = "eu-1", dc = "eu", rack = "a" }, { id = "eu-2", dc = "eu", rack = "b" }]
"#;

/// One of two replicas. Each takes the other for [`PEER`].
struct Side {
    deps: Deps,
    repair: Repair,
    link: Arc<FakeLink>,
    _folder: TempDir,
}

impl Side {
    fn new() -> Self {
        let (folder, link) = (TempDir::new().unwrap(), FakeLink::create());
        let deps = first_of(&folder, TOPOLOGY);
        deps.peers.adopt(PEER, link.clone());
        let repair = Repair::new(&deps, RepairPacing { cycle: Duration::MAX });
        Self { deps, repair, link, _folder: folder }
    }

    fn pair() -> [Self; 2] {
        [Self::new(), Self::new()]
    }

    /// Stores write number `counter` under `name`.
    async fn put(&self, name: &str, counter: u64) {
        let record = foreign_write(counter, CellBody::Value("v".into()));
        self.deps.replica.apply(key(name), record).await.unwrap();
    }

    fn has(&self, name: &str) -> bool {
        self.deps.replica.read_encoded(&key(name), ReadSource::Disk).unwrap().is_some()
    }

    /// Adopts a frontier that covers the writes up to number 9.
    async fn cover(&self) {
        self.deps.frontiers.adopt(vec![(PLACE, frontier())], || Ok(())).await.unwrap();
    }

    fn finalize(&self, version: ClusterVersion) {
        let directory = |node: NodeIndex| {
            (node, DirectoryVersion { id: DirectoryId(u64::from(node.0) + 1), generation: 0 })
        };
        change(&self.deps, Edit::Directories([NodeIndex(0), PEER].map(directory).into()));
        change(&self.deps, SectionEdit::Finalize { version }.to_edit());
    }

    /// Does to the frontiers what the repair of a file does that has lost the key `name`.
    async fn lose(&self, name: &str, recoveries: &[Recovery]) {
        let mut state = Uncovering::default();
        state.keyspaces.insert(DEFAULT_KEYSPACE_ID);
        self.repair.reduce_frontiers(&range_of(name), recoveries, &mut state).await.unwrap();
    }

    /// Runs `work` against `peer`, which stores no record if it reports a full disk. Returns its result, and whether the peer
    /// was told to forget cells.
    async fn with<T>(&self, peer: &Self, work: impl Future<Output = T>) -> (T, bool) {
        let mut is_told = false;
        let answer = async |request: PeerRequest, payload: Bytes| {
            let PeerRequest::Tree(request) = request else { panic!("unexpected: {request:?}") };
            is_told |= matches!(request, RepairRequest::Forget { .. });
            if matches!(request, RepairRequest::Store { .. }) && peer.deps.replica.is_refusing() {
                let failure = Failure::Storage { detail: "the disk is full".to_owned() };
                return (PeerReply::Failed(failure), Bytes::new());
            }
            let (reply, payload) = peer.repair.answer(PEER, request, payload).await.unwrap();
            (PeerReply::Tree(reply), payload)
        };
        let result = with_peer(&self.deps.peers, &self.link, answer, Box::pin(work)).await;
        (result, is_told)
    }

    fn tree(&self) -> MerkleTreeId {
        self.repair.owned_trees()[0].tree
    }

    /// Whether the tree counts as caught up, and whether the peer was told to forget cells.
    async fn catch_up(&self, peer: &Self) -> (bool, bool) {
        let progress = &CopyProgress::default();
        let job =
            CatchUp { peer: PEER, transfer: Transfer::Records, urgency: Urgency::Paced, progress };
        let work = self.repair.catch_up(job, vec![self.tree()]);
        let (trees, is_told) = self.with(peer, work).await;
        (!trees.is_empty(), is_told)
    }
}

fn key(name: &str) -> StoredKey {
    StoredKey::new(DEFAULT_KEYSPACE_ID, name.as_bytes())
}

fn range_of(name: &str) -> [KeyRange; 1] {
    [KeyRange { first: key(name).bytes().clone(), last: key(name).bytes().clone() }]
}

fn frontier() -> PurgeFrontier {
    let mut frontier = PurgeFrontier::default();
    (101..110).for_each(|writer| frontier.raise(Incarnation(writer), 1));
    frontier
}

#[tokio::test]
async fn only_a_catch_up_succeeds_beside_a_full_replica() {
    let [own, full] = Side::pair();
    own.put("missed", 1).await;
    full.put("theirs", 2).await;
    full.deps.replica.set_refusing();
    let round = own.repair.reconcile(PEER, own.tree().sets, vec![Partition(0)]);
    assert_eq!(own.with(&full, round).await.0.len(), 1, "a purge needs both directions");

    full.deps.replica.restore(key("later"), foreign_write(3, CellBody::Tombstone)).await.unwrap();
    assert!(own.catch_up(&full).await.0);
    assert!(own.has("theirs") && own.has("later") && !full.has("missed"));
}

#[tokio::test]
async fn a_catch_up_gives_a_full_peer_nothing() {
    let [own, full] = Side::pair();
    own.put("missed", 1).await;
    own.cover().await;
    full.put("purged here", 2).await;
    full.deps.replica.set_refusing();
    assert_eq!(own.catch_up(&full).await, (true, false));
    assert!(!full.deps.replica.frontiers().has_any(PLACE) && !own.has("purged here"));
}

#[tokio::test]
async fn a_node_that_was_full_does_not_count_as_caught_up() {
    let [own, peer] = Side::pair();
    peer.put("new", 1).await;
    own.deps.replica.set_refusing();
    assert_eq!((own.catch_up(&peer).await.0, own.has("new")), (false, false));
}

#[tokio::test]
async fn a_snapshot_is_cleaned_by_a_full_peer() {
    let [own, full] = Side::pair();
    for (name, counter) in [("purged", 1), ("live", 2), ("newer", 20), ("sibling purged", 3)] {
        own.put(name, counter).await;
    }
    own.put("live", 21).await;
    own.deps.replica.set_standing(ServingState::Filling);
    full.put("live", 2).await;
    full.put("sibling purged", 4).await;
    full.cover().await;
    full.deps.replica.set_refusing();
    assert!(own.catch_up(&full).await.0);
    let siblings = |name| {
        let stored = own.deps.replica.read_encoded(&key(name), ReadSource::Disk).unwrap();
        stored.map_or(0, |record| own.deps.replica.decode(record).unwrap().sibling_count())
    };
    assert_eq!(["purged", "live", "newer", "sibling purged"].map(siblings), [0, 2, 1, 1]);
}

#[tokio::test]
async fn a_snapshot_is_cleaned_outside_the_keys_that_its_peer_has_lost() {
    let [own, repaired] = Side::pair();
    own.put("purged", 1).await;
    own.put("lost", 2).await;
    own.deps.replica.set_standing(ServingState::Filling);
    [&own, &repaired].iter().for_each(|side| side.finalize(ClusterVersion::V7));
    repaired.cover().await;
    repaired.lose("lost", &[]).await;
    assert!(own.catch_up(&repaired).await.0);
    for side in [own, repaired] {
        assert_eq!((side.has("purged"), side.has("lost")), (false, true));
        assert_eq!(side.deps.replica.frontiers().get(PLACE.0, PLACE.1), None);
    }
}

#[tokio::test]
async fn a_partial_frontier_survives_a_restart_once_the_upgrade_is_finalized() {
    for (version, is_kept) in [(ClusterVersion::V6, false), (ClusterVersion::V7, true)] {
        let [before, after] = Side::pair();
        before.finalize(version);
        before.cover().await;
        before.lose("lost", &[]).await;
        let (Deps { env, replica, .. }, meta) = (after.deps.clone(), before.deps.meta.clone());
        assert_eq!(meta.frontiers().unwrap(), []);
        FrontierStore::new(env, replica, meta).load_partial().unwrap();
        after.put("purged", 1).await;
        after.put("lost", 2).await;
        assert_eq!((after.has("purged"), after.has("lost")), (!is_kept, true));

        let places = before.deps.replica.frontiers().in_partitions(|_| true);
        before.deps.frontiers.forget(places).await.unwrap();
        assert_eq!(before.deps.meta.partial_frontiers().unwrap(), []);
    }
}

#[tokio::test]
async fn a_frontier_stays_whole_if_an_intact_peer_has_it_too() {
    for has_frontier in [true, false] {
        let [own, peer] = Side::pair();
        own.cover().await;
        if has_frontier {
            peer.cover().await;
        }
        let (lost, all) = (range_of("lost"), Selection::all(&own.deps.cluster.view()));
        let (recovery, _) = own.with(&peer, own.repair.recover(&lost, &all)).await;
        assert_eq!(recovery.obstacle, None);
        own.lose("lost", &[recovery]).await;
        let kept = own.deps.replica.frontiers().get(PLACE.0, PLACE.1);
        assert_eq!(kept.as_deref(), has_frontier.then(frontier).as_ref());
    }
}

#[tokio::test]
async fn a_refill_keeps_answering_another_one() {
    let [own, other] = Side::pair();
    other.put("theirs", 1).await;
    other.deps.replica.set_standing(ServingState::Filling);
    assert!(other.repair.during_refill_pass(own.catch_up(&other)).await.0);
    assert!(own.has("theirs"));
}
