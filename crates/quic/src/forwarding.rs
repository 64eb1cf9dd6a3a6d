//! Forwards the packets of migrated connections between the sockets of a listener.
//!
//! The kernel picks a socket by source address (`steering.rs`), so after a NAT rebinding packets may reach a socket that does not own
//! their connection. Each socket signs its connection ids with its own key, which identifies the owner.
//!
//! 1. The receiving socket copies packets with another socket's id to that socket's inbox. Its own endpoint discards the original.
//! 2. The owner reads its inbox along with its kernel socket, and replies directly: all sockets have the same address.
//!
//! Invariants
//! - An inbox holds at most [`INBOX_PACKETS`] packets of at most [`PACKET_BYTES_MAX`] bytes. Others are dropped.
//! - Only the owner answers a packet, so a replay to another socket reveals no reset token of a live connection.

use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, ConnectionId, ConnectionIdGenerator, UdpPoller};
use quinn_proto::HashedConnectionIdGenerator;
use tokio::sync::mpsc;

use crate::environment::connection_id_key;
use crate::transport::PACKET_BYTES_MAX;

/// Maximum forwarded packets queued for one socket. At 6,400 bytes each that is 3.3 MB, about the size of its receive buffer.
const INBOX_PACKETS: usize = 512;

/// The bit of a QUIC packet's first byte that marks a long header. Such packets belong to handshakes, which cannot migrate.
const LONG_HEADER: u8 = 0x80;

type Packet = (RecvMeta, Vec<u8>);

#[derive(Debug)]
struct ForwardingSocket {
    inner: Arc<dyn AsyncUdpSocket>,
    id_key: u64,
    inbox: Mutex<mpsc::Receiver<Packet>>,
    /// For every socket of the listener, the key that signs its connection ids and its queue of forwarded packets.
    group: Vec<(u64, mpsc::Sender<Packet>)>,
}

/// Wraps `sockets` so that they forward packets to each other. The keys that sign their connection ids are derived from `secret`.
/// A single socket is returned unchanged.
pub(crate) fn join_sockets(
    sockets: Vec<Arc<dyn AsyncUdpSocket>>,
    secret: &[u8; 32],
) -> Vec<Arc<dyn AsyncUdpSocket>> {
    if sockets.len() == 1 {
        return sockets;
    }
    let open_inbox = |index| {
        let (sender, inbox) = mpsc::channel(INBOX_PACKETS);
        let id_key = connection_id_key(secret, index);
        ((id_key, sender), (id_key, Mutex::new(inbox)))
    };
    let (group, inboxes): (Vec<_>, Vec<_>) = (0..sockets.len()).map(open_inbox).unzip();
    let wrap = |(inner, (id_key, inbox))| -> Arc<dyn AsyncUdpSocket> {
        Arc::new(ForwardingSocket { inner, id_key, inbox, group: group.clone() })
    };
    sockets.into_iter().zip(inboxes).map(wrap).collect()
}

impl AsyncUdpSocket for ForwardingSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.inner).create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.inner.try_send(transmit)
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let forwarded = self.read_inbox(cx, bufs, meta);
        let bufs = bufs.get_mut(forwarded..).unwrap_or_default();
        let meta = meta.get_mut(forwarded..).unwrap_or_default();
        if bufs.is_empty() {
            return Poll::Ready(Ok(forwarded));
        }
        match self.inner.poll_recv(cx, bufs, meta) {
            Poll::Ready(Ok(received)) => {
                for (buf, meta) in bufs.iter().zip(&*meta).take(received) {
                    self.forward(buf.get(..meta.len).unwrap_or_default(), meta);
                }
                Poll::Ready(Ok(forwarded + received))
            }
            Poll::Pending if forwarded > 0 => Poll::Ready(Ok(forwarded)),
            other => other,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.inner.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

impl ForwardingSocket {
    /// Moves packets that other sockets have forwarded into `bufs`, and returns their number. Fills at most half of the buffers,
    /// so that packets from this socket itself are not starved.
    fn read_inbox(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> usize {
        let mut inbox = self.inbox.lock();
        let limit = bufs.len().div_ceil(2);
        let mut filled = 0;
        for (buf, meta) in bufs.iter_mut().zip(meta).take(limit) {
            let Poll::Ready(Some((origin, packet))) = inbox.poll_recv(cx) else { break };
            let len = io::Write::write(&mut &mut **buf, &packet).unwrap_or(0);
            *meta = RecvMeta { len, stride: len, ..origin };
            filled += 1;
        }
        filled
    }

    /// Forwards the packets in `batch` that belong to other sockets. Each is checked separately, because receive offload can
    /// combine packets of different connections.
    fn forward(&self, batch: &[u8], meta: &RecvMeta) {
        for packet in batch.chunks(meta.stride.max(1)) {
            if !is_signed_with(self.id_key, packet)
                && packet.len() <= usize::from(PACKET_BYTES_MAX)
                && let Some((_, inbox)) =
                    self.group.iter().find(|(key, _)| is_signed_with(*key, packet))
                && let Ok(slot) = inbox.try_reserve()
            {
                slot.send((*meta, packet.to_vec()));
            }
        }
    }
}

/// Whether `packet` has a short header with a connection id that was generated with `key`.
fn is_signed_with(key: u64, packet: &[u8]) -> bool {
    let ids = HashedConnectionIdGenerator::from_key(key);
    match packet.get(..=ids.cid_len()) {
        Some([flags, id @ ..]) if flags & LONG_HEADER == 0 => {
            ids.validate(&ConnectionId::new(id)).is_ok()
        }
        _ => false,
    }
}
