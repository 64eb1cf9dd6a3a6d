//! Notices that an HTTP/1 client has closed its connection during a long poll.
//!
//! A client may close its sending side and still expect the response, so hyper does not read while a request runs. This stream
//! reads ahead while a request waits for the end of the input. HTTP/2 needs none of this: hyper drops the request of a closed stream.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::sync::watch;

/// Whether the input of a connection has ended, or the gateway is about to close it.
#[derive(Default)]
pub(super) struct HangUp(watch::Sender<bool>);

/// A stream that is shared within one task by a connection and [`run`](Self::run).
pub(super) struct ReadAhead<S>(Mutex<BufReader<S>>);

impl HangUp {
    /// Resolves at the end of the input, unless a pipelined request precedes it.
    pub(super) async fn wait(&self) {
        // It cannot fail while the sender is borrowed.
        let _ = self.0.subscribe().wait_for(|has_ended| *has_ended).await;
    }

    /// Ends all waits, now and later.
    pub(super) fn announce(&self) {
        self.0.send_replace(true);
    }
}

impl<S: AsyncRead + Unpin> ReadAhead<S> {
    pub(super) fn new(stream: S) -> Self {
        // Ordinary reads bypass so small a buffer.
        Self(Mutex::new(BufReader::with_capacity(1, stream)))
    }

    /// Runs the `connection` that reads this stream and executes its requests.
    pub(super) async fn run(
        &self,
        hang_up: &HangUp,
        mut connection: Pin<&mut impl Future<Output = io::Result<()>>>,
    ) -> io::Result<()> {
        poll_fn(|context| {
            let ended = connection.as_mut().poll(context);
            if hang_up.0.receiver_count() > 0
                && let Poll::Ready(Ok([]) | Err(_)) =
                    Pin::new(&mut *self.0.lock()).poll_fill_buf(context)
            {
                hang_up.announce();
            }
            ended
        })
        .await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for &ReadAhead<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for &ReadAhead<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.lock()).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.lock()).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock()).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_wait_ends_with_the_input_and_leaves_a_pipelined_request() {
        for input in [&b""[..], b"G"] {
            let (stream, hang_up) = (ReadAhead::new(input), HangUp::default());
            let request = pin!(hang_up.wait().map(Ok));
            let mut connection = pin!(stream.run(&hang_up, request));
            assert!(connection.as_mut().now_or_never().is_none());
            assert_eq!(connection.now_or_never().is_some(), input.is_empty());
            assert_eq!(stream.0.lock().buffer(), input);
        }
    }
}
