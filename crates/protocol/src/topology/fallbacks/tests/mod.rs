//! An exhaustive model of purging one partition while one node is down (decision 0080).
//!
//! The other owners act as one replica, because a round repairs them and confirms their epoch. The node has any role in each of
//! three placements, and learns of them earlier or later than the owners. The value is the worst case for each property:
//! - once it is deleted, no frontier covers it, like an `lww` write of a retired incarnation;
//! - while only a fallback has it, a frontier covers it through a later write of another key.
//!
//! Assumption: a node that is ahead of all owners receives no put that was planned two placements ago.

mod transfers;

use std::collections::BTreeSet;

const PLACEMENTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Owner,
    Fallback,
    Unrelated,
}

/// A safeguard of the purge protocol. Tests omit one at a time to show that each is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Safeguard {
    WaitForFallbacks,
    RefuseUnrelatedRecords,
    DelegateTouchHints,
    RequireClearance,
    ClearInSameEpoch,
    ClearWithoutHints,
    ResetOnNewPlacement,
    ResetOnSkippedEpoch,
    OutwaitMessages,
}

/// The state of the key on the partition's owners, which the model treats as one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Unwritten,
    /// A fallback acknowledged the put, and the coordinator crashed before its own sync.
    Missing,
    MissingAndCovered,
    Value,
    Deleted,
    Agreed,
    Purged,
    Lost,
    Resurrected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "independent variables of the model")]
struct State {
    key: Key,
    epoch: usize,
    node_epoch: usize,
    is_up: bool,
    is_cleared: bool,
    /// The node will deliver the value from its disk.
    has_hint: bool,
    /// The value is in the node's memory or connections: a get with read repair, a touch, or a relayed copy.
    has_message: bool,
}

struct Model {
    roles: [Role; PLACEMENTS],
    omitted: Option<Safeguard>,
}

impl Model {
    fn has(&self, safeguard: Safeguard) -> bool {
        self.omitted != Some(safeguard)
    }

    fn requests(&self, state: State, next: &mut Vec<State>) {
        match state.key {
            Key::Unwritten => next.push(State { key: Key::Value, ..state }),
            Key::Value => next.push(State { key: Key::Deleted, ..state }),
            _ => {}
        }
        if !state.is_up {
            return;
        }
        let role = self.roles[state.node_epoch];
        let is_ahead = state.node_epoch > state.epoch;
        let oldest_plan = if is_ahead { state.epoch } else { 0 };
        let is_asked = self.roles[oldest_plan..=state.epoch].contains(&Role::Fallback);
        let accepts = role != Role::Unrelated || !self.has(Safeguard::RefuseUnrelatedRecords);
        if state.key == Key::Unwritten && is_asked && accepts {
            next.extend([Key::Value, Key::Missing].map(|key| State {
                key,
                has_hint: true,
                ..state
            }));
        }
        if state.key == Key::Value {
            next.push(State { has_message: true, ..state });
            // Only an owner stores a hint here. A node is not yet an owner if the other owners do not know of its move.
            if role == Role::Owner && !is_ahead || !self.has(Safeguard::DelegateTouchHints) {
                next.push(State { has_hint: true, ..state });
            }
        }
        let key = match state.key {
            Key::Missing => Key::Value,
            Key::MissingAndCovered => Key::Lost,
            Key::Purged => Key::Resurrected,
            key => key,
        };
        next.extend(state.has_hint.then_some(State { key, has_hint: false, ..state }));
        next.extend(state.has_message.then_some(State { key, has_message: false, ..state }));
    }

    fn changes(&self, state: State, next: &mut Vec<State>) {
        // The node goes down or comes back. It keeps its pending messages, because it may only be paused or cut off.
        next.push(State { is_up: !state.is_up, ..state });
        for epoch in state.epoch + 1..PLACEMENTS {
            let looks_unchanged =
                epoch > state.epoch + 1 && self.roles[epoch] == self.roles[state.epoch];
            let reset = if looks_unchanged {
                Safeguard::ResetOnSkippedEpoch
            } else {
                Safeguard::ResetOnNewPlacement
            };
            next.push(State { epoch, is_cleared: state.is_cleared && !self.has(reset), ..state });
        }
        if state.is_up && state.node_epoch + 1 < PLACEMENTS {
            next.push(State { node_epoch: state.node_epoch + 1, ..state });
        }
    }

    fn purging(&self, state: State, next: &mut Vec<State>) {
        if state.is_up
            && (state.node_epoch == state.epoch || !self.has(Safeguard::ClearInSameEpoch))
            && (!state.has_hint || !self.has(Safeguard::ClearWithoutHints))
        {
            next.push(State { is_cleared: true, ..state });
        }
        let agrees = if state.is_up { !state.has_hint } else { self.may_skip(state) };
        match state.key {
            Key::Missing if agrees => next.push(State { key: Key::MissingAndCovered, ..state }),
            Key::Deleted if agrees => next.push(State { key: Key::Agreed, ..state }),
            Key::Agreed => {
                let has_message = state.has_message && !self.has(Safeguard::OutwaitMessages);
                next.push(State { key: Key::Purged, has_message, ..state });
            }
            _ => {}
        }
    }

    fn may_skip(&self, state: State) -> bool {
        let is_needed = match self.roles[state.epoch] {
            Role::Owner => true,
            Role::Fallback => self.has(Safeguard::WaitForFallbacks),
            Role::Unrelated => false,
        };
        !is_needed && (state.is_cleared || !self.has(Safeguard::RequireClearance))
    }

    fn reachable(&self) -> BTreeSet<State> {
        let mut next = vec![State {
            key: Key::Unwritten,
            epoch: 0,
            node_epoch: 0,
            is_up: true,
            is_cleared: false,
            has_hint: false,
            has_message: false,
        }];
        let mut seen = BTreeSet::new();
        while let Some(state) = next.pop() {
            if seen.insert(state) {
                self.requests(state, &mut next);
                self.changes(state, &mut next);
                self.purging(state, &mut next);
            }
        }
        seen
    }
}

/// Whether the key can reach the state `outcome` without the safeguard `omitted`, for any sequence of the node's roles.
fn reaches(omitted: Option<Safeguard>, outcome: Key) -> bool {
    let all = [Role::Unrelated, Role::Fallback, Role::Owner];
    (0..27_usize).any(|number| {
        let model = Model { roles: [1, 3, 9].map(|digit| all[number / digit % 3]), omitted };
        model.reachable().iter().any(|state| state.key == outcome)
    })
}

#[test]
fn skipping_a_cleared_node_neither_loses_nor_resurrects_a_value() {
    assert!(!reaches(None, Key::Lost));
    assert!(!reaches(None, Key::Resurrected));
}

#[test]
fn a_former_owner_and_fallback_can_be_skipped() {
    let model = Model { roles: [Role::Owner, Role::Fallback, Role::Unrelated], omitted: None };
    let is_skipped =
        |state: State| state.key == Key::Deleted && !state.is_up && model.may_skip(state);
    assert!(model.reachable().into_iter().any(is_skipped));
}

#[test]
fn every_safeguard_is_needed() {
    for safeguard in [
        Safeguard::WaitForFallbacks,
        Safeguard::RefuseUnrelatedRecords,
        Safeguard::DelegateTouchHints,
        Safeguard::RequireClearance,
        Safeguard::ClearInSameEpoch,
        Safeguard::ClearWithoutHints,
        Safeguard::ResetOnNewPlacement,
        Safeguard::ResetOnSkippedEpoch,
        Safeguard::OutwaitMessages,
    ] {
        assert!(reaches(Some(safeguard), Key::Resurrected), "{safeguard:?}");
    }
    assert!(reaches(Some(Safeguard::RequireClearance), Key::Lost));
}
