//! Limits on client connections and outbox slots.

use std::net::{IpAddr, Ipv4Addr};

use atoll_protocol::sharing::EVICTION_MARGIN;

use crate::clients::{ClientLimits, Clients};
use crate::tests::pki::Authority;
use crate::tests::{
    ADMIN, CLIENT, addr_of, any_node, bind, client_config, frame, node_config, pair, within,
};
use crate::{Alpn, CloseCode, ConnectError, EndpointConfig, SMALL_FRAME_BYTES};

const LIMITS: ClientLimits = ClientLimits { applications: 3, from_one: 2, admins: 1 };

#[test]
fn each_client_all_applications_and_admins_have_a_limit_of_their_own() {
    let clients = Clients::new(LIMITS);
    let enter = |identity: &str, last: u8| {
        clients.enter(&identity.parse().unwrap(), IpAddr::V4(Ipv4Addr::new(10, 0, 0, last)))
    };
    let first = enter(CLIENT, 1).unwrap();
    let _second = enter(CLIENT, 1).unwrap();
    let refusal = enter(CLIENT, 1).unwrap_err();
    assert_eq!(refusal.code, CloseCode::Overloaded);
    assert!(refusal.reason.contains(CLIENT) && refusal.reason.contains("10.0.0.1"), "{refusal:?}");
    let third = enter(CLIENT, 2).unwrap();
    let refusal = enter(CLIENT, 3).unwrap_err();
    assert!(refusal.reason.contains("3 connections of applications"), "{refusal:?}");

    let _admin =
        enter(ADMIN, 1).expect("an operator gets in while applications are at their limit");
    let refusal = enter(ADMIN, 2).unwrap_err();
    assert!(refusal.reason.contains("1 connections of admins"), "{refusal:?}");

    drop(first);
    let _fourth = enter(CLIENT, 1).unwrap();
    drop(third);
    enter("atoll://reef/client/other", 2).unwrap();
}

#[tokio::test]
async fn a_client_beyond_the_limit_is_refused_before_it_sends_anything() {
    let authority = Authority::new();
    let clients = ClientLimits { from_one: 1, ..LIMITS };
    let listener = bind(EndpointConfig { clients, ..node_config(&authority) });
    let dialer = bind(client_config(&authority));
    let (ours, theirs) = pair(&dialer, &listener).await;
    let refused = within(dialer.connect(addr_of(&listener), Alpn::Client, any_node())).await;
    let Err(ConnectError::Closed { reason, .. }) = refused else { panic!("{refused:?}") };
    assert_eq!(reason.code, Some(CloseCode::Overloaded));
    assert!(reason.reason.contains("that is the limit"), "{reason}");
    within(listener.accept()).await.unwrap().unwrap_err();

    ours.close(CloseCode::Done, "");
    within(theirs.closed()).await;
    drop(theirs);
    pair(&dialer, &listener).await;
}

#[tokio::test]
async fn who_sees_a_free_slot_can_send_a_small_frame() {
    let authority = Authority::new();
    let listener = bind(node_config(&authority));
    let config = EndpointConfig { outbox_frames: 5, ..client_config(&authority) };
    let dialer = bind(config);
    let (ours, theirs) = pair(&dialer, &listener).await;
    // Exhaust the outbox's byte limit with large frames, which the node does not read.
    let large = vec![0; 1_024 * 1_024];
    while ours.send(frame(0, large.clone())).is_ok() {}
    let small = vec![0; SMALL_FRAME_BYTES / 2];
    for sent in 0..5 {
        assert_eq!(ours.slots().0, 5 - sent);
        ours.send(frame(1, small.clone())).unwrap();
    }
    assert_eq!(ours.slots().0, 0);
    within(ours.wait_for_slots(5)).await;
    assert_eq!(ours.slots().0, 5);

    theirs.close(CloseCode::Done, "");
    within(ours.closed()).await;
    within(ours.wait_for_slots(6)).await;
}

#[test]
fn a_second_client_gets_about_half_of_the_connections() {
    let clients = Clients::new(ClientLimits { applications: 100, from_one: 100, ..LIMITS });
    let fill = |identity: &str| {
        std::iter::from_fn(|| {
            clients.enter(&identity.parse().unwrap(), Ipv4Addr::LOCALHOST.into()).ok()
        })
        .collect::<Vec<_>>()
    };
    let first = fill(CLIENT);
    let second = fill("atoll://reef/client/other");
    assert_eq!((first.len(), second.len(), fill(CLIENT).len()), (100, 50, 0));
    drop(first);
    assert_eq!(fill(CLIENT).len(), 50, "an evicted slot is not freed twice");
}

#[tokio::test]
async fn an_evicted_connection_is_closed_with_the_reason() {
    let authority = Authority::new();
    let clients = ClientLimits { applications: EVICTION_MARGIN, ..ClientLimits::default() };
    let listener = bind(EndpointConfig { clients, ..node_config(&authority) });
    let leaker = bind(client_config(&authority));
    let mut leaked = Vec::new();
    for _ in 0..EVICTION_MARGIN {
        leaked.push(pair(&leaker, &listener).await);
    }
    let credentials = authority.credentials("atoll://reef/client/other");
    pair(&bind(EndpointConfig { credentials, ..client_config(&authority) }), &listener).await;
    assert_eq!(within(leaked[0].0.closed()).await.code, Some(CloseCode::Overloaded));
    within(leaked[0].1.closed()).await;
    assert!(!leaked[1].0.is_closed());
}
