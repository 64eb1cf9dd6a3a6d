//! The three answers, for a link, a node and the cluster.

use atoll_protocol::ids::DirectoryId;
use atoll_protocol::topology::{ClusterVersion, DirectoryVersion, SectionEdit};
use atoll_protocol::wire::methods::GetBuild;
use tempfile::TempDir;

use super::Support::{No, Unknown, Yes};
use super::*;
use crate::cluster::net::fake_link::FakeLink;
use crate::cluster::net::{CallError, InvokeError, OnNode};
use crate::deps::Deps;
use crate::deps::tests::first_of_three;
use crate::healing::data_dir::tests::change;

const PEER: NodeIndex = NodeIndex(1);
const OLDER: Features = Features(0xffff);

fn answers(deps: &Deps, feature: Feature) -> [Support; 3] {
    [Party::Link(PEER), Party::Node(PEER), Party::Cluster]
        .map(|party| deps.peers.supports(party, feature))
}

#[tokio::test]
async fn a_finalized_cluster_has_the_features_of_its_version_before_any_handshake() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    let version = DirectoryVersion { id: DirectoryId(1), generation: 0 };
    change(&deps, Edit::Directories([0, 1, 2].map(|node| (NodeIndex(node), version)).into()));
    assert_eq!(answers(&deps, Feature::RedisExpiry), [Unknown; 3]);
    change(&deps, SectionEdit::Finalize { version: ClusterVersion::V2 }.to_edit());
    assert_eq!(answers(&deps, Feature::RedisExpiry), [Yes; 3]);
    assert_eq!(answers(&deps, Feature::Quotas), [Unknown; 3]);

    deps.cluster.features.announce(PEER, OLDER);
    assert_eq!(
        answers(&deps, Feature::RedisExpiry),
        [Yes; 3],
        "it cannot return with that release"
    );
    assert_eq!(answers(&deps, Feature::Quotas), [Unknown, No, No]);
}

#[tokio::test]
async fn a_link_overrides_an_announcement_which_overrides_a_report() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    deps.cluster.features.announce(PEER, Features::OWN);
    deps.cluster.features.report(&[(PEER, OLDER), (NodeIndex(2), Features::OWN)]);
    let link = deps.peers.adopt(PEER, FakeLink::create());
    assert_eq!(answers(&deps, Feature::Wan), [Unknown, Yes, Yes]);
    deps.peers.learn_features(PEER, link, OLDER);
    assert_eq!(answers(&deps, Feature::Wan)[..2], [No, No]);
}

#[tokio::test]
async fn only_a_member_that_is_known_to_be_old_makes_a_request_invalid() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    let table = &deps.cluster.features;
    let refusal = || Failure::from(table.require(Feature::Feeds, &[]).unwrap_err());
    table.announce(NodeIndex(2), Features::OWN);
    assert!(matches!(refusal(), Failure::NotServing { reason, .. } if reason.contains(": eu-2;")));
    table.announce(PEER, OLDER);
    assert!(matches!(refusal(), Failure::Invalid(_)));
    table.require(Feature::Feeds, &[Edit::Lose { node: "eu-2".parse().unwrap() }]).unwrap();
}

#[tokio::test]
async fn a_method_is_sent_only_to_a_peer_that_supports_it() {
    let folder = TempDir::new().unwrap();
    let deps = first_of_three(&folder);
    let (link, method) = (FakeLink::create(), OnNode(GetBuild::default()));
    deps.peers.adopt(PEER, link.clone());
    let error = async || deps.peers.invoke(PEER, &method, deps.env.mono()).await.unwrap_err();
    assert_eq!(error().await, CallError::NotSent.into());
    deps.cluster.features.announce(PEER, OLDER);
    assert_eq!(error().await, InvokeError::Unsupported);
    assert!(link.sent.lock().is_empty());
    deps.cluster.features.announce(PEER, Features::OWN);
    assert_eq!(error().await, CallError::Deadline.into());
    assert_eq!(link.sent.lock().len(), 1);
}
