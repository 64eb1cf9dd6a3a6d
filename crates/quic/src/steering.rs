//! Spreads the peers of a listener over several sockets with one port, so that several cores receive packets.
//!
//! The sockets are a group of `SO_REUSEPORT`. A classic BPF program tells the kernel which of them gets a packet, by the address of
//! its sender. [`socket_of`] computes the same number, so that a dial leaves from the socket that will get the answer.
//!
//! Steering by connection id would not work: a stateless reset has no id, and receive offload coalesces a sender's packets
//! regardless of their ids. When a peer's address changes, `forwarding.rs` passes its packets to the socket that owns the
//! connection.
//!
//! Invariant: the port is taken exclusively first. A second node on the same port fails, and never joins the group.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};

/// The index of the socket that receives packets from `remote`. IPv6 ignores the port, whose offset depends on extension headers.
pub(crate) fn socket_of(remote: SocketAddr, sockets: usize) -> usize {
    let ([.., high, low], port) = match remote.ip().to_canonical() {
        IpAddr::V4(address) => (address.to_ipv6_mapped().octets(), remote.port()),
        IpAddr::V6(address) => (address.octets(), 0),
    };
    (usize::from(u16::from_be_bytes([high, low])) + usize::from(port)) % sockets
}

/// Attaches the steering program to the `SO_REUSEPORT` group of `first`. The sockets are numbered in the order they were bound.
#[cfg(target_os = "linux")]
pub(crate) fn steer(first: &UdpSocket, sockets: u8) -> io::Result<()> {
    use nix::libc::{
        BPF_A, BPF_ABS, BPF_ADD, BPF_ALU, BPF_B, BPF_H, BPF_IND, BPF_JA, BPF_JGE, BPF_JMP, BPF_LD,
        BPF_LDX, BPF_MISC, BPF_MOD, BPF_MSH, BPF_RET, BPF_TAX, BPF_X, SKF_NET_OFF, sock_filter,
        sock_fprog,
    };
    use nix::sys::socket::{setsockopt, sockopt::AttachReusePortCbpf};

    let in_ip_header = |offset: i32| (SKF_NET_OFF + offset).cast_unsigned();
    let instruction = |code: u32, k| {
        let code = u16::try_from(code).expect("an opcode has 16 bits");
        sock_filter { code, jt: 0, jf: 0, k }
    };
    let mut program = [
        // The high four bits of the first byte are the IP version.
        instruction(BPF_LD | BPF_B | BPF_ABS, in_ip_header(0)),
        sock_filter { jt: 6, ..instruction(BPF_JMP | BPF_JGE, 0x60) },
        // For IPv4, add the last two bytes of the source address to the UDP source port, which follows the IP header.
        instruction(BPF_LDX | BPF_B | BPF_MSH, in_ip_header(0)),
        instruction(BPF_LD | BPF_H | BPF_IND, in_ip_header(0)),
        instruction(BPF_MISC | BPF_TAX, 0),
        instruction(BPF_LD | BPF_H | BPF_ABS, in_ip_header(14)),
        instruction(BPF_ALU | BPF_ADD | BPF_X, 0),
        instruction(BPF_JMP | BPF_JA, 1),
        // For IPv6, select the socket by the last two bytes of the source address alone.
        instruction(BPF_LD | BPF_H | BPF_ABS, in_ip_header(22)),
        instruction(BPF_ALU | BPF_MOD, sockets.into()),
        instruction(BPF_RET | BPF_A, 0),
    ];
    let len = u16::try_from(program.len()).map_err(io::Error::other)?;
    Ok(setsockopt(first, AttachReusePortCbpf, &sock_fprog { len, filter: program.as_mut_ptr() })?)
}

/// Always fails, because steering packets to a particular socket is supported only on Linux.
#[cfg(not(target_os = "linux"))]
pub(crate) fn steer(_first: &UdpSocket, _sockets: u8) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
