//! Ordered channels, and the segmentation offload switch.

use std::sync::Arc;

use super::pki::Authority;
use super::{addr_of, bind, client_config, frame, node_config, pair, within};
use crate::{CHANNELS, EndpointConfig, LinkEmulator, LinkRule, Offload, Profile};

#[tokio::test]
async fn channels_keep_their_order_on_a_lossy_rate_limited_link() {
    let authority = Authority::new();
    let emulator = Arc::new(LinkEmulator::new(1));
    let dialer = bind(EndpointConfig {
        profile: Profile::Wan,
        emulator: Some(Arc::clone(&emulator)),
        ..client_config(&authority)
    });
    let listener = bind(node_config(&authority));
    let (ours, theirs) = pair(&dialer, &listener).await;
    emulator.set_rule(addr_of(&listener), LinkRule { loss_per_mille: 20, ..LinkRule::default() });
    emulator.set_rate(&[addr_of(&listener)], Some(10_000_000));
    for request in 0..20 {
        let length = if request % 5 == 0 { 70_000 } else { 10 };
        for channel in 0..CHANNELS {
            ours.send_on(channel, frame(request, vec![u8::try_from(channel).unwrap(); length]))
                .unwrap();
        }
        tokio::task::yield_now().await;
    }
    let mut next = [0; CHANNELS];
    while next != [20; CHANNELS] {
        let frame = within(theirs.recv()).await.unwrap();
        let expected = &mut next[usize::from(frame.payload[0])];
        assert_eq!(frame.request, *expected);
        *expected += 1;
    }
}

#[tokio::test]
async fn small_frames_overtake_the_backlog_of_a_channel() {
    let authority = Authority::new();
    let dialer = bind(EndpointConfig { profile: Profile::Wan, ..client_config(&authority) });
    let listener = bind(node_config(&authority));
    let (ours, theirs) = pair(&dialer, &listener).await;
    ours.send_on(0, frame(0, vec![0; 4_000_000])).unwrap();
    ours.send_on(1, frame(1, "small")).unwrap();
    ours.send(frame(1, "small")).unwrap();
    for expected in [1, 1, 0] {
        assert_eq!(within(theirs.recv()).await.unwrap().request, expected);
    }
}

#[tokio::test]
async fn without_offload_each_send_carries_one_datagram() {
    let authority = Authority::new();
    let dialer =
        bind(EndpointConfig { segmentation_offload: Offload::Off, ..client_config(&authority) });
    let listener = bind(node_config(&authority));
    let (ours, theirs) = pair(&dialer, &listener).await;
    ours.send(frame(1, vec![0; 200_000])).unwrap();
    within(theirs.recv()).await.unwrap();
    let sent = ours.handle.link.quinn.stats().udp_tx;
    assert_eq!(sent.ios, sent.datagrams);
}
