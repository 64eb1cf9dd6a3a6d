//! Three replicas of one key, with each message delivered by hand.

mod computations;
mod contexts;
mod lease;
mod operands;
mod patches;
mod records;
mod rounds;

use bytes::Bytes;

use super::*;
use crate::directory::ServingState;
use crate::ids::Incarnation;
use crate::keyspace::Conflict;
use crate::version::{Dot, Timestamp};

const ALL: &[usize] = &[0, 1, 2];

struct Key {
    stored: [Record; 3],
    now: u64,
    floor: Timestamp,
    purged: Timestamp,
    counter: u64,
}

fn empty() -> Record {
    Record::empty(Conflict::Lww)
}

fn add(amount: i64) -> Change {
    Change::always(Action::Add(Addition::of(amount)))
}

fn proposal(changes: &[Change]) -> Proposal {
    Proposal::new(changes.iter().map(|change| (*change, Bytes::from("7"))).collect())
}

impl Key {
    fn new() -> Self {
        Self {
            stored: [empty(), empty(), empty()],
            now: 100,
            floor: Timestamp(0),
            purged: Timestamp(0),
            counter: 0,
        }
    }

    fn acceptor(&self, replica: usize) -> Acceptor<'_> {
        Acceptor {
            stored: Some(&self.stored[replica]),
            standing: ServingState::Serving,
            floor: self.floor,
        }
    }

    /// Sends one prepare or accept request of the proposer `by`, which runs on replica `by % 3`, to the replicas in `to`.
    fn offer(&mut self, by: usize, proposal: &mut Proposal, to: &[usize]) -> Next {
        self.counter += 1;
        let dot = Dot { incarnation: Incarnation(by as u64 + 1), counter: self.counter };
        let own = Proposer {
            stored: &self.stored[by % 3],
            now: WallTime::from_micros(self.now),
            dot,
            floor: self.floor,
            purged: self.purged,
        };
        let Some(offer) = proposal.offer(own) else { return proposal.advance() };
        self.stored[by % 3].join(&offer);
        for &replica in to.iter().filter(|replica| **replica != by % 3) {
            let vote = self.acceptor(replica).vote(&offer);
            self.stored[replica].join(&offer);
            proposal.on_vote(vote, offer.promise().map(|_| &self.stored[replica]));
            if vote == Vote::Granted {
                proposal.on_majority();
            }
        }
        proposal.advance()
    }

    /// Sends offers until `proposal` ends. Returns its outcomes, or none if it gives up.
    fn finish(&mut self, by: usize, mut proposal: Proposal, to: &[usize]) -> Vec<Outcome> {
        for _ in 0..6 {
            match self.offer(by, &mut proposal, to) {
                Next::Decided(decisions) => {
                    return decisions.iter().map(|decision| decision.outcome).collect();
                }
                Next::GiveUp => return Vec::new(),
                Next::Offer | Next::Retry | Next::Yield => {}
            }
        }
        panic!("{proposal:?} does not end");
    }

    fn run(&mut self, by: usize, change: Change) -> Outcome {
        self.finish(by, proposal(&[change]), ALL)[0]
    }

    /// A proposal of replica 0 whose cell no other replica has received.
    fn stranded(&mut self, changes: &[Change]) -> Proposal {
        let mut stranded = proposal(changes);
        assert_eq!(self.offer(0, &mut stranded, ALL), Next::Offer);
        assert_eq!(self.offer(0, &mut stranded, &[]), Next::Retry);
        stranded
    }
}
