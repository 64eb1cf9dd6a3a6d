//! Paxos for serial keys (`protocol::serial`): linearizable gets, proposals for the batches that a key's queue has collected, and transactions.

mod transaction;
mod resolver;
mod attempt;
mod read;
mod propose;
mod moved;

pub(super) use resolver::Resolutions;
pub(super) use transaction::Transactions;
pub(crate) use transaction::{DriveTransaction, TransactionRequest};
