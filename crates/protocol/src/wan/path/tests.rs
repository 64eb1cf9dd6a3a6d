use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::ids::{Epoch, KeyspaceId};
use crate::wan::Reassembler;

/// A sender and a receiver with one connection.
#[derive(Default)]
struct Pair {
    sender: Path,
    receiver: Path,
    now: MonoTime,
}

fn frame(request: u64, bytes: usize) -> Frame {
    let payload = (0..=250).cycle().take(bytes).collect();
    Frame {
        kind: 5,
        budget: None,
        request,
        epoch: Epoch(1),
        meta: Bytes::from_static(b"meta"),
        payload,
    }
}

fn traffic(class: Class) -> Traffic {
    Traffic::new(class, Scope::Keyspace(KeyspaceId(1)))
}

impl Pair {
    fn new() -> Self {
        let mut pair = Self::default();
        pair.sender.set_window(0, 10_000);
        pair.receiver.set_window(0, 10_000);
        pair
    }

    fn queue(&mut self, class: Class, count: u64, bytes: usize) {
        let frame = frame(0, bytes);
        (0..count)
            .for_each(|_| self.sender.enqueue(self.now, 0, frame.clone(), traffic(class)).unwrap());
    }

    /// Advances the time by 100 ms, and returns the bundles that are then sent.
    fn send(&mut self) -> Vec<(Class, Scope, Bundle)> {
        self.now = self.now.after(Duration::from_millis(100));
        std::iter::from_fn(|| {
            let next = self.sender.poll(self.now).ok()?;
            Some((
                next.class,
                next.scope,
                Bundle::from_frame(self.sender.on_sent(self.now, next)).unwrap(),
            ))
        })
        .collect()
    }

    fn round_trips(&mut self, count: usize) -> Vec<(Class, Scope, Bundle)> {
        let mut all = Vec::new();
        for _ in 0..count {
            let sent = self.send();
            sent.iter().for_each(|(.., bundle)| self.receiver.on_received(self.now, 0, bundle));
            all.extend(sent);
            while let Ok(receipt) = self.receiver.poll(self.now) {
                self.sender.on_received(self.now, 0, &receipt.bundle);
                self.receiver.on_sent(self.now, receipt);
            }
        }
        all
    }
}

fn percent(sent: &[(Class, Scope, Bundle)], class: Class) -> usize {
    100 * sent.iter().filter(|(sent_class, ..)| *sent_class == class).count() / sent.len()
}

#[test]
fn a_request_overtakes_bulk_data_and_large_requests() {
    let mut pair = Pair::new();
    pair.queue(Class::Bulk, 1, 500_000);
    pair.queue(Class::Request, 1, 500_000);
    assert!(pair.send().len() <= 6, "the windows are full");
    pair.queue(Class::Request, 1, 100);
    let (.., bundle) = pair.send().pop().unwrap();
    assert_eq!(Reassembler::default().unpack(bundle).unwrap(), [frame(0, 100)]);
}

#[test]
fn no_class_starves() {
    for (higher, rate) in [(Class::Replication, None), (Class::Request, Some(100_000))] {
        let mut pair = Pair::new();
        pair.sender.set_rate(rate);
        pair.queue(higher, 500, 10_000);
        pair.queue(Class::Bulk, 500, 10_000);
        let share = percent(&pair.round_trips(100), Class::Bulk);
        assert!((9..=14).contains(&share), "{share}% beside {higher:?}");
    }
}

#[test]
fn a_limit_holds_and_does_not_delay_control_traffic() {
    let mut pair = Pair::new();
    pair.sender.set_rate(Some(100_000));
    pair.queue(Class::Bulk, 10, 500_000);
    pair.round_trips(200);
    assert!(
        (1_950_000..2_050_000).contains(&pair.sender.sent_bytes()),
        "{}",
        pair.sender.sent_bytes()
    );
    assert_eq!(pair.sender.take_demand(pair.now), UNMET_DEMAND);
    pair.sender.charge(pair.now, 0, 1_000_000);
    assert!(pair.sender.may_bypass(pair.now, 0, &frame(0, 0), Traffic::CONTROL));
    assert!(!pair.sender.may_bypass(pair.now, 0, &frame(0, 0), traffic(Class::Request)));
}

#[test]
fn the_replication_queue_is_bounded_by_size_and_by_delay() {
    for (queued, waited) in [(4_096, 0), (100, 21)] {
        let mut pair = Pair::new();
        pair.queue(Class::Replication, queued, 1_000);
        (0..waited).for_each(|_| drop(pair.send()));
        assert_eq!(
            pair.sender.enqueue(pair.now, 0, frame(0, 1), traffic(Class::Replication)),
            Err(QueueFull)
        );
        assert!(!pair.sender.is_overloaded(pair.now, 0), "requests are not affected");
    }
}

#[test]
fn lost_bundles_do_not_close_the_window() {
    let mut pair = Pair::new();
    pair.queue(Class::Bulk, 10, 10_000);
    pair.send();
    assert_eq!(pair.sender.undelivered_since(0, Class::Bulk), Some(MonoTime::ZERO));
    pair.round_trips(20);
    assert_eq!(pair.sender.undelivered_since(0, Class::Bulk), None);
}

#[test]
fn an_expired_request_is_not_sent() {
    let mut pair = Pair::new();
    let expiring = Traffic { expires: Some(MonoTime::from_nanos(1)), ..traffic(Class::Request) };
    pair.sender.enqueue(pair.now, 0, frame(0, 100), expiring).unwrap();
    assert!(pair.send().iter().all(|(.., bundle)| bundle.body.is_empty()));
    assert_eq!(pair.sender.queued_bytes(Class::Request), 0);
}

#[test]
fn bundle_format_1_is_stable() {
    let mut pair = Pair::new();
    pair.queue(Class::Bulk, 1, 20_000);
    let (.., mut bundle) = pair.send().pop().unwrap();
    bundle.header.receipts = [Some(9), None, None];
    bundle.header.codec = Some(crate::wan::Codec::Zstd);
    let frame = bundle.into_frame();
    let hex = hex::encode(&frame.meta);
    let expected = "0102000000 0100000000 010900000000000000 00 00 01 0100000000000000 0030000000000000 444e000000000000 01";
    assert_eq!((frame.kind, frame.request, hex), (6, 2, expected.replace(' ', "")));
}

#[test]
fn extensions_5_to_8_are_stable() {
    use crate::ids::{DcIndex, NodeIndex};
    use crate::wire::{Extensions, Message, PeerRequest, WanGossip};

    let wan = WanGossip {
        demands: vec![(DcIndex(1), 2)],
        waiting_for: vec![NodeIndex(3)],
        delivering_to: Vec::new(),
    };
    let extensions = Extensions {
        is_asynchronous: true,
        is_delta: true,
        replicas: Some([NodeIndex(4)].into()),
        wan: Some(wan.into()),
        ..Extensions::NONE
    };
    let meta = PeerRequest::Status.encode_meta(&extensions).unwrap();
    let hex = hex::encode(&meta);
    let expected = "03000000 050000000000 068000000000 07000a000000 0100000000000000 0400 \
        080023000000 0100000000000000 01 0200000000000000 0100000000000000 0300 0000000000000000";
    assert_eq!(hex, expected.replace(' ', ""));
    assert_eq!(PeerRequest::decode_meta(&meta).unwrap().extensions, extensions);
}

#[test]
fn the_silence_digest_extension_is_stable() {
    use crate::wire::{Extensions, Message, PeerRequest};

    let extensions =
        Extensions { silence_digest: std::num::NonZeroU64::new(7), ..Extensions::NONE };
    let meta = PeerRequest::Status.encode_meta(&extensions).unwrap();
    assert_eq!(meta[4..], [17, 0, 8, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(PeerRequest::decode_meta(&meta).unwrap().extensions, extensions);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn every_frame_arrives_once_in_a_bundle_of_its_keyspace(
        frames in prop::collection::vec((0u64..3, 0usize..3, prop_oneof![0usize..2_000, 0usize..80_000]), 0..20),
    ) {
        let mut pair = Pair::new();
        let mut expected = Vec::new();
        for (number, (keyspace, class, bytes)) in (0..).zip(frames) {
            let scope = Scope::Keyspace(KeyspaceId(keyspace));
            let class = [Class::Request, Class::Replication, Class::Bulk][class];
            pair.sender.enqueue(pair.now, 0, frame(number, bytes), Traffic::new(class, scope)).unwrap();
            expected.push((scope, frame(number, bytes)));
        }
        let mut reassembler = Reassembler::default();
        let mut arrived = Vec::new();
        for (_, scope, bundle) in pair.round_trips(100).into_iter().rev() {
            arrived.extend(reassembler.unpack(bundle).unwrap().into_iter().map(|frame| (scope, frame)));
        }
        arrived.sort_by_key(|(_, frame)| frame.request);
        prop_assert_eq!(arrived, expected);
    }
}

#[test]
fn reserved_bundles_fill_the_window_until_they_are_compressed() {
    let mut pair = Pair::new();
    pair.queue(Class::Request, 4, 12_000);
    let mut reserved: Vec<Outgoing> = Vec::new();
    while let Ok(mut next) = pair.sender.poll(pair.now) {
        pair.sender.reserve(pair.now, &mut next);
        reserved.push(next);
    }
    assert_eq!((reserved.len(), pair.sender.sent_bytes()), (3, 0));
    for mut next in reserved {
        next.bundle.body.truncate(100);
        pair.sender.on_sent(pair.now, next);
    }
    assert!(pair.sender.sent_bytes() < 1_000, "only the compressed bytes are charged");
    assert_eq!(pair.round_trips(1).len(), 1, "the window has room again");
    assert_eq!(pair.sender.undelivered_since(0, Class::Request), None);
}
