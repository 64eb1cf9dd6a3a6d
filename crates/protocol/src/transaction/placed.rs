//! A transaction whose keyspaces are known, and what it stores in each of them.
//!
//! Invariant: a keyspace stores the results and a digest of its own operations only. Of another's failure, it has just the index.

use std::cmp::Reverse;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_128;

use super::{Cause, Program, Results, Transaction, decision_key};
use crate::codec::{decode_payload, encode_payload};
use crate::collections::sort;
use crate::ids::KeyspaceId;
use crate::keyspace::Keyspace;
use crate::mutants::{Mutant, seeded_bug};
use crate::record::{StoredResult, Verdict};
use crate::serial::{Needs, Outcome};
use crate::token::Token;
use crate::topology::Topology;
use crate::types::RequestId;
use crate::wire::{Failure, Invalid};

/// A key with its keyspace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Address {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key.
    pub key: Bytes,
}

/// A transaction with the IDs of its keyspaces.
#[derive(Debug)]
#[non_exhaustive]
pub struct Placed {
    transaction: Arc<Transaction>,
    /// Its keyspaces, in the [order](commit_order) of their parts.
    pub keyspaces: SmallVec<KeyspaceId, 1>,
    /// The keys of the program, each with what its lock must return.
    pub keys: Vec<(Address, Needs)>,
}

impl Address {
    /// `key` of `keyspace`.
    pub fn new(keyspace: KeyspaceId, key: Bytes) -> Self {
        Self { keyspace, key }
    }

    /// The [hidden key](decision_key) of `id` in `keyspace`.
    pub fn hidden(keyspace: KeyspaceId, id: RequestId) -> Self {
        Self::new(keyspace, decision_key(id))
    }

    /// Its token.
    pub fn token(&self) -> Token {
        Token::of_key(self.keyspace, &self.key)
    }
}

impl Deref for Placed {
    type Target = Transaction;

    fn deref(&self) -> &Transaction {
        &self.transaction
    }
}

impl Placed {
    /// Places `transaction` in the keyspaces `named`, to which its places refer. `ordered` has the same ones.
    pub fn new(
        transaction: Arc<Transaction>,
        named: &[KeyspaceId],
        ordered: &[KeyspaceId],
    ) -> Self {
        let place = |((key, _, needs), place): ((Bytes, _, Needs), &u8)| {
            let keyspace = named.get(usize::from(*place)).expect("the places were checked");
            (Address::new(*keyspace, key), needs)
        };
        let keys = transaction.program.keys().into_iter().zip(&transaction.places).map(place);
        Self { keys: keys.collect(), keyspaces: ordered.into(), transaction }
    }

    /// The keyspace whose part decides.
    pub fn first_keyspace(&self) -> KeyspaceId {
        *self.keyspaces.first().expect("a transaction has a keyspace")
    }

    /// The hidden keys of its request ID, if it needs claims.
    pub(super) fn claims(&self) -> impl Iterator<Item = Address> {
        let keyspaces = self.keyspaces.iter().filter(|_| self.is_deduplicated());
        keyspaces.map(|keyspace| Address::hidden(*keyspace, self.id))
    }

    /// What the part in `keyspace` stores of its `results`.
    pub(super) fn to_stored(&self, keyspace: KeyspaceId, results: &Results) -> StoredResult {
        let is_own = |index: usize| {
            self.keyspace_of(index) == Some(keyspace) || seeded_bug(Mutant::PartHasAllResults)
        };
        let own = match results {
            Results::Committed(outcomes) => {
                let own = outcomes.iter().enumerate().filter(|(index, _)| is_own(*index));
                Results::Committed(own.map(|(_, outcome)| *outcome).collect())
            }
            Results::Aborted(index, _) if !is_own((*index).into()) => {
                Results::Aborted(*index, Cause::Outcome(Outcome::ConditionFailed(None)))
            }
            results => results.clone(),
        };
        let encoded = encode_payload(&own).expect("a result without values is small");
        StoredResult { id: self.id.0, digest: self.digest(keyspace), encoded }
    }

    /// Its results, if the `parts` of a committed group have any for its ID. They are an error if that was used for another request,
    /// or a part has been purged.
    pub(super) fn results_in(
        &self,
        parts: &[(KeyspaceId, &Verdict)],
    ) -> Option<Result<Results, Failure>> {
        let own = parts.iter().filter(|(keyspace, _)| self.keyspaces.contains(keyspace));
        let found = own.map(|(keyspace, verdict)| self.stored_in(*keyspace, verdict));
        let found: Option<Result<Vec<_>, _>> = found.collect();
        Some(found?.and_then(|found| self.merge(found).ok_or_else(Failure::expired_transaction)))
    }

    fn stored_in(
        &self,
        keyspace: KeyspaceId,
        verdict: &Verdict,
    ) -> Option<Result<(KeyspaceId, Results), Failure>> {
        let is_own = |stored: &&StoredResult| {
            verdict.is_v4 || stored.id == self.id.0 || seeded_bug(Mutant::ResultOfAnotherMember)
        };
        let stored = verdict.results.iter().find(is_own)?;
        if stored.digest != self.digest(keyspace) {
            let detail = "the request ID was already used for another transaction; create a new ID for each one";
            return Some(Err(Invalid::Message { detail: detail.to_owned() }.into()));
        }
        let decoded = decode_payload(&stored.encoded).map(|results| (keyspace, results));
        Some(decoded.map_err(|error| Failure::Internal { detail: error.to_string() }))
    }

    /// Joins the results of all its keyspaces; `None` if one is missing.
    fn merge(&self, parts: Vec<(KeyspaceId, Results)>) -> Option<Results> {
        let mut outcomes = Vec::new();
        for (keyspace, results) in parts {
            match results {
                Results::Committed(own) => outcomes.push((keyspace, own.into_iter())),
                Results::Aborted(index, _) if self.keyspace_of(index.into()) != Some(keyspace) => {}
                results => return Some(results),
            }
        }
        let next = |(address, _): &(Address, _)| {
            outcomes.iter_mut().find(|(keyspace, _)| *keyspace == address.keyspace)?.1.next()
        };
        self.keys.iter().map(next).collect::<Option<_>>().map(Results::Committed)
    }

    fn keyspace_of(&self, index: usize) -> Option<KeyspaceId> {
        Some(self.keys.get(index)?.0.keyspace)
    }

    /// Identifies its operations in `keyspace`, and which other keyspaces it has.
    pub(super) fn digest(&self, keyspace: KeyspaceId) -> u128 {
        let (Program::Writes(writes), 2..) = (&self.program, self.keyspaces.len()) else {
            return xxh3_128(&self.payload);
        };
        let mut keyspaces = self.keyspaces.to_vec();
        sort::ascending(&mut keyspaces);
        let is_own = |(index, _): &(usize, _)| self.keyspace_of(*index) == Some(keyspace);
        let own: Vec<_> = writes.iter().enumerate().filter(is_own).collect();
        xxh3_128(&encode_payload(&(keyspaces, own)).expect("it is part of a payload"))
    }
}

/// The order of the parts of a transaction in `keyspaces`. The first decides, and so waits for no other. It is the one that is
/// the least likely to be lost with a region: not a resident one, and in the most datacenters.
pub fn commit_order(topology: &Topology, keyspaces: &[Arc<Keyspace>]) -> Vec<KeyspaceId> {
    let rank = |keyspace: &Arc<Keyspace>| {
        let datacenters = keyspace.replication_factor.values().filter(|factor| **factor > 0);
        (topology.residency_of(keyspace.id).is_some(), Reverse(datacenters.count()), keyspace.id)
    };
    let mut ranked: Vec<_> = keyspaces.iter().map(rank).collect();
    sort::ascending(&mut ranked);
    ranked.into_iter().map(|(.., id)| id).collect()
}
