//! The UDP sockets of an endpoint.
//!
//! An address that is in use or not permitted fails here, and `endpoint.rs` reports it with a suggested fix. Large kernel buffers
//! are requested but not required. quinn enables segmentation offload where the kernel supports it.
//!
//! Invariants
//! - A wildcard IPv6 socket serves IPv4 too; a peer may then appear as `::ffff:a.b.c.d`, which the rest of the crate
//!   shows as `a.b.c.d`.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use socket2::{Domain, Protocol, SockRef, Socket, Type};

use crate::steering::steer;

/// Requested socket buffer size: a burst of 2 800 full packets. The kernel caps it at `net.core.rmem_max`. A smaller buffer only
/// causes retransmissions during bursts.
const BUFFER_BYTES: usize = 4 * 1_024 * 1_024;

/// Binds `count` UDP sockets of a listener to one port, or one if the system cannot steer packets. Warns if their buffers are small.
pub(crate) fn bind_listener(local: SocketAddr, count: u8) -> io::Result<Vec<UdpSocket>> {
    let first = bind_udp(local)?;
    let buffers = SockRef::from(&first);
    // Linux reports twice the usable buffer size, because it includes its own overhead, so halve the result there.
    let overhead = if cfg!(target_os = "linux") { 2 } else { 1 };
    let granted = buffers.recv_buffer_size()?.min(buffers.send_buffer_size()?) / overhead;
    if granted < BUFFER_BYTES {
        tracing::warn!(
            granted,
            wanted = BUFFER_BYTES,
            "small UDP buffers lose packets in bursts: raise net.core.rmem_max and net.core.wmem_max"
        );
    }
    let others = bind_others(&first, count).unwrap_or_else(|problem| {
        tracing::info!(%problem, "one UDP socket receives all packets: the system cannot steer them");
        Vec::new()
    });
    Ok([first].into_iter().chain(others).collect())
}

/// Binds `count - 1` more sockets to the port of `first`.
fn bind_others(first: &UdpSocket, count: u8) -> io::Result<Vec<UdpSocket>> {
    if count <= 1 || cfg!(not(target_os = "linux")) {
        return Ok(Vec::new());
    }
    SockRef::from(first).set_reuse_port(true)?;
    let local = first.local_addr()?;
    let bind_other = |_| {
        let socket = unbound(local)?;
        socket.set_reuse_port(true)?;
        socket.bind(&local.into())?;
        Ok(socket.into())
    };
    let others = (1..count).map(bind_other).collect::<io::Result<_>>()?;
    steer(first, count)?;
    Ok(others)
}

fn bind_udp(local: SocketAddr) -> io::Result<UdpSocket> {
    let socket = unbound(local)?;
    socket.bind(&local.into())?;
    Ok(socket.into())
}

/// A UDP socket for `local`; an unspecified IPv6 address serves IPv4 as well.
fn unbound(local: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(local), Type::DGRAM, Some(Protocol::UDP))?;
    if local.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    let receive = socket.set_recv_buffer_size(BUFFER_BYTES);
    let send = socket.set_send_buffer_size(BUFFER_BYTES);
    if let Err(problem) = receive.and(send) {
        tracing::debug!(%problem, "UDP buffers stay at the system's default size");
    }
    Ok(socket)
}

/// Binds a UDP socket to a port of the system's choice, for dialing only: IPv6 and IPv4 where the machine has both.
pub(crate) fn bind_any() -> io::Result<UdpSocket> {
    bind_udp(SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)))
        .or_else(|_| bind_udp(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))))
}
