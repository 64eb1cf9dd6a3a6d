//! Concurrent proposers on a network that delays, drops and duplicates messages.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::ids::{DirectoryId, Name};
use crate::topology::{Addresses, DirectoryVersion, TopologyFile};

/// A message in flight, with its destination.
#[derive(Clone, Debug)]
enum Message {
    Request { proposer: usize, to: NodeIndex, request: BallotRequest },
    Reply { proposer: usize, from: NodeIndex, ballot: Ballot, reply: BallotReply },
}

struct Proposer {
    edits: Vec<Edit>,
    proposal: Proposal,
    ballot: Ballot,
}

struct World {
    topology: Topology,
    votes: BTreeMap<NodeIndex, Vote>,
    proposers: Vec<Proposer>,
    under_way: Vec<Message>,
    nonces: u64,
    decided: Vec<Vec<Edit>>,
}

/// The initial topology of a cluster with `nodes` nodes.
fn founded(nodes: u16) -> Topology {
    let node = |n| format!("[[node]]\nid = \"n{n}\"\ndc = \"a\"\nrack = \"r{n}\"\n");
    let nodes_text: String = (0..nodes).map(node).collect();
    let text = format!("cluster = \"test\"\n[[dc]]\nname = \"a\"\n{nodes_text}");
    TopologyFile::parse(&text).unwrap().check(Addresses::Optional).unwrap()
}

/// The topology after the first decision, which records the data directories.
fn decided(nodes: u16) -> Topology {
    let directory = |n| DirectoryVersion { id: DirectoryId(u64::from(n)), generation: 0 };
    let all = (0..nodes).map(|n| (NodeIndex(n), directory(n))).collect();
    founded(nodes).after(&[Edit::Directories(all)]).unwrap()
}

impl World {
    fn new(topology: Topology, proposers: usize) -> Self {
        let mut world = Self {
            topology,
            votes: BTreeMap::new(),
            proposers: Vec::new(),
            under_way: Vec::new(),
            nonces: 0,
            decided: Vec::new(),
        };
        for number in 0..proposers {
            let node = Name::new(&format!("new-{number}")).unwrap();
            let edits = vec![Edit::Remove { node }];
            world.begin(number, 1, edits);
        }
        world
    }

    /// Starts a new ballot for a proposer, replacing its previous one.
    fn begin(&mut self, number: usize, round: u64, edits: Vec<Edit>) {
        self.nonces += 1;
        let ballot = Ballot { round, nonce: self.nonces };
        let (proposal, request) = Proposal::new(&self.topology, ballot, edits.clone());
        let proposer = Proposer { edits, proposal, ballot };
        match self.proposers.get_mut(number) {
            Some(before) => *before = proposer,
            None => self.proposers.push(proposer),
        }
        self.ask_all(number, &request);
    }

    fn ask_all(&mut self, proposer: usize, request: &BallotRequest) {
        let to_voter = |&to| Message::Request { proposer, to, request: request.clone() };
        self.under_way.extend(self.topology.voters().iter().map(to_voter));
    }

    /// Executes one step. `choice` selects a message and its outcome.
    fn step(&mut self, choice: u16) {
        let (fate, choice) = (choice % 8, usize::from(choice / 8));
        if fate == 0 {
            let number = choice % self.proposers.len();
            let (round, edits) =
                (self.proposers[number].ballot.round, self.proposers[number].edits.clone());
            return self.begin(number, round + 1, edits);
        }
        if self.under_way.is_empty() {
            return;
        }
        let at = choice % self.under_way.len();
        let message = match fate {
            1 => self.under_way[at].clone(),
            _ => self.under_way.swap_remove(at),
        };
        if fate == 2 {
            return;
        }
        match message {
            Message::Request { proposer, to, request } => {
                let ballot = request.ballot();
                let (vote, reply) = Vote::answer(self.votes.remove(&to), request);
                self.votes.insert(to, vote);
                self.under_way.push(Message::Reply { proposer, from: to, ballot, reply });
            }
            Message::Reply { proposer: number, from, ballot, reply } => {
                let proposer = &mut self.proposers[number];
                // Ignore replies to an earlier ballot.
                if proposer.ballot != ballot {
                    return;
                }
                match proposer.proposal.take(from, reply) {
                    Step::Ask(request) => self.ask_all(number, &request),
                    Step::Decided(edits) => self.decided.push(edits),
                    Step::Outbid(greater) => {
                        let edits = proposer.edits.clone();
                        self.begin(number, greater.round + 1, edits);
                    }
                    Step::Wait | Step::Outdated => {}
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    #[ignore = "slow"]
    fn one_epoch_has_one_decision(
        topology in (1_u16..=6).prop_flat_map(|nodes| {
            prop_oneof![Just(founded(nodes)), Just(decided(nodes))]
        }),
        proposers in 1_usize..=3,
        choices in prop::collection::vec(any::<u16>(), 0..400),
    ) {
        let mut world = World::new(topology, proposers);
        choices.into_iter().for_each(|choice| world.step(choice));
        let first = world.decided.first().cloned();
        prop_assert!(world.decided.iter().all(|edits| Some(edits) == first.as_ref()));
    }
}

#[test]
fn a_proposer_that_is_left_alone_decides() {
    for topology in [founded(1), founded(3), decided(3), decided(6)] {
        let mut world = World::new(topology, 1);
        while !world.under_way.is_empty() {
            world.step(3);
        }
        assert_eq!(world.decided.first(), Some(&world.proposers[0].edits));
        let needed = world.topology.votes_needed();
        assert_eq!(world.decided.len(), world.topology.voters().len() + 1 - needed);
    }
}

#[test]
fn a_voter_says_the_same_after_a_lost_answer() {
    let topology = decided(3);
    let ballot = Ballot { round: 1, nonce: 7 };
    let (_, request) = Proposal::new(&topology, ballot, Vec::new());
    let (vote, first) = Vote::answer(None, request.clone());
    assert_eq!(Vote::answer(Some(vote.clone()), request), (vote, first));
}

#[test]
fn a_vote_ends_with_its_epoch() {
    let first = decided(3);
    let ballot = Ballot { round: 9, nonce: 7 };
    let (vote, _) = Vote::answer(None, Proposal::new(&first, ballot, Vec::new()).1);
    let second = first.after(&[]).unwrap();
    let ballot = Ballot { round: 1, nonce: 8 };
    let (vote, reply) = Vote::answer(Some(vote), Proposal::new(&second, ballot, Vec::new()).1);
    assert_eq!((vote.promised, reply), (ballot, BallotReply::Promised { accepted: None }));
}
