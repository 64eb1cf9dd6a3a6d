use atoll_protocol::identity::Role;
use atoll_protocol::ids::Epoch;
use futures_util::FutureExt;

use super::*;

fn pair() -> (LocalLink, LocalLink) {
    let identity = |name: &str| Identity {
        cluster: "reef".parse().unwrap(),
        role: Role::Client { name: name.parse().unwrap() },
    };
    LocalLink::pair(identity("a"), identity("b"))
}

fn frame(bytes: usize) -> Frame {
    Frame {
        kind: 1,
        budget: None,
        request: 1,
        epoch: Epoch(1),
        meta: Bytes::new(),
        payload: vec![0; bytes].into(),
    }
}

#[tokio::test]
async fn a_full_queue_blocks_its_sender_until_a_frame_is_received() {
    let (sender, receiver) = pair();
    (0..OUTBOX_FRAMES).for_each(|_| sender.send(frame(1)).unwrap());
    assert_eq!(sender.send(frame(1)), Err(SendFailure::Full));
    let (mut slot, mut sent) = (sender.wait_for_slots(1), sender.send_wait(frame(1)));
    assert_eq!(((&mut slot).now_or_never(), (&mut sent).now_or_never()), (None, None));
    receiver.recv().await.unwrap();
    assert_eq!((slot.now_or_never(), sent.now_or_never()), (Some(()), Some(Ok(()))));
}

#[tokio::test]
async fn the_byte_limit_applies_only_to_large_frames() {
    let (sender, receiver) = pair();
    let large = frame(OUTBOX_BYTES_MAX / 8 - frame(0).encoded_len());
    (0..8).for_each(|_| sender.send(large.clone()).unwrap());
    assert_eq!(sender.send(frame(SMALL_FRAME_BYTES)), Err(SendFailure::Full));
    assert_eq!(sender.send(frame(1)), Ok(()));
    receiver.recv().await.unwrap();
    assert_eq!(sender.send(frame(SMALL_FRAME_BYTES)), Ok(()));
}

#[tokio::test]
async fn queued_frames_are_received_after_the_sender_is_dropped() {
    let (sender, receiver) = pair();
    sender.send(frame(3)).unwrap();
    drop(sender);
    assert_eq!(receiver.send(frame(1)), Err(SendFailure::Closed));
    assert_eq!(receiver.recv().await.unwrap().payload.len(), 3);
    assert!(receiver.recv().await.is_none());
}
