//! Contended transactions meet at one node of their keyspace, the *common driver*, so that they share its groups.
//!
//! 1. A key is marked when a transaction meets another driver's lock on it. Transactions on a marked key go to the common driver.
//! 2. Its replies renew the mark while the key has callers at several nodes.
//!
//! Invariant: safety does not depend on the marks, nor on all nodes choosing the same common driver.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Liveness;
use atoll_protocol::record::Holder;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Token;
use atoll_protocol::transaction::Address;
use parking_lot::Mutex;

use super::sending::{TransactionRequest, spans_datacenters};
use crate::request::changes::KeyChanges;
use crate::request::coordinator::Target;
use crate::store::replica::{ReadSource, StoredKey};

/// For how long a key stays marked: dozens of round trips between regions.
const MARKED_FOR: Duration = Duration::from_secs(5);

/// The most keys with a mark. Each takes 24 bytes.
const MARKS_MAX: usize = 4_096;

/// The keys that this node knows to be contended.
#[derive(Default)]
pub(super) struct Contention(Mutex<BTreeMap<Token, Mark>>);

struct Mark {
    until: MonoTime,
    /// At the common driver, the node that has sent the key's last transaction.
    caller: NodeIndex,
}

impl Contention {
    fn update(
        &self,
        token: Token,
        (caller, now): (NodeIndex, MonoTime),
        change: impl FnOnce(&mut Mark),
    ) {
        let mut marks = self.0.lock();
        if marks.len() >= MARKS_MAX && !marks.contains_key(&token) {
            marks.retain(|_, mark| now < mark.until);
            if marks.len() > MARKS_MAX / 2 {
                marks.clear();
            }
        }
        change(marks.entry(token).or_insert(Mark { until: now, caller }));
    }
}

impl KeyChanges {
    /// The indices of the keys of `request` that are marked.
    pub(super) fn marked_keys(&self, request: &TransactionRequest) -> Vec<u16> {
        let (marks, now) = (self.transactions.contention.0.lock(), self.env.mono());
        let is_marked =
            |(_, token): &(u16, Token)| marks.get(token).is_some_and(|mark| now < mark.until);
        tokens(request)
            .take_while(|_| !marks.is_empty())
            .filter(is_marked)
            .map(|(index, _)| index)
            .collect()
    }

    /// Marks the keys of `request` with these `indices`.
    pub(super) fn mark_keys(&self, request: &TransactionRequest, indices: &[u16]) {
        let (own, now) = (self.cluster.own(), self.env.mono());
        let keys =
            (0..).zip(&request.transaction.keys).filter(|(index, _)| indices.contains(index));
        for (_, (key, _)) in keys.filter(|(_, (key, _))| self.may_keep(key.keyspace)) {
            self.transactions
                .contention
                .update(key.token(), (own, now), |mark| mark.until = now.after(MARKED_FOR));
        }
    }

    /// The locks of other drivers that this node's replica shows on the keys of `request`. Only between datacenters is a lock that
    /// fails worth that look.
    pub(super) fn foreign_locks(&self, request: &TransactionRequest) -> Vec<(u16, Holder)> {
        let holder = |Address { keyspace, key, .. }: &Address| {
            let stored = StoredKey::new(*keyspace, key);
            let holder = self.replica.read(&stored, ReadSource::Memory).ok()??.holder()?;
            holder.driver.is_some_and(|driver| driver != self.cluster.own()).then_some(holder)
        };
        let keys =
            request.transaction.keys.iter().take_while(|_| spans_datacenters(request.keyspace()));
        (0..).zip(keys).filter_map(|(index, (key, _))| Some((index, holder(key)?))).collect()
    }

    /// Notes that this driver runs `request`. Returns whether one of its contended keys also has callers at other nodes.
    pub(super) fn note_caller(&self, request: &TransactionRequest) -> bool {
        let (own, now, contention) =
            (self.cluster.own(), self.env.mono(), &self.transactions.contention);
        let (caller, named) =
            request.forwarded.as_ref().map_or((own, &[][..]), |by| (by.from, &by.contended));
        if named.is_empty() && contention.0.lock().is_empty() {
            return false;
        }
        let mut is_shared = false;
        for ((index, token), (key, _)) in tokens(request).zip(&request.transaction.keys) {
            if named.contains(&index) && self.may_keep(key.keyspace)
                || contention.0.lock().contains_key(&token)
            {
                let is_busy = self.transactions.groups.is_busy(key);
                contention.update(token, (caller, now), |mark| {
                    if std::mem::replace(&mut mark.caller, caller) != caller && is_busy {
                        mark.until = now.after(MARKED_FOR);
                    }
                    is_shared |= now < mark.until;
                });
            }
        }
        is_shared
    }

    /// The live replicas of the `common` key that are better common drivers than this node, the best first.
    pub(super) fn better_drivers(&self, common: &Target) -> Vec<NodeIndex> {
        let (own, now) = (self.cluster.own(), self.env.mono());
        let is_impaired = |node| {
            if node == own {
                self.cluster.health.is_impaired()
            } else {
                self.peers.is_avoided(node, now)
            }
        };
        let live = common
            .replicas
            .complete()
            .filter(|(node, _)| *node == own || self.peers.liveness(*node) == Liveness::Alive);
        let mut ranked: Vec<_> = live.map(|(node, dc)| ((is_impaired(node), dc), node)).collect();
        sort::by_key(&mut ranked, |(rank, _)| *rank);
        ranked
            .into_iter()
            .take_while(|((is_impaired, _), node)| !is_impaired && *node != own)
            .map(|(_, node)| node)
            .collect()
    }
}

fn tokens(request: &TransactionRequest) -> impl Iterator<Item = (u16, Token)> {
    let keys = request.transaction.keys.iter();
    (0..).zip(keys.map(|(key, _)| key.token()))
}
