//! How the voters decide on the next epoch of the topology: Paxos, with one decision for each epoch.
//!
//! 1. A proposer asks all voters to promise not to accept a lower ballot. Each replies with the proposal that it last accepted.
//! 2. Once a quorum has promised ([`Topology::votes_needed`]), the proposer asks the voters to accept the previously accepted
//!    edits with the highest ballot, or its own edits if there are none.
//! 3. Once a quorum has accepted, the edits are decided, even if the proposer never learns of it.
//!
//! There is no leader and no log: epoch *n* names the voters that decide on *n* + 1, and a node that has *n* + 1 needs no
//! history.
//!
//! Invariants
//! - No two different lists of edits are ever decided for one epoch.
//! - A voter persists its [`Vote`] before it replies.
//!
//! Source: Lamport, "Paxos Made Simple", 2001.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::{Edit, Topology};

/// A Paxos ballot number, unique to one attempt. The higher ballot takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ballot {
    /// Higher than any round that the proposer has seen.
    pub round: u64,
    /// A random number.
    pub nonce: u64,
}

/// Identifies the topology that a proposal changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    /// Its epoch.
    pub epoch: Epoch,
    /// Its digest.
    pub digest: u64,
}

/// Edits that a voter has accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// The ballot of the proposal.
    pub ballot: Ballot,
    /// The proposed edits.
    pub edits: Vec<Edit>,
}

/// A voter's persistent Paxos state for one epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The topology being changed.
    pub parent: Parent,
    /// The highest ballot promised. Lower ballots are rejected.
    pub promised: Ballot,
    /// The last accepted proposal.
    pub accepted: Option<Accepted>,
}

/// A request from a proposer to a voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BallotRequest {
    /// Asks for a promise not to accept a lower ballot.
    Prepare {
        /// The topology being changed.
        parent: Parent,
        /// The proposer's ballot.
        ballot: Ballot,
    },
    /// Accept these edits.
    Accept {
        /// The topology being changed.
        parent: Parent,
        /// The ballot and the proposed edits.
        accepted: Accepted,
    },
}

/// A voter's reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BallotReply {
    /// The voter promises not to accept a lower ballot.
    Promised {
        /// The last proposal that it accepted.
        accepted: Option<Accepted>,
    },
    /// The voter has accepted the edits.
    Accepted,
    /// The voter has promised a higher ballot.
    Outbid {
        /// The ballot that it has promised.
        promised: Ballot,
    },
    /// The voter's topology differs from the proposer's, or it cannot vote at present.
    NoVote {
        /// The voter's current epoch.
        epoch: Epoch,
    },
}

impl BallotRequest {
    /// The topology being changed.
    pub fn parent(&self) -> Parent {
        match self {
            Self::Prepare { parent, .. } | Self::Accept { parent, .. } => *parent,
        }
    }

    fn ballot(&self) -> Ballot {
        match self {
            Self::Prepare { ballot, .. } => *ballot,
            Self::Accept { accepted, .. } => accepted.ballot,
        }
    }
}

impl Vote {
    /// Handles `request` in the state `before`, and returns the voter's new state and its reply. The request must refer to the
    /// voter's current topology.
    pub fn answer(before: Option<Self>, request: BallotRequest) -> (Self, BallotReply) {
        let (parent, ballot) = (request.parent(), request.ballot());
        let before = before.filter(|vote| vote.parent == parent);
        if let Some(vote) = &before
            && vote.promised > ballot
        {
            let promised = vote.promised;
            return (vote.clone(), BallotReply::Outbid { promised });
        }
        let accepted = before.and_then(|vote| vote.accepted);
        debug_assert!(
            accepted.as_ref().is_none_or(|accepted| accepted.ballot <= ballot),
            "ballots grow"
        );
        match request {
            BallotRequest::Prepare { .. } => {
                let reply = BallotReply::Promised { accepted: accepted.clone() };
                (Self { parent, promised: ballot, accepted }, reply)
            }
            BallotRequest::Accept { accepted, .. } => {
                let vote = Self { parent, promised: ballot, accepted: Some(accepted) };
                (vote, BallotReply::Accepted)
            }
        }
    }
}

/// The proposer's state for one ballot.
#[derive(Clone, Debug)]
pub struct Proposal {
    parent: Parent,
    ballot: Ballot,
    edits: Vec<Edit>,
    needed: usize,
    /// The greatest ballot under which a voter has accepted something.
    greatest: Option<Ballot>,
    is_prepared: bool,
    /// The voters that have agreed in the current phase.
    votes: BTreeSet<NodeIndex>,
}

/// The proposer's next action after a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait for more replies.
    Wait,
    /// Send this request to all voters.
    Ask(BallotRequest),
    /// These edits are decided; perhaps not those that were proposed.
    Decided(Vec<Edit>),
    /// A competing proposal has this ballot. Retry with a higher one.
    Outbid(Ballot),
    /// The voter has a newer topology.
    Outdated,
}

impl Proposal {
    /// Starts a proposal to apply `edits` to `topology`. Also returns the prepare request for all voters.
    pub fn new(topology: &Topology, ballot: Ballot, edits: Vec<Edit>) -> (Self, BallotRequest) {
        let parent = Parent { epoch: topology.epoch(), digest: topology.digest() };
        let (needed, votes) = (topology.votes_needed(), BTreeSet::new());
        assert!(needed > topology.voters().len() / 2, "two decisions have a voter in common");
        let proposal =
            Self { parent, ballot, edits, needed, greatest: None, is_prepared: false, votes };
        (proposal, BallotRequest::Prepare { parent, ballot })
    }

    /// Handles a voter's reply.
    pub fn take(&mut self, from: NodeIndex, reply: BallotReply) -> Step {
        match reply {
            BallotReply::Promised { accepted } if !self.is_prepared => {
                self.take_promise(from, accepted)
            }
            BallotReply::Accepted if self.is_prepared => {
                self.votes.insert(from);
                if self.votes.len() >= self.needed {
                    Step::Decided(self.edits.clone())
                } else {
                    Step::Wait
                }
            }
            BallotReply::Outbid { promised } if promised > self.ballot => Step::Outbid(promised),
            BallotReply::NoVote { epoch } if epoch > self.parent.epoch => Step::Outdated,
            _ => Step::Wait,
        }
    }

    fn take_promise(&mut self, from: NodeIndex, accepted: Option<Accepted>) -> Step {
        if let Some(accepted) = accepted
            && self.greatest.is_none_or(|greatest| accepted.ballot > greatest)
            && !seeded_bug(Mutant::AcceptedEditsIgnored)
        {
            self.greatest = Some(accepted.ballot);
            self.edits = accepted.edits;
        }
        self.votes.insert(from);
        if self.votes.len() < self.needed {
            return Step::Wait;
        }
        debug_assert!(
            self.greatest.is_none_or(|greatest| greatest < self.ballot),
            "it was promised"
        );
        self.is_prepared = true;
        self.votes.clear();
        let accepted = Accepted { ballot: self.ballot, edits: self.edits.clone() };
        Step::Ask(BallotRequest::Accept { parent: self.parent, accepted })
    }
}
