//! Paxos for serial keys (`protocol::serial`): proposals for the batches of a key's queue, gets beside writers, and transactions.

mod transaction;
mod snapshot;
mod common_driver;
mod groups;
mod guesses;
mod read;
mod resolver;
mod forgetting;
mod attempt;
mod later_parts;
mod outcome;
mod sending;
mod propose;
mod moved;

use atoll_protocol::transaction::Copies;
use parking_lot::Mutex;

pub(crate) use later_parts::StorePart;
pub(crate) use outcome::AskDriver;
#[cfg(test)]
pub(super) use outcome::Question;
pub(super) use resolver::Resolutions;
pub(crate) use sending::{Forwarded, TransactionRequest};
pub(crate) use transaction::{Across, DriveTransaction, Driven};

/// The state of the transactions that this node drives or routes.
#[derive(Default)]
pub(super) struct Transactions {
    groups: groups::Groups,
    attempts: outcome::Attempts,
    contention: common_driver::Contention,
    forgetting: forgetting::Forgetting,
    memory: attempt::FetchMemory,
    copies: Mutex<Copies>,
}
