//! Connections survive a NAT rebinding.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::UdpSocket;

use super::pki::Authority;
use super::{
    addr_of, any_node, any_port, bind, client_config, dial, echo, frame, node_config, pair,
    spawner, within,
};
use crate::congestion::profile_of;
use crate::steering::socket_of;
use crate::{Alpn, ClientLimits, Connection, Endpoint, EndpointConfig, Profile};

const SOCKETS: u8 = 3;

/// The IP address that the NAT moves to. It differs from 127.0.0.1 only on Linux, which has more loopback addresses by default.
const OTHER_IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, if cfg!(target_os = "linux") { 2 } else { 1 });

struct Nat {
    inside: UdpSocket,
    outside: UdpSocket,
    client: SocketAddr,
    server: SocketAddr,
}

impl Nat {
    async fn between(dialer: &Endpoint, listener: &Endpoint) -> Self {
        Self {
            inside: UdpSocket::bind(any_port()).await.unwrap(),
            outside: UdpSocket::bind(any_port()).await.unwrap(),
            client: (Ipv4Addr::LOCALHOST, addr_of(dialer).port()).into(),
            server: addr_of(listener),
        }
    }

    /// Relays datagrams until `work` completes.
    async fn relay<T>(&self, work: impl Future<Output = T>) -> T {
        let copy = async |from: &UdpSocket, via: &UdpSocket, to: SocketAddr| {
            let mut buffer = vec![0; 65_536];
            while let Ok((length, _)) = from.recv_from(&mut buffer).await {
                via.send_to(&buffer[..length], to).await.unwrap();
            }
        };
        tokio::select! {
            result = within(Box::pin(work)) => result,
            () = copy(&self.inside, &self.outside, self.server) => panic!("the relay failed"),
            () = copy(&self.outside, &self.inside, self.client) => panic!("the relay failed"),
        }
    }

    async fn connect(
        &self,
        dialer: &Endpoint,
        listener: &Endpoint,
        alpn: Alpn,
    ) -> (Connection, Connection) {
        let connect = Box::pin(dialer.connect(self.inside.local_addr().unwrap(), alpn, any_node()));
        let (ours, theirs) = self.relay(async { tokio::join!(connect, listener.accept()) }).await;
        (ours.unwrap(), theirs.unwrap().unwrap())
    }

    /// Moves to a port of `ip` that is steered to the listener's next socket.
    async fn rebind(&mut self, ip: Ipv4Addr) {
        let index = |socket: &UdpSocket| socket_of(socket.local_addr().unwrap(), SOCKETS.into());
        let next = (index(&self.outside) + 1) % usize::from(SOCKETS);
        while index(&self.outside) != next {
            self.outside = UdpSocket::bind((ip, 0)).await.unwrap();
        }
    }

    async fn round_trip(&self, connection: &Connection) {
        connection.send(frame(1, vec![7; 100_000])).unwrap();
        assert_eq!(self.relay(connection.recv()).await.unwrap().payload.len(), 100_000);
    }
}

#[tokio::test]
async fn a_client_keeps_its_connection_when_its_port_or_address_changes() {
    let authority = Authority::new();
    for (sockets, reset_secret) in [(1, None), (SOCKETS, None), (SOCKETS, Some([7; 32]))] {
        let listener = bind(EndpointConfig { sockets, reset_secret, ..node_config(&authority) });
        let dialer = bind(client_config(&authority));
        let mut nat = Nat::between(&dialer, &listener).await;
        let (ours, theirs) = nat.connect(&dialer, &listener, Alpn::Client).await;
        echo(&theirs);
        nat.round_trip(&ours).await;
        assert_eq!(profile_of(&theirs.handle.link.quinn), Profile::Lan);
        for ip in [Ipv4Addr::LOCALHOST, OTHER_IP, OTHER_IP] {
            nat.rebind(ip).await;
            nat.round_trip(&ours).await;
        }
    }
}

#[tokio::test]
async fn a_migrated_wan_connection_keeps_the_wan_controller() {
    let authority = Authority::new();
    let listener = bind(node_config(&authority));
    let credentials = authority.credentials("atoll://reef/node/us/a/n2");
    let dialer = bind(EndpointConfig::node(any_port(), credentials, spawner()));
    let mut nat = Nat::between(&dialer, &listener).await;
    let (ours, theirs) = nat.connect(&dialer, &listener, Alpn::Peer).await;
    // Send more than the congestion window holds, so that the channel's writer is waiting when the path changes.
    theirs.send_on(0, frame(1, vec![7; 500_000])).unwrap();
    nat.rebind(OTHER_IP).await;
    ours.send(frame(2, "moved")).unwrap();
    assert_eq!(nat.relay(ours.recv()).await.unwrap().payload.len(), 500_000);
    assert_eq!(profile_of(&ours.handle.link.quinn), Profile::Wan);
    assert_eq!(profile_of(&theirs.handle.link.quinn), Profile::Wan);
}

#[tokio::test]
async fn a_migrated_client_counts_against_its_first_address_until_it_closes() {
    let authority = Authority::new();
    let clients = ClientLimits { from_one: 1, ..ClientLimits::default() };
    let listener = bind(EndpointConfig { clients, ..node_config(&authority) });
    let dialer = bind(client_config(&authority));
    let mut nat = Nat::between(&dialer, &listener).await;
    let (ours, theirs) = nat.connect(&dialer, &listener, Alpn::Client).await;
    nat.rebind(OTHER_IP).await;
    ours.send(frame(1, "moved")).unwrap();
    nat.relay(theirs.recv()).await.unwrap();
    let (_, refused) = dial(&dialer, &listener, Alpn::Client).await;
    assert!(refused.unwrap_err().to_string().contains("that is the limit"));
    drop(theirs);
    pair(&dialer, &listener).await;
}
