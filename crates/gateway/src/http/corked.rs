//! Sends the HTTP/2 responses that are ready together in one write.
//!
//! h2 flushes after every body of more than 256 bytes, which costs a system call and a TCP segment per response. This stream ignores
//! those flushes, and flushes when the connection has nothing more to do.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// One TLS record.
const BUFFER_BYTES: usize = 16 << 10;

/// A buffered stream, shared within one task by a connection and [`run`](Self::run).
pub(super) struct Corked<S>(Mutex<BufWriter<S>>);

impl<S: AsyncWrite + Unpin> Corked<S> {
    pub(super) fn new(stream: S) -> Self {
        Self(Mutex::new(BufWriter::with_capacity(BUFFER_BYTES, stream)))
    }

    /// Runs the `connection` that writes to this stream, and flushes whenever it waits. Its shutdown flushes the rest.
    pub(super) async fn run(
        &self,
        mut connection: Pin<&mut impl Future<Output = io::Result<()>>>,
    ) -> io::Result<()> {
        poll_fn(|context| {
            let ended = connection.as_mut().poll(context);
            if ended.is_pending() {
                ready!(Pin::new(&mut *self.0.lock()).poll_flush(context))?;
            }
            ended
        })
        .await
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for &Corked<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for &Corked<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.lock()).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_shutdown(context)
    }
}
