//! Acknowledges the writes of peers. The successful writes of a batch share one notice per coordinator.
//!
//! Invariant: ownership is checked for each write after it is stored. A refusal, or a vote that has more to say than "granted", gets
//! its own notice.

use atoll_protocol::ids::{KeyspaceId, NodeIndex, OperationId};
use atoll_protocol::serial::Vote;
use atoll_protocol::wan::{Class, Scope, Traffic};
use atoll_protocol::wire::{ApplyOutcome, ErrorCode, Extended, PeerNotice};
use bytes::Bytes;
use smallvec::SmallVec;

use super::PeerService;
use super::apply::Planned;
use crate::store::replica::{Acknowledger, PeerAnswer, PeerOutcome, ReplicaError, Ticket};
use crate::telemetry::SpanKind;

/// The maximum number of writes in one notice. At up to 10 bytes each, the notice remains a small frame, which an outbox accepts
/// even at its byte limit.
const GROUP_WRITES_MAX: usize = 128;

/// Where and how an acknowledgement is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) coordinator: NodeIndex,
    pub(super) class: Class,
    /// The keyspace, if the acknowledgement is a Paxos vote on a serial key; otherwise `None`.
    pub(super) serial: Option<KeyspaceId>,
}

/// Successful writes that are acknowledged to the same coordinator in one notice.
struct Group {
    route: Route,
    first: OperationId,
    others: Vec<OperationId>,
    /// The holders of local reads that the votes name.
    holders: Option<Box<[NodeIndex]>>,
    /// Whether the records have seen all that this replica stores.
    are_covering: bool,
}

impl Acknowledger for PeerService {
    fn acknowledge(&self, outcomes: Vec<PeerOutcome>) {
        let mut groups: SmallVec<Group, 4> = SmallVec::new();
        for PeerOutcome { ticket, partition, result } in outcomes {
            let Ticket { operation, keyspace, planned: epoch, .. } = ticket;
            let request = Planned { keyspace, partition, epoch };
            let answer: PeerAnswer = match self.check_admitted(request).and(result) {
                Ok(answer) => answer,
                Err(error) => {
                    self.refuse(&ticket, &error);
                    continue;
                }
            };
            self.close_span(&ticket, None);
            let (route, holders) = (Route::of(&ticket), self.holders_in(keyspace, partition));
            let are_covering = matches!(answer, PeerAnswer::Covering);
            let is_alike =
                |group: &Group| group.holders == holders && group.are_covering == are_covering;
            if let PeerAnswer::Voted(vote, record) = answer
                && (vote != Vote::Granted || !record.is_empty())
            {
                // If the vote cannot be sent, abstain instead. That notice carries no record, so even a full outbox accepts it.
                let mut voted = Extended::from(PeerNotice::Voted { operation, vote });
                voted.extensions.holders = holders;
                if !self.send_ack(route, voted.as_ref(), record) {
                    self.send_ack(route, (&route.refusal(operation)).into(), Bytes::new());
                }
            } else if let Some(group) =
                groups.iter_mut().find(|group| group.accepts(route) && is_alike(group))
            {
                group.others.push(operation);
            } else {
                groups.push(Group {
                    route,
                    first: operation,
                    others: Vec::new(),
                    holders,
                    are_covering,
                });
            }
        }
        groups.into_iter().for_each(|group| self.send_group(group));
    }
}

impl PeerService {
    /// Refuses a write, or abstains from a vote.
    pub(super) fn refuse(&self, ticket: &Ticket, error: &ReplicaError) {
        self.close_span(ticket, Some(error));
        if matches!(error, ReplicaError::BaseMissing) {
            return self.ask_for_whole(ticket.coordinator, ticket.operation);
        }
        // Do not log each write that a full disk rejects: `store/replica/refusal.rs` logs that condition once.
        let is_known = ticket.keyspace.is_serial() || matches!(error, ReplicaError::Moved);
        if !is_known && !self.replica.is_refusing() {
            tracing::warn!(%error, "record from a peer refused");
        }
        let route = Route::of(ticket);
        self.send_ack(route, (&route.refusal(ticket.operation)).into(), Bytes::new());
    }

    /// Asks for the whole record of a write that came as a delta or an operand.
    pub(super) fn ask_for_whole(&self, coordinator: NodeIndex, operation: OperationId) {
        let peers = &self.peers;
        let mut refusal =
            Extended::from(PeerNotice::Applied { operation, outcome: ApplyOutcome::Refused });
        refusal.extensions.error_code = Some(ErrorCode::BaseMissing);
        let traffic = Traffic::new(Class::Request, Scope::Internal);
        // A send failure is harmless: the coordinator gets no acknowledgement, and stores a hint.
        let _ = peers.notify_extended(
            coordinator,
            peers.epoch(),
            refusal.as_ref(),
            Bytes::new(),
            traffic,
        );
    }

    /// Sends `ack` to the coordinator, and returns whether it was queued.
    pub(super) fn send_ack(&self, route: Route, ack: Extended<&PeerNotice>, record: Bytes) -> bool {
        let (peers, Route { coordinator, class, serial }) = (&self.peers, route);
        let traffic = Traffic::new(class, serial.map_or(Scope::Internal, Scope::Keyspace));
        let sent = peers.notify_extended(coordinator, peers.epoch(), ack, record, traffic);
        if let Err(error) = &sent {
            tracing::debug!(%coordinator, %error, "acknowledgement not sent");
        }
        sent.is_ok()
    }

    fn send_group(&self, Group { route, first, others, holders, are_covering }: Group) {
        let notice = route.success(first);
        let mut ack = Extended::from(&notice);
        ack.extensions.other_operations = (!others.is_empty()).then(|| others.into());
        ack.extensions.holders = holders;
        ack.extensions.is_checked = are_covering;
        self.send_ack(route, ack, Bytes::new());
    }

    fn close_span(&self, ticket: &Ticket, error: Option<&ReplicaError>) {
        let Some(span) = &ticket.span else { return };
        let name = if ticket.keyspace.is_serial() { "vote" } else { "apply" };
        self.tracer.close_write(span, |span| {
            span.named(name).of_kind(SpanKind::Server).failed(error.map(ToString::to_string))
        });
    }
}

impl Group {
    fn accepts(&self, route: Route) -> bool {
        self.route == route && self.others.len() + 1 < GROUP_WRITES_MAX
    }
}

impl Route {
    fn of(&Ticket { coordinator, class, keyspace, .. }: &Ticket) -> Self {
        Self { coordinator, class, serial: keyspace.is_serial().then_some(keyspace) }
    }

    fn success(self, operation: OperationId) -> PeerNotice {
        match self.serial {
            Some(_) => PeerNotice::Voted { operation, vote: Vote::Granted },
            None => PeerNotice::Applied { operation, outcome: ApplyOutcome::Durable },
        }
    }

    fn refusal(self, operation: OperationId) -> PeerNotice {
        match self.serial {
            Some(_) => PeerNotice::Voted { operation, vote: Vote::Abstained },
            None => PeerNotice::Applied { operation, outcome: ApplyOutcome::Refused },
        }
    }
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::Epoch;
    use atoll_protocol::wire::Envelope;

    use super::*;

    #[test]
    fn a_full_group_is_a_small_frame() {
        let route = Route { coordinator: NodeIndex(1), class: Class::Request, serial: None };
        let mut group = Group {
            route,
            first: OperationId(u64::MAX),
            others: Vec::new(),
            holders: None,
            are_covering: true,
        };
        while group.accepts(route) {
            group.others.push(group.first);
        }
        let notice: PeerNotice = route.success(group.first);
        let mut ack = Extended::from(&notice);
        ack.extensions.other_operations = Some(group.others.into());
        ack.extensions.is_checked = true;
        let envelope = Envelope { request: 1, epoch: Epoch(1), budget: None };
        let frame = ack.to_frame(Bytes::new(), envelope).unwrap();
        assert!(frame.encoded_len() <= atoll_quic::SMALL_FRAME_BYTES);
    }
}
