//! The Paxos acceptor: decides how a replica votes on a prepare or accept request.
//!
//! Invariant: a vote is sent only after the joined record is synced, whatever the durability setting.

use serde::{Deserialize, Serialize};

use crate::directory::ServingState;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::Record;
use crate::version::Timestamp;

/// A replica's answer to an offer: a Paxos prepare or accept request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Vote {
    /// The replica has merged the proposed record, and knows no later Paxos ballot.
    Granted,
    /// The replica has merged the proposed record, but knows a later Paxos ballot with this timestamp.
    Outvoted(Timestamp),
    /// The replica has not merged the proposed record, because a purge has invalidated all Paxos ballots up to this time.
    Ended(Timestamp),
    /// The replica has not merged the proposed record, because it may have forgotten an earlier vote.
    Abstained,
}

/// A replica, as an acceptor for one key.
#[derive(Clone, Copy, Debug)]
pub struct Acceptor<'a> {
    /// Its record; `None` if that is damaged.
    pub stored: Option<&'a Record>,
    /// The state of its data directory.
    pub standing: ServingState,
    /// Offers whose term (Paxos ballot) has a timestamp up to this one are rejected, because a purge has ended those terms.
    pub floor: Timestamp,
}

impl Acceptor<'_> {
    /// The replica's vote on a proposer's `offer`.
    pub fn vote(self, offer: &Record) -> Vote {
        match offer.top_term() {
            Some(term) if term.time <= self.floor && !seeded_bug(Mutant::LateAcceptAfterCut) => {
                Vote::Ended(self.floor)
            }
            _ => self.compare(offer),
        }
    }

    /// The replica's vote on a `copy` that a get writes back, after purged cells were stripped from it. Another replica has
    /// already stored the copy, so its term is allowed to have ended.
    pub fn confirm(self, copy: &Record) -> Vote {
        match self.compare(copy) {
            Vote::Outvoted(_) if seeded_bug(Mutant::WriteBackAlwaysCounts) => Vote::Granted,
            vote => vote,
        }
    }

    fn compare(self, offer: &Record) -> Vote {
        let is_serving =
            self.standing == ServingState::Serving || seeded_bug(Mutant::FillingReplicaVotes);
        let is_intact = self.stored.is_some() || seeded_bug(Mutant::DamagedReplicaVotes);
        let Some(offered) = offer.top_term().filter(|_| is_serving && is_intact) else {
            return Vote::Abstained;
        };
        debug_assert!(offered.time > Timestamp(0), "records have no term zero");
        match self.stored.and_then(Record::top_term) {
            Some(top) if top > offered && !seeded_bug(Mutant::VoteIgnoresTerm) => {
                Vote::Outvoted(top.time)
            }
            _ => Vote::Granted,
        }
    }
}
