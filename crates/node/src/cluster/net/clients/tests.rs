//! Requests over a link with a narrow outbox, which a writer empties only when a task waits for it.

use std::collections::VecDeque;
use std::time::Duration;

use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use bytes::Bytes;
use parking_lot::Mutex;

use super::*;
use crate::cluster::net::{LinkClose, OutboxCapacity, PathStatistics, Protocol, SendFailure};
use crate::runtime::env::BoxFuture;

const SLOTS: usize = 8;

struct BoundedLink {
    identity: Identity,
    arriving: Mutex<VecDeque<Frame>>,
    outbox: Mutex<Vec<u64>>,
    sent: Mutex<Vec<u64>>,
}

impl Link for BoundedLink {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn protocol(&self) -> Protocol {
        Protocol::Client
    }

    fn remote(&self) -> String {
        String::new()
    }

    fn send(&self, frame: Frame) -> Result<(), SendFailure> {
        let mut outbox = self.outbox.lock();
        if outbox.len() >= SLOTS {
            return Err(SendFailure::Full);
        }
        outbox.push(frame.request);
        Ok(())
    }

    fn room(&self) -> OutboxCapacity {
        OutboxCapacity { free: SLOTS - self.outbox.lock().len(), slots: SLOTS }
    }

    fn wait_for_slots(&self, frames: usize) -> BoxFuture<'_, ()> {
        assert!(frames <= SLOTS, "so many never come free");
        self.sent.lock().append(&mut self.outbox.lock());
        Box::pin(std::future::ready(()))
    }

    fn recv(&self) -> BoxFuture<'_, Option<Frame>> {
        Box::pin(std::future::ready(self.arriving.lock().pop_front()))
    }

    fn send_datagram(&self, _: Bytes) -> Result<(), SendFailure> {
        Ok(())
    }

    fn recv_datagram(&self) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(std::future::pending())
    }

    fn rtt(&self) -> Duration {
        Duration::ZERO
    }

    fn path(&self) -> PathStatistics {
        PathStatistics::default()
    }

    fn is_closed(&self) -> bool {
        false
    }

    fn close(&self, _: LinkClose) {}

    fn closed(&self) -> BoxFuture<'_, String> {
        Box::pin(std::future::pending())
    }
}

fn frame(request: u64) -> Frame {
    let (meta, payload) = (Bytes::new(), Bytes::new());
    Frame { kind: 1, budget: None, request, epoch: Epoch(1), meta, payload }
}

/// A link that delivers the given number of requests.
fn bounded_link(role: fn(Name) -> Role, requests: u64) -> Arc<BoundedLink> {
    let name = |text| Name::new(text).unwrap();
    let identity = Identity { cluster: name("test"), role: role(name("somebody")) };
    let arriving = Mutex::new((0..requests).map(frame).collect());
    Arc::new(BoundedLink { identity, arriving, outbox: Mutex::default(), sent: Mutex::default() })
}

fn application(name: Name) -> Role {
    Role::Client { name }
}

fn admin(name: Name) -> Role {
    Role::Admin { name }
}

/// Every request that was answered, in order.
fn answered(link: &BoundedLink) -> Vec<u64> {
    let mut all = link.sent.lock().clone();
    all.extend(link.outbox.lock().iter());
    all.sort_unstable();
    all
}

/// No reply is lost when more requests arrive than the outbox can hold. The seeded bug `reply-dropped` makes this test fail.
#[tokio::test]
async fn every_request_of_a_burst_has_a_slot_for_its_answer() {
    let link = bounded_link(application, 1_000);
    let client = Clients::default().link(link.clone());
    let answer = |frame| {
        // A failed send shows up below as a missing reply.
        let _ = link.send(frame);
    };
    client.read_requests(answer).await;
    assert_eq!(answered(&link), (0..1_000).collect::<Vec<_>>());
}

#[tokio::test]
async fn requests_beyond_the_bound_are_refused_and_those_under_way_keep_their_slots() {
    let link = bounded_link(application, 100);
    let client = Clients::default().link(link.clone());
    let in_flight = Mutex::new(Vec::new());
    let serve = |frame: Frame| {
        let (permit, admitted) = client.enter(0);
        match admitted {
            Ok(()) => in_flight.lock().push((permit, frame)),
            Err(limit) => {
                assert_eq!(limit, Limit::ConnectionRequests);
                link.send(frame).unwrap();
            }
        }
    };
    client.read_requests(serve).await;
    let in_flight = in_flight.into_inner();
    assert_eq!(in_flight.len(), SLOTS * 3 / 4);
    assert_eq!(answered(&link).len(), 100 - in_flight.len());
    for (permit, frame) in in_flight {
        link.send(frame).unwrap();
        drop(permit);
    }
    assert_eq!(answered(&link), (0..100).collect::<Vec<_>>());
    client.enter(0).1.unwrap();
}

#[test]
fn values_under_way_are_bounded_on_each_connection_and_in_all() {
    let clients = Clients::default();
    let enter = |client: &Arc<ClientLink>| client.enter(4 * RECORD_BYTES_MAX_CEILING);
    let all: Vec<_> = (0..3).map(|_| clients.link(bounded_link(application, 0))).collect();
    let mut places = Vec::new();
    for client in all.iter().take(2) {
        for _ in 0..4 {
            let (permit, admitted) = enter(client);
            admitted.unwrap();
            places.push(permit);
        }
        assert_eq!(enter(client).1, Err(Limit::ConnectionRequests));
    }
    assert_eq!(enter(&all[2]).1, Err(Limit::OperationsInflight));
    all[2].enter(0).1.unwrap();
    places.pop();
    enter(&all[2]).1.unwrap();
    drop(places);
    // Even the largest value that fits a frame is admitted; the keyspace enforces the size limit.
    clients.link(bounded_link(application, 0)).enter(17 * RECORD_BYTES_MAX_CEILING).1.unwrap();
}

#[test]
fn operators_may_ask_all_nodes_while_applications_have_used_up_their_share() {
    let clients = Clients::default();
    let ask = |client: &Arc<ClientLink>, questions: &mut Vec<Question>| loop {
        match client.question() {
            Ok(question) => questions.push(question),
            Err(limit) => return limit,
        }
    };
    let mut questions = Vec::new();
    let first = clients.link(bounded_link(application, 0));
    assert_eq!(ask(&first, &mut questions), Limit::ConnectionRequests);
    assert_eq!(questions.len(), CONNECTION_QUESTIONS_MAX);
    while questions.len() < QUESTIONS_MAX {
        ask(&clients.link(bounded_link(application, 0)), &mut questions);
    }
    let another = clients.link(bounded_link(application, 0));
    assert_eq!(ask(&another, &mut Vec::new()), Limit::OperationsInflight);
    clients.link(bounded_link(admin, 0)).question().unwrap();
    questions.clear();
    another.question().unwrap();
}

#[test]
fn a_client_that_holds_everything_does_not_block_another() {
    let clients = Clients::default();
    let greedy = || clients.link(bounded_link(application, 0));
    let held: Vec<_> = (0..QUESTIONS_MAX)
        .map(|_| (greedy().enter(REQUEST_BYTES_MAX / QUESTIONS_MAX), greedy().question().unwrap()))
        .collect();
    assert!(greedy().enter(1).1.is_err() && greedy().question().is_err());
    let light: Arc<ClientLink> =
        clients.link(bounded_link(|_| application(Name::new("light").unwrap()), 0));
    light.enter(RECORD_BYTES_MAX_CEILING).1.unwrap();
    light.question().unwrap();
    drop((held, light));
    assert!(clients.totals.by_name.lock().is_empty());
}
