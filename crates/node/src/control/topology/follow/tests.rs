use atoll_protocol::ballot::{Accepted, Ballot, Parent};
use atoll_protocol::ids::{Epoch, Name};

use super::*;

fn vote(round: u64, accepted: Option<&[Edit]>) -> Option<Vote> {
    let ballot = Ballot { round, nonce: 0 };
    let accepted = accepted.map(|edits| Accepted { ballot, edits: edits.to_vec() });
    Some(Vote { parent: Parent { epoch: Epoch(2), digest: 0 }, promised: ballot, accepted })
}

#[test]
fn a_change_is_abandoned_if_a_voter_accepted_it_and_nothing_followed() {
    let edits = [Edit::Remove { node: Name::new("eu-1").expect("it is a name") }];
    let accepted = Some(edits.as_slice());
    for (before, now, expected) in [
        (None, None, None),
        (None, vote(1, accepted), None),
        (vote(1, None), vote(1, accepted), None),
        (vote(1, accepted), vote(2, accepted), None),
        (vote(1, accepted), vote(1, accepted), Some(edits.to_vec())),
        // The proposer stopped before sending its edits, so other nodes are free to propose theirs.
        (vote(1, None), vote(1, None), None),
    ] {
        assert_eq!(abandoned(before.clone(), now.clone()), expected, "{before:?}, {now:?}");
    }
}
