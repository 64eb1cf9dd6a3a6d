//! Tests of reads over a link that records sent frames.

use atoll_protocol::ids::{Epoch, KeyspaceId};
use atoll_protocol::wire::Kind;
use parking_lot::Mutex;

use super::*;
use crate::cluster::net::SendFailure;
use crate::cluster::net::fake_link::FakeLink;
use crate::runtime::env::RealEnv;

const FAR: MonoTime = MonoTime::from_nanos(u64::MAX);
const PEER: NodeIndex = NodeIndex(1);

fn connected() -> (Arc<Peers>, Arc<FakeLink>) {
    let link = FakeLink::create();
    let peers = Arc::new(Peers::new(RealEnv::create(), Arc::default(), 2, || 0));
    peers.adopt(PEER, link.clone());
    (peers, link)
}

fn read() -> PeerRequest {
    PeerRequest::Read { keyspace: KeyspaceId(1), key: Bytes::from_static(b"k"), known: None }
}

fn reply(request: u64, reply: &PeerReply) -> Frame {
    let envelope = Envelope { request, epoch: Epoch(1), budget: None };
    wire::to_frame(reply, Bytes::new(), envelope).unwrap()
}

/// Starts a read from `peer`, and returns a slot that receives its result.
fn begin(
    peers: &Arc<Peers>,
    peer: NodeIndex,
) -> (Result<ReadCall, SendFailure>, Arc<Mutex<Option<ReadAnswer>>>) {
    let outcome = Arc::new(Mutex::new(None));
    let slot = outcome.clone();
    let call =
        peers.begin_read((peer, Epoch(1)), &read(), FAR, move |answer| *slot.lock() = Some(answer));
    (call, outcome)
}

#[tokio::test]
async fn a_read_is_counted_while_it_is_under_way_and_timed_when_it_is_answered() {
    let (peers, link) = connected();
    let idle = peers.read_cost(PEER, peers.env.mono());
    let (call, outcome) = begin(&peers, PEER);
    let request = link.sent.lock()[0].clone();
    assert_eq!(Kind::from_byte(request.kind), Some(Kind::PeerRequest));
    assert_eq!(peers.reads_of(PEER).in_flight(), 1);
    peers.complete(reply(request.request, &PeerReply::Absent));
    assert_eq!(outcome.lock().take(), Some(Ok((PeerReply::Absent, Bytes::new()))));
    assert_eq!(peers.reads_of(PEER).in_flight(), 0);
    // Cancelling after the reply sends nothing.
    call.unwrap().call_off();
    assert_eq!(link.sent.lock().len(), 1);
    assert!(peers.read_cost(PEER, peers.env.mono()) >= idle);
    assert_eq!(peers.reads_of(PEER).in_flight(), 0);
}

#[tokio::test]
async fn a_read_has_the_epoch_of_its_plan() {
    let link = FakeLink::create();
    let peers = Arc::new(Peers::new(RealEnv::create(), Arc::new(7.into()), 2, || 0));
    peers.adopt(PEER, link.clone());
    let _call = begin(&peers, PEER);
    assert_eq!(link.sent.lock()[0].epoch, Epoch(1));
}

#[tokio::test]
async fn a_cancelled_read_is_notified_and_no_longer_awaited() {
    let (peers, link) = connected();
    let (call, outcome) = begin(&peers, PEER);
    assert_eq!(peers.reads_of(PEER).in_flight(), 1);
    call.unwrap().call_off();
    let sent = link.sent.lock().clone();
    let [request, cancel] = sent.as_slice() else { panic!("{sent:?}") };
    let notice = wire::from_frame::<PeerNotice>(cancel).unwrap();
    assert_eq!(notice, PeerNotice::Cancel { request: request.request });
    peers.complete(reply(request.request, &PeerReply::Absent));
    assert_eq!(*outcome.lock(), None);
    assert_eq!(peers.reads_of(PEER).in_flight(), 0);
}

#[tokio::test]
async fn a_read_is_lost_with_its_link() {
    let (peers, link) = connected();
    let (call, outcome) = begin(&peers, PEER);
    let id = peers.newest(PEER).unwrap().id;
    peers.drop_link(PEER, id, "gone");
    assert_eq!(outcome.lock().take(), Some(Err(CallError::Lost)));
    assert_eq!(peers.reads_of(PEER).in_flight(), 0);
    drop(call);
    assert_eq!(link.sent.lock().len(), 1);
    assert_eq!(peers.reads_of(PEER).in_flight(), 0);
}

#[tokio::test]
async fn a_read_that_is_dropped_sends_nothing_and_who_is_not_connected_is_not_read() {
    let (peers, link) = connected();
    let (call, outcome) = begin(&peers, PEER);
    drop(call);
    assert_eq!(link.sent.lock().len(), 1);
    assert_eq!(peers.reads_of(PEER).in_flight(), 0);
    let (call, untold) = begin(&peers, NodeIndex(0));
    assert_eq!(call.err(), Some(SendFailure::Closed));
    assert_eq!(*untold.lock(), None);
    assert_eq!(*outcome.lock(), None);
}
