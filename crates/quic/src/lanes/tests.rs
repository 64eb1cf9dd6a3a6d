//! Frame encoding and reassembly, without a network.

use atoll_protocol::frame::{Frame, FrameError};
use atoll_protocol::ids::Epoch;
use atoll_protocol::wire::Kind;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;

use crate::lanes::assemble::{Assembled, Assembler};
use crate::lanes::outbox::Outbox;
use crate::lanes::writer::{YieldPolicy, encode};

fn frame(request: u64, meta: usize, payload: usize) -> Frame {
    Frame {
        kind: 1,
        budget: None,
        request,
        epoch: Epoch(1),
        meta: Bytes::from(vec![1; meta]),
        payload: Bytes::from(vec![2; payload]),
    }
}

fn sample() -> Vec<Frame> {
    let sizes = [(0, 0), (1, 0), (0, 1), (17, 4_096), (0, 4_097), (300, 70_000), (0, 0), (5, 5)];
    (0..).zip(sizes).map(|(request, (meta, payload))| frame(request, meta, payload)).collect()
}

fn cut(bytes: &Bytes, size: usize) -> Vec<Frame> {
    let mut assembler = Assembler::default();
    let mut frames = Vec::new();
    for chunk in bytes.chunks(size) {
        let mut chunk = Bytes::copy_from_slice(chunk);
        loop {
            match assembler.advance(&mut chunk).unwrap() {
                Assembled::Incomplete => break,
                Assembled::Announced(_) => {}
                Assembled::Complete(frame) => frames.push(frame),
            }
        }
        assert!(chunk.is_empty(), "a hungry assembler has used up its chunk");
    }
    assert!(assembler.is_between_frames());
    frames
}

#[test]
fn frames_survive_any_cutting() {
    let mut encoded = BytesMut::new();
    sample().iter().for_each(|frame| frame.encode_into(&mut encoded));
    let encoded = encoded.freeze();
    for size in [1, 2, 31, 32, 33, 63, 64, 65, 1_452, 4_096, encoded.len()] {
        assert_eq!(cut(&encoded, size), sample(), "chunks of {size}");
    }
}

#[test]
fn coalescing_changes_no_byte_and_copies_no_large_payload() {
    let mut plain = BytesMut::new();
    sample().iter().for_each(|frame| frame.encode_into(&mut plain));
    let mut frames: Vec<Frame> = sample();
    let large = frames[5].payload.as_ptr();
    let mut chunks = Vec::new();
    encode(&mut frames, &mut chunks);
    assert!(frames.is_empty());
    assert_eq!(chunks.concat(), plain);
    assert_eq!(
        chunks.len(),
        5,
        "four small frames and a header; a payload; a header; a payload; two small frames"
    );
    assert!(chunks.iter().any(|chunk| chunk.as_ptr() == large));
}

#[test]
fn room_is_asked_for_before_the_body_is_read() {
    let mut bytes = BytesMut::new();
    frame(1, 10, 20).encode_into(&mut bytes);
    let mut bytes = bytes.freeze();
    let mut assembler = Assembler::default();
    assert_eq!(assembler.advance(&mut bytes), Ok(Assembled::Announced(30)));
    assert_eq!(bytes.len(), 30, "the body has not been touched");
    assert!(!assembler.is_between_frames());
    assert_eq!(assembler.advance(&mut bytes), Ok(Assembled::Complete(frame(1, 10, 20))));
}

#[test]
fn lengths_are_refused_before_anything_is_announced() {
    for (field, part) in [(4, "meta"), (8, "payload")] {
        let mut header = frame(1, 0, 0).encode_header();
        header[field..field + 4].copy_from_slice(&u32::MAX.to_le_bytes());
        let refused = Assembler::default().advance(&mut Bytes::copy_from_slice(&header));
        assert!(
            matches!(refused, Err(FrameError::TooLarge { part: seen, .. }) if seen == part),
            "{refused:?}"
        );
    }
}

#[test]
fn an_outbox_keeps_the_order_and_closes_with_its_writer() {
    let (outbox, drain) = Outbox::open(sample().len());
    let fill = || {
        for frame in sample() {
            outbox.push(outbox.slots.try_acquire().unwrap(), frame);
        }
    };
    fill();
    let mut frames = Vec::new();
    drain.take(&mut frames);
    assert_eq!(frames, sample());
    fill();
    let mut waiting = Box::pin(outbox.slots.acquire());
    assert!(waiting.as_mut().now_or_never().is_none());
    drop(drain);
    assert!(waiting.now_or_never().unwrap().is_err());
}

#[test]
fn a_writer_rarely_yields_until_its_senders_are_concurrent() {
    let mut policy = YieldPolicy::default();
    let mut yields = |senders: usize| {
        let mut count: usize = 0;
        for _ in 0..32 {
            let has_yielded = policy.should_yield(1);
            policy.on_burst(if has_yielded { senders } else { 1 });
            count += usize::from(has_yielded);
        }
        count
    };
    assert_eq!([yields(1), yields(1), yields(2), yields(1)], [32, 4, 32, 32]);
}

#[test]
fn the_record_in_a_notice_is_not_copied() {
    let notice = Frame { kind: Kind::PeerNotice.as_byte(), ..frame(1, 4, 1_024) };
    let mut bytes = BytesMut::new();
    notice.encode_into(&mut bytes);
    let (mut chunk, mut assembler) = (bytes.freeze(), Assembler::default());
    let packet = chunk.as_ptr_range();
    assembler.advance(&mut chunk).unwrap();
    let Ok(Assembled::Complete(received)) = assembler.advance(&mut chunk) else {
        panic!("the frame is complete");
    };
    assert_eq!(received, notice);
    assert!(packet.contains(&received.payload.as_ptr()));
}

#[test]
fn a_payload_keeps_no_packet_alive() {
    let mut bytes = BytesMut::new();
    frame(1, 4, 4).encode_into(&mut bytes);
    let (packet, mut assembler) = (bytes.freeze(), Assembler::default());
    let mut chunk = packet.clone();
    assembler.advance(&mut chunk).unwrap();
    let Ok(Assembled::Complete(Frame { meta, payload, .. })) = assembler.advance(&mut chunk) else {
        panic!("the frame is complete");
    };
    assert!(packet.as_ptr_range().contains(&meta.as_ptr()), "the meta part is not copied");
    drop((chunk, meta));
    assert!(packet.is_unique());
    assert_eq!(payload, [2; 4][..]);
}
