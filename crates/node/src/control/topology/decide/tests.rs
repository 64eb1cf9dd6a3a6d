//! Tests of the proposer while no other voter is reachable.

use atoll_protocol::ballot::Parent;
use atoll_protocol::ids::DEFAULT_KEYSPACE_ID;
use atoll_protocol::topology::{Addresses, KeyspaceEdit, PasswordEdit, Right, TopologyFile};

use super::*;
use crate::cluster::state::removal_reason;
use crate::deps::tests::first_of_three;
use crate::healing::data_dir::tests::serving;

/// One epoch adds a node without its proposer learning the outcome, and the next epoch removes the node.
#[test]
fn what_was_decided_and_taken_back_is_known() {
    let text = include_str!("../../../../../../topology/single-dc.toml");
    let founded = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
    let name = |text: &str| text.parse().unwrap();
    let add = |node| Edit::Add {
        node: name(node),
        dc: name("eu"),
        rack: name("a"),
        address: format!("{node}:1"),
        capacity: 0,
    };
    let after = |topology: &Topology, edit| topology.after(&[edit]).unwrap();
    let (added, other) = (after(&founded, add("eu-4")), after(&founded, add("eu-5")));
    let removed = after(&added, Edit::Remove { node: name("eu-4") });
    let later = after(&removed, add("eu-6"));
    let proposed = (added.epoch(), added.digest());
    let known = [&founded, &added, &other, &removed, &later];
    let known = known.map(|topology| was_decided(proposed, topology));
    assert_eq!(known, [Some(false), Some(true), Some(false), Some(true), None]);
}

/// A change that looks redundant still needs a vote: the right may have been granted again in an epoch that this node has missed.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_reaches_no_voter_acknowledges_no_change_of_a_keyspace() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let change = |edit| Edit::Keyspace { keyspace: DEFAULT_KEYSPACE_ID, edit };
    let grant = change(KeyspaceEdit::Grant("app".parse().unwrap(), Right::Read));
    let revoke = change(KeyspaceEdit::Revoke("app".parse().unwrap()));
    let revoked = deps.cluster.view().topology.after(&[grant, revoke.clone()]).unwrap();
    deps.cluster.change_topology(revoked).unwrap();
    let epochs = Epochs::start(&deps, serving(&deps));
    let changed = epochs.change(vec![revoke], deps.env.mono()).await;
    assert!(matches!(changed, Err(ChangeError::Undecided { .. })), "{changed:?}");
}

#[test]
fn an_earlier_attempt_that_was_decided_is_recognized() {
    let text = include_str!("../../../../../../topology/single-dc.toml");
    let founded = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
    let [first, retry, other] = ["a:1", "b:1", "c:1"].map(|address| {
        let edit = Edit::Move { node: "eu-1".parse().unwrap(), address: address.to_owned() };
        founded.after(&[edit]).unwrap()
    });
    for (decided, is_ours) in [(&first, true), (&retry, true), (&other, false)] {
        let mut proposed = Proposals::default();
        proposed.add(&first);
        assert_eq!(proposed.led_to(&founded), Some(false));
        proposed.add(&retry);
        assert_eq!(proposed.led_to(decided), Some(is_ours));
    }
}

/// Revoking an unknown password still needs a vote, because it may have been created in an epoch that this node has missed.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_reaches_no_voter_acknowledges_no_revocation() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let revoke = PasswordEdit::Revoke { name: "app".parse().unwrap(), id: None };
    let epochs = Epochs::start(&deps, serving(&deps));
    let edits = vec![Edit::Internal(InternalEdit::Password(revoke))];
    let changed = epochs.change(edits, deps.env.mono()).await;
    assert!(matches!(changed, Err(ChangeError::Undecided { .. })), "{changed:?}");
}

/// A removed node must stop voting, although its own outdated topology still lists it as a voter.
#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_was_told_of_its_removal_votes_no_more() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let (epochs, view) = (Epochs::start(&deps, serving(&deps)), deps.cluster.view());
    let parent = Parent { epoch: view.topology.epoch(), digest: view.topology.digest() };
    let prepare =
        |round| epochs.vote(BallotRequest::Prepare { parent, ballot: Ballot { round, nonce: 0 } });
    let before = prepare(1_000).await;
    assert!(matches!(before, BallotReply::Promised { .. }), "{before:?}");
    let name = view.node_name(deps.cluster.own()).unwrap();
    assert!(deps.cluster.hear_of_removal(&removal_reason(name, Epoch(9))));
    assert_eq!(prepare(2_000).await, BallotReply::NoVote { epoch: parent.epoch });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outcome_of_a_proposal_is_known_several_epochs_later() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let epochs = Epochs::start(&deps, serving(&deps));
    let grant = |topology: &Topology, client: &str| {
        let edit = KeyspaceEdit::Grant(client.parse().unwrap(), Right::Read);
        topology.after(&[Edit::Keyspace { keyspace: DEFAULT_KEYSPACE_ID, edit }]).unwrap()
    };
    let won = grant(&deps.cluster.view().topology, "a");
    let lost = grant(&deps.cluster.view().topology, "b");
    let current = grant(&grant(&won, "c"), "d");
    let outcome = async |proposal: &Topology| {
        let mut proposed = Proposals::default();
        proposed.add(proposal);
        epochs.outcome(&mut proposed, &current, deps.env.mono()).await
    };
    assert_eq!(outcome(&won).await, None);
    epochs.install(won.clone()).await.unwrap();
    assert_eq!([outcome(&won).await, outcome(&lost).await], [Some(true), Some(false)]);
    assert!(Failure::from(contended()).may_have_applied());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_was_planned_in_an_earlier_epoch_is_not_proposed() {
    let folder = tempfile::tempdir().unwrap();
    let deps = first_of_three(&folder);
    let earlier = deps.cluster.view().topology.clone();
    let present = deps.cluster.change_topology(earlier.after(&[Edit::Pause]).unwrap()).unwrap();
    let epochs = Epochs::start(&deps, serving(&deps));
    let edit = KeyspaceEdit::Grant("app".parse().unwrap(), Right::Read);
    let edits = vec![Edit::Keyspace { keyspace: DEFAULT_KEYSPACE_ID, edit }];
    // No other voter is connected, so every proposal fails.
    let proposed = epochs.change_planned(&present.topology, edits.clone(), deps.env.mono()).await;
    assert!(matches!(proposed, Err(ChangeError::Undecided { .. })), "{proposed:?}");
    epochs.change_planned(&earlier, edits, deps.env.mono()).await.unwrap();
}
