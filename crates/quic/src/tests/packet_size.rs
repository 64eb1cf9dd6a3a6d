//! The packet size grows to the path MTU, and shrinks when the MTU drops.

use std::cell::Cell;
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use bytes::Bytes;
use tokio::net::UdpSocket;

use crate::tests::pki::Authority;
use crate::tests::{
    addr_of, any_node, any_port, bind, client_config, echo, frame, node_config, within,
};
use crate::{Alpn, Connection};

/// Longest UDP payload in an Ethernet frame, and in a jumbo frame.
const ETHERNET: usize = 1_472;
const JUMBO: usize = 8_972;

/// Passes datagrams between a client and `server`, and drops those longer than `limit` without notice.
async fn relay(socket: &UdpSocket, server: SocketAddr, limit: &Cell<usize>) {
    let (mut client, mut buffer) = (server, vec![0; 65_536]);
    while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
        if from != server {
            client = from;
        }
        if length <= limit.get() {
            let to = if from == server { client } else { server };
            socket.send_to(&buffer[..length], to).await.unwrap();
        }
    }
}

/// Exchanges large frames until the mean packet size is within `bytes`.
async fn send_until(connection: &Connection, bytes: &RangeInclusive<u64>) {
    let payload = Bytes::from(vec![7; 64 * 1_024]);
    loop {
        let before = connection.path();
        connection.send(frame(1, payload.clone())).unwrap();
        assert!(connection.recv().await.unwrap().payload == payload);
        let after = connection.path();
        let packets = after.sent_packets - before.sent_packets;
        if bytes.contains(&((after.sent_bytes - before.sent_bytes) / packets)) {
            return;
        }
    }
}

/// Applies each MTU in `limits` in turn to one connection, and waits for the packet size to reach the paired range.
async fn follow(limits: &[(usize, RangeInclusive<u64>)]) {
    let authority = Authority::new();
    let (dialer, listener) = (bind(client_config(&authority)), bind(node_config(&authority)));
    let (socket, limit) = (UdpSocket::bind(any_port()).await.unwrap(), Cell::new(limits[0].0));
    let talk = async {
        let connect = dialer.connect(socket.local_addr().unwrap(), Alpn::Client, any_node());
        let (ours, theirs) = tokio::join!(connect, listener.accept());
        let (ours, theirs) = (ours.unwrap(), theirs.unwrap().unwrap());
        echo(&theirs);
        for (bytes_max, expected) in limits {
            limit.set(*bytes_max);
            send_until(&ours, expected).await;
        }
    };
    tokio::select! {
        () = within(talk) => {}
        () = relay(&socket, addr_of(&listener), &limit) => panic!("the relay has failed"),
    }
}

#[tokio::test]
async fn an_ordinary_path_is_used_beyond_the_least_packet() {
    follow(&[(ETHERNET, 1_250..=1_472)]).await;
}

#[tokio::test]
async fn jumbo_frames_are_used_until_the_path_drops_them() {
    follow(&[(JUMBO, 4_000..=6_400), (ETHERNET, 1_000..=1_472)]).await;
}
