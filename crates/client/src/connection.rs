//! The transport between a client and a node.
//!
//! [`ClientBuilder::connect`](crate::ClientBuilder::connect) uses QUIC. A program that hosts a node can implement [`Connection`] and
//! pass it to [`ClientBuilder::connect_over`](crate::ClientBuilder::connect_over). Applications do not need this module.

use std::fmt::Debug;
use std::time::Duration;

pub use atoll_protocol::frame::Frame;
pub use atoll_protocol::identity::Identity;
pub use atoll_protocol::time::WallTime;
use atoll_quic::CloseCode;
pub use atoll_quic::SendError;
use futures_util::future::BoxFuture;

/// How often a closing QUIC connection is polled until its last packet is sent.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// An authenticated connection to one node. Frames may be reordered, but are not lost while it is open.
pub trait Connection: Debug + Send + Sync + 'static {
    /// Returns the identity of the remote node.
    fn node(&self) -> &Identity;

    /// Queues a frame without blocking.
    ///
    /// # Errors
    /// Fails if the frame cannot be queued, in which case it is never sent.
    fn send(&self, frame: Frame) -> Result<(), SendError>;

    /// Waits for frames, and appends at most `limit` of them to `frames`.
    ///
    /// # Errors
    /// Returns the close reason once the connection is closed and all its frames have been
    /// received.
    fn receive(
        &self,
        frames: &mut Vec<Frame>,
        limit: usize,
    ) -> impl Future<Output = Result<(), String>> + Send
    where
        Self: Sized;

    /// Returns `true` if the connection is closed.
    fn is_closed(&self) -> bool;

    /// Closes the connection without waiting.
    fn close(&self);

    /// Closes the connection and waits until the node has been notified. The default implementation
    /// only calls [`close`](Self::close).
    fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { self.close() })
    }

    /// Returns the estimated round-trip time. Defaults to zero.
    fn rtt(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns the earliest expiry time of the connection's certificates. Defaults to `None`.
    fn expires_at(&self) -> Option<WallTime> {
        None
    }
}

impl Connection for atoll_quic::Connection {
    fn node(&self) -> &Identity {
        self.identity()
    }

    fn send(&self, frame: Frame) -> Result<(), SendError> {
        self.send(frame)
    }

    async fn receive(&self, frames: &mut Vec<Frame>, limit: usize) -> Result<(), String> {
        match self.recv_many(frames, limit).await {
            0 => Err(self.closed().await.to_string()),
            _ => Ok(()),
        }
    }

    fn is_closed(&self) -> bool {
        self.is_closed()
    }

    fn close(&self) {
        self.close(CloseCode::Done, "");
    }

    fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let before = self.path().sent_bytes;
            self.close(CloseCode::Done, "the client was closed");
            while self.path().sent_bytes == before {
                tokio::time::sleep(CLOSE_POLL_INTERVAL).await;
            }
        })
    }

    fn rtt(&self) -> Duration {
        self.rtt()
    }

    fn expires_at(&self) -> Option<WallTime> {
        Some(self.ends_at())
    }
}
