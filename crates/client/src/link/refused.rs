//! Detects closed UDP ports.
//!
//! QUIC ignores ICMP "port unreachable" messages because they can be forged, and waits for its
//! timeout. Seed dials use them to fail fast when the cluster is not running.
//!
//! Invariant: a forged message can fail a connection attempt, but never an established connection.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::net::UdpSocket;

/// Delay before probing. A running node has usually responded by then.
const ASK_AFTER: Duration = Duration::from_millis(50);

/// Resolves when nothing listens at any of `addresses`; never if that is not known.
pub(super) async fn all_refused(addresses: &[SocketAddr]) {
    tokio::time::sleep(ASK_AFTER).await;
    join_all(addresses.iter().map(|address| refused(*address))).await;
}

async fn refused(address: SocketAddr) {
    match ask(address).await {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
        Ok(_) | Err(_) => std::future::pending().await,
    }
}

/// Sends an empty datagram, which QUIC ignores, and waits for a socket error.
async fn ask(address: SocketAddr) -> io::Result<usize> {
    let any = match address {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
    };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(address).await?;
    socket.send(&[]).await?;
    socket.recv(&mut [0]).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_that_nothing_has_is_refused_and_one_that_is_taken_is_not() {
        let taken = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let free = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap().local_addr().unwrap();
        let long = Duration::from_secs(60);
        tokio::time::timeout(long, all_refused(&[free])).await.expect("it is told at once");
        // The datagram arrives, and nothing comes back.
        let addresses = [free, taken.local_addr().unwrap()];
        let mut nothing = [0];
        tokio::select! {
            () = all_refused(&addresses) => panic!("one of them is taken"),
            received = taken.recv(&mut nothing) => assert_eq!(received.unwrap(), 0),
        }
    }
}
