//! How the voters decide on the next epoch of the topology: Paxos, with one decision for each epoch.
//!
//! 1. A proposer asks all voters to promise that they accept nothing under a lesser ballot. Each says what it has accepted so far.
//! 2. Once enough have promised ([`Topology::votes_needed`]), it asks them to accept its edits; or, if one of them has accepted
//!    others before, those under the greatest ballot.
//! 3. Once enough have accepted, that is decided, also if the proposer never learns of it.
//!
//! There is no leader and no log: epoch *n* names the voters that decide on *n* + 1, and who has *n* + 1 need not know how that
//! came about.
//!
//! Invariants
//! - No two different lists of edits are ever decided for one epoch.
//! - A voter's [`Vote`] is on disk before its answer leaves.
//!
//! Source: Lamport, "Paxos Made Simple", 2001.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::{Edit, Topology};

/// One attempt to reach a decision. The greater one goes first. No two attempts have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ballot {
    /// Above those that the proposer has heard of.
    pub round: u64,
    /// A random number.
    pub nonce: u64,
}

/// The topology that is to be changed.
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
    /// Under which ballot.
    pub ballot: Ballot,
    /// What is to be changed.
    pub edits: Vec<Edit>,
}

/// What a voter has said about the change of one epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// What is to be changed.
    pub parent: Parent,
    /// It accepts nothing under a lesser ballot.
    pub promised: Ballot,
    /// What it has accepted last.
    pub accepted: Option<Accepted>,
}

/// What a proposer asks a voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BallotRequest {
    /// Accept nothing under a lesser ballot.
    Prepare {
        /// What is to be changed.
        parent: Parent,
        /// The attempt.
        ballot: Ballot,
    },
    /// Accept these edits.
    Accept {
        /// What is to be changed.
        parent: Parent,
        /// The attempt, and how to change it.
        accepted: Accepted,
    },
}

/// What a voter answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BallotReply {
    /// It accepts nothing under a lesser ballot.
    Promised {
        /// What it has accepted so far.
        accepted: Option<Accepted>,
    },
    /// It has accepted the edits.
    Accepted,
    /// It has promised a greater ballot.
    Outbid {
        /// That one.
        promised: Ballot,
    },
    /// It has another topology than the proposer, or no vote now.
    NoVote {
        /// The epoch that it has.
        epoch: Epoch,
    },
}

impl BallotRequest {
    /// What is to be changed.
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
    /// What a voter says from now on that has said `before`, and its answer. The request is about the topology that it has.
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
        debug_assert!(accepted.as_ref().is_none_or(|it| it.ballot <= ballot), "ballots grow");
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

/// One attempt to have edits decided.
#[derive(Clone, Debug)]
pub struct Proposal {
    parent: Parent,
    ballot: Ballot,
    edits: Vec<Edit>,
    needed: usize,
    /// The greatest ballot under which a voter has accepted something.
    greatest: Option<Ballot>,
    is_prepared: bool,
    /// Who has answered the last request as hoped.
    votes: BTreeSet<NodeIndex>,
}

/// What comes after an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// More answers.
    Wait,
    /// Ask this of all voters.
    Ask(BallotRequest),
    /// These edits are decided; perhaps not those that were proposed.
    Decided(Vec<Edit>),
    /// Another attempt is under way: begin again, above this ballot.
    Outbid(Ballot),
    /// The voter has a newer topology.
    Outdated,
}

impl Proposal {
    /// An attempt to make `edits` to `topology`, and what to ask all voters first.
    pub fn new(topology: &Topology, ballot: Ballot, edits: Vec<Edit>) -> (Self, BallotRequest) {
        let parent = Parent { epoch: topology.epoch(), digest: topology.digest() };
        let (needed, votes) = (topology.votes_needed(), BTreeSet::new());
        assert!(needed > topology.voters().len() / 2, "two decisions have a voter in common");
        let proposal =
            Self { parent, ballot, edits, needed, greatest: None, is_prepared: false, votes };
        (proposal, BallotRequest::Prepare { parent, ballot })
    }

    /// Takes the answer of a voter.
    pub fn take(&mut self, from: NodeIndex, reply: BallotReply) -> Step {
        match reply {
            BallotReply::Promised { accepted } if !self.is_prepared => {
                self.take_promise(from, accepted)
            }
            BallotReply::Accepted if self.is_prepared => {
                self.votes.insert(from);
                match self.votes.len() >= self.needed {
                    true => Step::Decided(self.edits.clone()),
                    false => Step::Wait,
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
