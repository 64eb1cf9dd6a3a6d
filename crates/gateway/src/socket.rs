//! The sockets of Redis and memcached connections: TCP options, the TLS handshake, and an orderly close.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use atoll_gateway_core::{Frontend, Stream};
use atoll_node::runtime::tasks::Tasks;
use atoll_protocol::types::Reply;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connections::Slot;
use crate::login::Caller;
use crate::tls::Tls;

/// Idle time before TCP probes the client; below the 350 s after which an AWS load balancer forgets a connection.
const KEEPALIVE: Duration = Duration::from_secs(300);

/// Time for which input is discarded after the last reply, which a reset could destroy.
const LINGER_MAX: Duration = Duration::from_millis(200);

/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;

/// The server of a Redis or memcached listener.
pub(crate) struct SocketServer {
    pub(crate) frontend: Frontend,
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) tasks: Tasks,
}

impl SocketServer {
    /// Serves a connection until it ends or is evicted.
    pub(crate) async fn serve(self: Arc<Self>, tcp: TcpStream, remote: SocketAddr, slot: Slot) {
        slot.set_addresses(remote, tcp.local_addr().ok());
        let accepted = tokio::select! {
            accepted = Box::pin(self.accept(tcp, remote)) => accepted,
            () = slot.evicted() => return,
            () = slot.timed_out() => return,
            () = self.tasks.cancelled() => return,
        };
        let (mut stream, caller) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => return tracing::debug!(%remote, %error, "gateway connection refused"),
        };
        let slot = Arc::new(slot);
        if self.frontend.serve(&mut *stream, caller, &slot).await {
            linger(&mut *stream).await;
        }
    }

    async fn accept(
        &self,
        mut tcp: TcpStream,
        remote: SocketAddr,
    ) -> io::Result<(Box<dyn Stream>, Caller)> {
        tcp.set_nodelay(true)?;
        SockRef::from(&tcp).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
        let Some(tls) = &self.tls else {
            return Ok((Box::new(tcp), Caller::new(remote, Vec::new())));
        };
        let mut first = [0];
        if tcp.peek(&mut first).await? > 0 && first != [HANDSHAKE] {
            let error = self.frontend.encode_error(&Reply::error(
                "this port uses TLS; turn it on in the client, as with rediss://",
            ));
            tcp.write_all(&error).await?;
            linger(&mut tcp).await;
            return Err(io::ErrorKind::InvalidData.into());
        }
        crate::tls::check_open(&tcp)?;
        let accepted = tls.acceptor(&[]).accept(tcp).await;
        let stream =
            Box::new(accepted.inspect_err(|error| {
                self.frontend.logins().record_failed_handshake(remote, error)
            })?);
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        Ok((stream, Caller::new(remote, chain)))
    }
}

async fn linger(stream: &mut dyn Stream) {
    let closed = async {
        stream.shutdown().await?;
        tokio::io::copy(stream, &mut tokio::io::sink()).await
    };
    // The client has its replies, or is gone.
    let _ = timeout(LINGER_MAX, closed).await;
}
