//! Listeners with several sockets on one port.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use super::pki::Authority;
use super::{PATIENCE, addr_of, bind, dial, echo, frame, node_config, within};
use crate::steering::socket_of;
use crate::udp::bind_listener;
use crate::{Alpn, BindError, Endpoint, EndpointConfig};

const SOCKETS: u8 = 3;

fn with_sockets(authority: &Authority) -> EndpointConfig {
    EndpointConfig { sockets: SOCKETS, ..node_config(authority) }
}

#[test]
fn the_kernel_takes_the_socket_that_a_dial_takes() {
    let (loopback, ipv6) = (IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST));
    let cases = [
        (loopback, loopback),
        (loopback, IpAddr::from([127, 9, 1, 3])),
        (Ipv6Addr::UNSPECIFIED.into(), loopback),
        (ipv6, ipv6),
    ];
    for (listen, source) in cases {
        let Ok(sockets) = bind_listener((listen, 0).into(), SOCKETS) else {
            assert!(listen.is_ipv6(), "only IPv6 may be missing");
            continue;
        };
        assert_eq!(sockets.len(), usize::from(SOCKETS));
        let target = if source.is_ipv4() { loopback } else { ipv6 };
        let target = SocketAddr::new(target, sockets[0].local_addr().unwrap().port());
        for _ in 0..20 {
            let sender = UdpSocket::bind((source, 0)).unwrap();
            sender.send_to(b"a packet", target).unwrap();
            let expected = &sockets[socket_of(sender.local_addr().unwrap(), sockets.len())];
            expected.set_read_timeout(Some(PATIENCE)).unwrap();
            // Skip packets from other senders: late ones meant for an earlier user of this port may arrive first.
            let mut senders = std::iter::from_fn(|| Some(expected.recv_from(&mut [0; 8]).ok()?.1));
            let port = sender.local_addr().unwrap().port();
            assert!(senders.any(|from| from.port() == port), "{source} to {listen}");
        }
    }
}

#[tokio::test]
async fn every_socket_dials_and_accepts() {
    let authority = Authority::new();
    let node = bind(with_sockets(&authority));
    let mut used = BTreeSet::new();
    while used.len() < usize::from(SOCKETS) {
        let peer = bind(with_sockets(&authority));
        used.insert(socket_of(addr_of(&peer), SOCKETS.into()));
        for (dialer, listener) in [(&node, &peer), (&peer, &node)] {
            let (ours, theirs) = dial(dialer, listener, Alpn::Peer).await;
            let (ours, theirs) = (ours.unwrap(), theirs.unwrap());
            assert_eq!(theirs.remote_addr(), addr_of(dialer));
            echo(&theirs);
            ours.send(frame(1, "there and back")).unwrap();
            assert_eq!(within(ours.recv()).await.unwrap().request, 1);
        }
    }
}

#[tokio::test]
async fn a_second_listener_does_not_join_the_first() {
    let authority = Authority::new();
    let first = bind(with_sockets(&authority));
    let listen = Some(addr_of(&first));
    let second = Endpoint::bind(EndpointConfig { listen, ..with_sockets(&authority) });
    assert!(matches!(second, Err(BindError::AddressInUse { .. })), "{second:?}");
}

#[tokio::test]
async fn a_packet_replayed_to_another_socket_reveals_no_reset_token() {
    let authority = Authority::new();
    let node = bind(EndpointConfig { reset_secret: Some([7; 32]), ..with_sockets(&authority) });
    let (client, server) = (bind(super::client_config(&authority)), addr_of(&node));
    let open = async || tokio::net::UdpSocket::bind(super::any_port()).await.unwrap();
    let index =
        |socket: &tokio::net::UdpSocket| socket_of(socket.local_addr().unwrap(), SOCKETS.into());
    let (relay, mut buffer, mut dialer) = (open().await, vec![0; 1 << 16], server);
    // Relays the handshake until the client sends a packet with a short header.
    let observe = async {
        loop {
            let (bytes, from) = relay.recv_from(&mut buffer).await.unwrap();
            if from != server {
                dialer = from;
            }
            relay
                .send_to(&buffer[..bytes], if from == server { dialer } else { server })
                .await
                .unwrap();
            if from != server && buffer[0] & 0x80 == 0 {
                break buffer[..bytes].to_vec();
            }
        }
    };
    let connect = async {
        let _open =
            client.connect(relay.local_addr().unwrap(), Alpn::Client, super::any_node()).await;
        std::future::pending().await
    };
    let packet = within(async {
        tokio::select! { packet = observe => packet, never = connect => never }
    })
    .await;
    let mut other = open().await;
    while index(&other) == index(&relay) {
        other = open().await;
    }
    other.send_to(&packet, server).await.unwrap();
    // The server always answers a packet with an unknown QUIC version. If that answer comes first, the replayed packet got none.
    let mut unknown = vec![0xc0, 0x1a, 0x2a, 0x3a, 0x4a, 8];
    unknown.resize(1_200, 0);
    other.send_to(&unknown, server).await.unwrap();
    while within(other.recv_from(&mut buffer)).await.unwrap().1 != server {}
    assert_eq!(buffer[1..5], [0; 4], "the first answer is the version negotiation");
}
