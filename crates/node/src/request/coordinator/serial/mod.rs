//! Paxos for serial keys (`protocol::serial`): linearizable gets, and proposals for the batches that `edits` has queued.

mod read;
mod propose;
mod moved;
