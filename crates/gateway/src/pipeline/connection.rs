//! The lifecycle of a connection: TLS, and the events that end it.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use atoll_protocol::ids::Epoch;
use atoll_protocol::types::Reply;
use bytes::BytesMut;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::exchange::Exchange;
use super::{Backend, Context, Protocol};
use crate::connections::Slot;
use crate::login::Caller;
use crate::tls::Stream;

/// Idle time before TCP probes the client; below the 350 s after which an AWS load balancer forgets a connection.
const KEEPALIVE: Duration = Duration::from_secs(300);

/// Time for commands in flight when the node stops or disconnects a subscriber: their timeout, and a second to send the replies.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Time for which input is discarded after the last reply, which a reset could destroy.
const LINGER_MAX: Duration = Duration::from_millis(200);

/// While its client holds more memory than remains free, a connection that holds some is closed after this long without progress.
const STALL_MAX: Duration = Duration::from_secs(1);

/// The time without progress after which a client that only sends is considered deadlocked, and not merely slow.
const DEADLOCK_AFTER: Duration = Duration::from_secs(5);

/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;

enum Event {
    Ended,
    Stopping,
    Topology(Epoch),
    /// The connection was stalled at this position, this long ago.
    Stalled(usize, Duration),
}

/// Serves a connection until it ends or is evicted.
pub(crate) async fn serve<P: Protocol>(
    backend: Arc<Backend>,
    protocol: P,
    tcp: TcpStream,
    remote: SocketAddr,
    slot: Slot,
) {
    let slot = Arc::new(slot);
    slot.details().remote = Some(remote);
    slot.details().local = tcp.local_addr().ok();
    let accepted = tokio::select! {
        accepted = Box::pin(accept::<P>(&backend, protocol.error_format(), tcp, remote)) => accepted,
        () = slot.evicted() => return,
        () = slot.timed_out() => return,
        () = backend.tasks.cancelled() => return,
    };
    let (mut stream, caller) = match accepted {
        Ok(accepted) => accepted,
        Err(error) => return tracing::debug!(%remote, %error, "gateway connection refused"),
    };
    let context = Context::new(backend.clone(), caller, slot.clone());
    let exchange = Exchange::new(&mut *stream, &slot, protocol, context);
    if run(exchange, &backend, &slot).await {
        linger(&mut *stream).await;
    }
}

async fn accept<P: Protocol>(
    backend: &Backend,
    format: P::Format,
    mut tcp: TcpStream,
    remote: SocketAddr,
) -> io::Result<(Box<dyn Stream>, Caller)> {
    tcp.set_nodelay(true)?;
    SockRef::from(&tcp).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
    let Some(tls) = &backend.tls else {
        return Ok((Box::new(tcp), Caller::new(remote, Vec::new())));
    };
    let mut first = [0];
    if tcp.peek(&mut first).await? > 0 && first != [HANDSHAKE] {
        let mut error = BytesMut::new();
        P::encode(
            &format,
            &Reply::error("this port uses TLS; turn it on in the client, as with rediss://"),
            &mut error,
        );
        tcp.write_all(&error).await?;
        linger(&mut tcp).await;
        return Err(io::ErrorKind::InvalidData.into());
    }
    crate::tls::check_open(&tcp)?;
    let accepted = tls.acceptor(&[]).accept(tcp).await;
    let stream = Box::new(
        accepted.inspect_err(|error| backend.logins.record_failed_handshake(remote, error))?,
    );
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
    Ok((stream, Caller::new(remote, chain)))
}

/// Returns whether everything was answered.
async fn run<P: Protocol>(mut exchange: Exchange<'_, P>, backend: &Backend, slot: &Slot) -> bool {
    let after = |span, event| backend.host.env().sleep(span).map(|()| event).boxed();
    let topology_after = |epoch| backend.host.later_epoch(epoch).map(Event::Topology).boxed();
    // These are polled only when they are woken, and not with every command.
    let mut events = FuturesUnordered::from_iter([
        slot.evicted().map(|()| Event::Ended).boxed(),
        slot.timed_out().map(|()| Event::Ended).boxed(),
        backend.tasks.cancelled().map(|()| Event::Stopping).boxed(),
        topology_after(Epoch(0)),
    ]);
    let mut is_watched = false;
    poll_fn(|cx| {
        loop {
            if exchange.poll(cx).is_ready() {
                return Poll::Ready(true);
            }
            if exchange.close_if_unsubscribed(cx) {
                events.push(after(DRAIN_MAX, Event::Ended));
                continue;
            }
            if let Some(position) = exchange.stalled_at().filter(|_| !is_watched) {
                is_watched = true;
                events.push(after(STALL_MAX, Event::Stalled(position, STALL_MAX)));
            }
            match std::task::ready!(events.poll_next_unpin(cx)) {
                None | Some(Event::Ended) => return Poll::Ready(false),
                Some(Event::Stalled(position, _)) if exchange.stalled_at() != Some(position) => {
                    is_watched = false
                }
                Some(Event::Stalled(..)) if exchange.holds_scarce_memory() => {
                    backend.meter.count_eviction();
                    return Poll::Ready(false);
                }
                Some(Event::Stalled(position, duration)) => {
                    if duration >= DEADLOCK_AFTER {
                        exchange.close_if_deadlocked();
                    }
                    events.push(after(STALL_MAX, Event::Stalled(position, duration + STALL_MAX)));
                }
                Some(Event::Stopping) => {
                    exchange.close();
                    events.push(after(DRAIN_MAX, Event::Ended));
                }
                Some(Event::Topology(epoch)) => {
                    exchange.close_if_revoked();
                    events.push(topology_after(epoch));
                }
            }
        }
    })
    .await
}

async fn linger(stream: &mut dyn Stream) {
    let closed = async {
        stream.shutdown().await?;
        tokio::io::copy(stream, &mut tokio::io::sink()).await
    };
    // The client has its replies, or is gone.
    let _ = timeout(LINGER_MAX, closed).await;
}
