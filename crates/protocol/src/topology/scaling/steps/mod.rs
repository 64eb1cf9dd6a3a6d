//! The lifecycle of autoscaled servers, from request to termination.
//!
//! 1. Once a requested server is running, it joins the cluster and gets its share of the data.
//! 2. A departing server is drained (`Stage::Leaving`), and then its node is removed. Only then may the machine be terminated.
//! 3. A server that does not start in time is abandoned.
//! 4. A server that its provider reclaims also leaves.
//!
//! The functions are pure, so no state is lost if the executing node crashes, and two nodes can safely run them concurrently.

use std::time::Duration;

use crate::ids::{Name, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::scale::{DcScaling, ElasticServer, ScaleEdit, Stage};
use crate::time::WallTime;
use crate::topology::{Edit, Node, Topology};

/// The timeout for a requested server to start.
const START_MAX: Duration = Duration::from_mins(10);

/// The lower bound for the start timeout when the rules' speed-up factor shortens it. A cloud machine takes minutes to start.
const START_MAX_LEAST: Duration = Duration::from_mins(5);

/// The capacity (relative weight) of a new node, in hundredths.
const ORDINARY: u32 = 100;

/// A running or starting server, as reported by its provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provided {
    /// The number of the request for it.
    pub request: u64,
    /// Its node.
    pub node: Name,
    /// Its address, as `host:port`.
    pub address: String,
    /// Whether the provider is reclaiming the machine and waiting for its node to leave.
    pub is_ending: bool,
}

impl Topology {
    /// The changes that are due for the servers of `dc`. Each is atomic and independent of the others. `provided` is the
    /// provider's latest response, if any.
    pub fn due_changes(
        &self,
        dc: &Name,
        provided: Option<&[Provided]>,
        now: WallTime,
    ) -> Vec<Vec<Edit>> {
        due_changes(self, dc, provided, now)
    }
}

fn due_changes(
    topology: &Topology,
    dc: &Name,
    provided: Option<&[Provided]>,
    now: WallTime,
) -> Vec<Vec<Edit>> {
    let Some(agreed) = topology.scaling().of(dc) else { return Vec::new() };
    let due = agreed.servers.iter().filter_map(|server| {
        let request = server.request;
        let reported =
            provided.and_then(|all| all.iter().find(|provided| provided.request == request));
        match server.stage {
            Stage::Ordered => due_for_order((dc, agreed), server, reported, now),
            Stage::Joined(node) | Stage::Leaving(node) if !topology.has(node) => {
                Some(vec![scale(dc, ScaleEdit::Release { request, at: now })])
            }
            // Give up on a node that was added but has not contacted the cluster in time.
            Stage::Joined(node)
                if is_late(agreed, server, now) && topology.member(node).directory.is_none() =>
            {
                let name = name_of(topology, node)?;
                let why = format!("node {name} was added and never started");
                let hand_over = Edit::Weigh { node: name, capacity: 0 };
                Some(vec![hand_over, scale(dc, ScaleEdit::GiveUp { request, at: now, why })])
            }
            Stage::Joined(node) if reported.is_some_and(|provided| provided.is_ending) => {
                let name = name_of(topology, node)?;
                let why = format!("the machine of {name} is taken back");
                let leave = ScaleEdit::Leave { requests: vec![request], at: now, why };
                Some(vec![Edit::Weigh { node: name, capacity: 0 }, scale(dc, leave)])
            }
            // An operator restored its capacity, for example with a revert. Drain it again: until it has left, no other server
            // can.
            Stage::Leaving(node)
                if topology.node(node).is_some_and(Node::holds_data)
                    && !seeded_bug(Mutant::LeaverKeepsShare) =>
            {
                Some(vec![Edit::Weigh { node: name_of(topology, node)?, capacity: 0 }])
            }
            // Remove the node once it holds no data. This includes `Joined` servers, which an operator may have drained.
            Stage::Joined(node) | Stage::Leaving(node) if !topology.holds_data(node) => {
                let remove = Edit::Remove { node: name_of(topology, node)? };
                Some(vec![remove, scale(dc, ScaleEdit::Release { request, at: now })])
            }
            Stage::Unwanted if provided.is_some() && reported.is_none() => {
                Some(vec![scale(dc, ScaleEdit::Forget { request })])
            }
            Stage::Joined(_) | Stage::Leaving(_) | Stage::Unwanted => None,
        }
    });
    let mut due: Vec<Vec<Edit>> = due.collect();
    assert!(due.len() <= agreed.servers.len(), "a server takes one step at a time");
    assert!(due.iter().all(|change| !change.is_empty()), "a change changes something");
    if agreed.is_paused_by_failures() {
        due.push(vec![scale(dc, ScaleEdit::Resume)]);
    } else if agreed.paused.is_none() && !seeded_bug(Mutant::FailedOrderPauses) {
        // Resuming resets the count of failures before it pauses autoscaling. The next order is delayed instead.
        for change in &mut due {
            if matches!(change.last(), Some(Edit::Scale { edit: ScaleEdit::GiveUp { .. }, .. })) {
                change.push(scale(dc, ScaleEdit::Resume));
            }
        }
    }
    due
}

fn scale(dc: &Name, edit: ScaleEdit) -> Edit {
    Edit::Scale { dc: dc.clone(), edit }
}

/// The next change for an ordered server, given the provider's report on it.
fn due_for_order(
    (dc, agreed): (&Name, &DcScaling),
    server: &ElasticServer,
    reported: Option<&Provided>,
    now: WallTime,
) -> Option<Vec<Edit>> {
    let request = server.request;
    match reported {
        Some(Provided { is_ending: true, .. }) => {
            let why = format!("the machine for request {request} ends before it has joined");
            Some(vec![scale(dc, ScaleEdit::GiveUp { request, at: now, why })])
        }
        Some(Provided { node, address, .. }) => {
            let add = Edit::Add {
                node: node.clone(),
                dc: dc.clone(),
                rack: server.rack.clone(),
                address: address.clone(),
                capacity: ORDINARY,
            };
            let join = ScaleEdit::Join { request, node: node.clone(), at: now };
            Some(vec![add, scale(dc, join)])
        }
        None if is_late(agreed, server, now) => {
            let why = format!("no server came for request {request}");
            Some(vec![scale(dc, ScaleEdit::GiveUp { request, at: now, why })])
        }
        None => None,
    }
}

fn name_of(topology: &Topology, node: NodeIndex) -> Option<Name> {
    topology.node(node).map(|node| node.name.clone())
}

/// Whether `server` should have started by now.
fn is_late(agreed: &DcScaling, server: &ElasticServer, now: WallTime) -> bool {
    waited(server, now) >= start_max(agreed)
}

fn waited(server: &ElasticServer, now: WallTime) -> Duration {
    Duration::from_micros(now.as_micros().saturating_sub(server.since.as_micros()))
}

fn start_max(agreed: &DcScaling) -> Duration {
    agreed.rules.hastened(START_MAX).max(START_MAX_LEAST)
}

#[cfg(test)]
mod tests;
