//! Free ports for nodes.
//!
//! A node that was killed must come back on its own port, while clients and other clusters keep taking ports. So ports come from
//! below the range that the system chooses from, in blocks. A process reserves a block by holding its first port until it exits, and
//! hands out each of the others once. A program that ignores blocks may still be faster: then the node says so, and the start is
//! repeated with other ports.

use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Below this are the ports of well-known services.
const LOWEST: u16 = 10_000;

/// What the system chooses from where it does not say: Linux's own default.
const SYSTEM_RANGE_BEGINS: u16 = 32_768;

/// The ports of a block. The default range has 355 blocks, and nine nodes need one.
const BLOCK_PORTS: u16 = 64;

static BLOCKS: Mutex<Blocks> = Mutex::new(Blocks::new());

/// The blocks of one process.
struct Blocks {
    reservations: Vec<UdpSocket>,
    /// The rest of the latest one.
    unused: Range<u16>,
}

/// An address on the loopback interface that no process listens on.
///
/// # Panics
/// No port is free for both UDP and TCP.
pub fn free_address() -> SocketAddr {
    // A test that panics must not take the others with it.
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    let ports = (0..1_000).filter_map(|_| blocks.next_port(system_range_begins()));
    ports
        .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
        .find(|address| UdpSocket::bind(address).is_ok() && TcpListener::bind(address).is_ok())
        .expect("one of 1000 ports is free")
}

impl Blocks {
    const fn new() -> Self {
        Self { reservations: Vec::new(), unused: 0..0 }
    }

    /// A port below `end`; `None` if the block that it has drawn is taken.
    fn next_port(&mut self, end: u16) -> Option<u16> {
        if self.unused.is_empty() {
            let first = LOWEST + draw() % ((end - LOWEST) / BLOCK_PORTS) * BLOCK_PORTS;
            self.reservations.push(UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?);
            self.unused = first + 1..first + BLOCK_PORTS;
        }
        self.unused.next()
    }
}

/// A range that leaves too few ports below it is shared with the system.
fn system_range_begins() -> u16 {
    let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range");
    let first = range.ok().and_then(|text| text.split_whitespace().next()?.parse().ok());
    first.filter(|first| *first > LOWEST + 64 * BLOCK_PORTS).unwrap_or(SYSTEM_RANGE_BEGINS)
}

/// A number that no other process draws at the same time.
fn draw() -> u16 {
    let [a, b, ..] = RandomState::new().hash_one(0).to_le_bytes();
    u16::from_le_bytes([a, b])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_port_that_nothing_listens_on_is_not_handed_to_another_process() {
        // 640 ports of 2,048 would collide without reservations.
        let end = LOWEST + 32 * BLOCK_PORTS;
        let mut processes = [Blocks::new(), Blocks::new()];
        let mut ports = BTreeSet::new();
        for turn in 0..640 {
            let port = (0..1_000).find_map(|_| processes[turn % 2].next_port(end)).unwrap();
            assert!(ports.insert(port), "{port} was handed out twice");
        }
    }
}
