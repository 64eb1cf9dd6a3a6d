//! The authorization rule of each request.
//!
//! Invariant: every `match` here is exhaustive, so a new request or command does not compile until it has a rule.

use super::{HintsCommand, RepairCommand, Request, TypedRead};
use crate::change::Change;
use crate::ids::Name;
use crate::topology::{Edit, Right};

/// The authorization rule and category of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access<'a> {
    /// The authorization rule.
    pub rule: Rule<'a>,
    /// The request's category.
    pub class: Class,
}

/// Who may send a request. An admin certificate satisfies every rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule<'a> {
    /// Every client. The answer leaves out the keyspaces that the client has no right to.
    Anyone,
    /// Clients with this right to the keyspace of this name.
    Grant(&'a Name, Right),
    /// Admins only. Contains the operation's description for the error message.
    Admin(&'static str),
}

/// The category of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// It reads or writes records.
    Data,
    /// A client needs it to find the nodes.
    Discovery,
    /// It reports on the cluster, or changes it.
    Control,
}

const TOPOLOGY: Rule<'static> = Rule::Admin("changing the topology");

impl Request {
    /// The authorization rule and category of this request.
    pub fn access(&self) -> Access<'_> {
        let data =
            |keyspace, right| Access { rule: Rule::Grant(keyspace, right), class: Class::Data };
        let unless_empty = |edits: &[Edit]| if edits.is_empty() { Rule::Anyone } else { TOPOLOGY };
        let rule = match self {
            Self::Get(get) | Self::Typed(TypedRead::Get(get)) => {
                return data(&get.keyspace, Right::Read);
            }
            Self::Scan(scan) | Self::Typed(TypedRead::Scan(scan)) => {
                return data(&scan.keyspace, Right::Read);
            }
            Self::Records(records) | Self::Typed(TypedRead::Records(records)) => {
                return data(&records.keyspace, Right::Read);
            }
            Self::Put(put) => return data(&put.keyspace, Right::Write),
            Self::Contexts(batch) => return data(&batch.keyspace, Right::Read),
            Self::Puts(batch) => return data(&batch.keyspace, Right::Write),
            Self::Serial(serial) => return data(&serial.keyspace, Right::Write),
            Self::Redis(redis) => return data(&redis.keyspace, redis.right.min(Right::Write)),
            Self::Touch(get, _) => return data(&get.keyspace, Right::Write),
            Self::Cluster | Self::Features => {
                return Access { rule: Rule::Anyone, class: Class::Discovery };
            }
            Self::Catalog { keyspace: None, .. } => {
                Rule::Admin("backing up all keyspaces, or restoring")
            }
            Self::Explain { keyspace, .. } | Self::Catalog { keyspace: Some(keyspace), .. } => {
                Rule::Grant(keyspace, Right::Read)
            }
            Self::ChangeKeyspace { keyspace, .. } | Self::DropKeyspace { keyspace, .. } => {
                Rule::Grant(keyspace, Right::Administer)
            }
            Self::RetiredTracedGet
            | Self::RetiredTracedPut
            | Self::RetiredTopology
            | Self::RetiredChangeTopology
            | Self::RetiredEditTopology
            | Self::Status
            | Self::Storage
            | Self::Repair(RepairCommand::Status)
            | Self::Hints(HintsCommand::List)
            | Self::Tombstones
            | Self::Conditions
            | Self::Activity
            | Self::Listeners
            | Self::Scaling
            | Self::Databases
            | Self::Keyspaces => Rule::Anyone,
            Self::Revocations { lists } if lists.is_empty() => Rule::Anyone,
            Self::Revocations { .. } => Rule::Admin("revoking certificates"),
            Self::EditTopologyWithScaling(edits) => unless_empty(edits),
            Self::ReplaceVoters { .. } => TOPOLOGY,
            Self::CreateKeyspace(_)
            | Self::CreateGroupedKeyspace(..)
            | Self::CreateSerialKeyspace(..) => Rule::Admin("creating a keyspace"),
            Self::Fault(_) => Rule::Admin("injecting faults"),
            Self::Repair(RepairCommand::Start) => Rule::Admin("starting a repair"),
            Self::Repair(RepairCommand::Pause) => Rule::Admin("pausing repair"),
            Self::Repair(RepairCommand::Restore) => Rule::Admin("restoring refused values"),
            Self::Hints(HintsCommand::Replay) => Rule::Admin("replaying hints"),
            Self::Hints(HintsCommand::Drop { .. }) => Rule::Admin("dropping hints"),
            Self::Passwords => Rule::Admin("listing passwords"),
            Self::ConsoleLink(_) => Rule::Admin("creating a console link"),
            // The node decodes the call, and applies `Method::rule` instead.
            Self::Call(_) => Rule::Admin("calling a method"),
            Self::Change(change) => rule_of(change),
        };
        Access { rule, class: Class::Control }
    }
}

fn rule_of(change: &Change) -> Rule<'_> {
    match change {
        Change::Keyspace { factors, .. } if !factors.is_empty() => {
            Rule::Admin("changing replication factors")
        }
        Change::Keyspace { keyspace, .. } | Change::DropKeyspace { keyspace, .. } => {
            Rule::Grant(keyspace, Right::Administer)
        }
        Change::Password(_) => Rule::Admin("changing passwords"),
        Change::Database(_) => Rule::Admin("changing Redis databases"),
        Change::Restore(_) => Rule::Admin("restoring a backup"),
        Change::Edits(_)
        | Change::Remove { .. }
        | Change::Replace { .. }
        | Change::RemoveDc { .. }
        | Change::Revert { .. }
        | Change::AcknowledgeLoss => TOPOLOGY,
    }
}
