//! Refuses excess HTTP/1.1 requests below hyper, for about half of the CPU time. An overloaded node spends most of it on refusals.
//!
//! The stream follows the requests that pass it. It refuses one only if that arrives whole in one read, after the previous response was
//! sent. After anything unusual, such as pipelining or a chunked body, it leaves the connection to hyper permanently.
//!
//! Invariant: hyper gets all of a request or none of it.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Requests with more headers are left to hyper.
const HEADERS_MAX: usize = 32;

/// What decides on the requests of one connection.
pub(super) trait Judge: Unpin {
    /// Called before each read.
    fn prepare(&mut self) {}

    /// The response to a request that is refused.
    fn refusal(&mut self, head: &Head<'_>) -> Option<Bytes>;
}

/// The parts of a request that decide on its refusal.
pub(super) struct Head<'a> {
    pub(super) method: &'a str,
    pub(super) target: &'a str,
    /// The value of `Atoll-Timeout`.
    pub(super) timeout: Option<&'a [u8]>,
}

pub(super) struct Screen<S, J> {
    stream: S,
    judge: J,
    position: Position,
    /// Whether hyper may still have to write a response, or a part of one.
    is_answering: bool,
    /// The rest of a refusal; `Some` until that is flushed.
    unsent: Option<Bytes>,
}

/// What the next byte of the input belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// A body with this many more bytes. At 0, it is the next request.
    Body(usize),
    Unknown,
}

/// The head of the request that `input` starts with, and the length of all of that request.
fn parse(input: &[u8]) -> Option<(Head<'_>, usize)> {
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut []);
    let httparse::Status::Complete(head_bytes) =
        request.parse_with_uninit_headers(input, &mut headers).ok()?
    else {
        return None;
    };
    let (mut body_bytes, mut timeout) = (None::<usize>, None);
    for httparse::Header { name, value } in request.headers.iter() {
        let is = |known: &str| name.eq_ignore_ascii_case(known);
        if is("content-length") {
            let digits = str::from_utf8(value).ok().filter(|text| !text.starts_with('+'))?;
            if body_bytes.replace(digits.parse().ok()?).is_some() {
                return None;
            }
        } else if is("atoll-timeout") {
            timeout = Some(*value);
        } else if is("transfer-encoding")
            || is("expect")
            || is("connection") && !value.eq_ignore_ascii_case(b"keep-alive")
        {
            return None;
        }
    }
    let head = Head { method: request.method?, target: request.path?, timeout };
    let bytes = head_bytes.checked_add(body_bytes.unwrap_or(0))?;
    (request.version == Some(1)).then_some((head, bytes))
}

impl<S: AsyncRead + AsyncWrite + Unpin, J: Judge> Screen<S, J> {
    pub(super) fn new(stream: S, judge: J) -> Self {
        let position = Position::Body(0);
        Self { stream, judge, position, is_answering: false, unsent: None }
    }

    /// Follows `input`. Returns a refusal instead if that is one request which the judge refuses.
    fn follow(&mut self, input: &[u8]) -> Option<Bytes> {
        let rest = match self.position {
            Position::Body(0) if self.is_answering => None,
            Position::Body(0) => match parse(input) {
                Some((head, bytes)) => {
                    // A refusal has a body, which only hyper removes.
                    if bytes == input.len()
                        && head.method != "HEAD"
                        && let Some(refusal) = self.judge.refusal(&head)
                    {
                        return Some(refusal);
                    }
                    self.is_answering = true;
                    Some(bytes)
                }
                None => None,
            },
            Position::Body(bytes) => Some(bytes),
            Position::Unknown => None,
        };
        let rest = rest.and_then(|bytes| bytes.checked_sub(input.len()));
        self.position = rest.map_or(Position::Unknown, Position::Body);
        None
    }

    fn poll_refusal(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(unsent) = &mut self.unsent else { return Poll::Ready(Ok(())) };
        while !unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => unsent.advance(bytes),
            }
        }
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.unsent = None;
        Poll::Ready(Ok(()))
    }

    fn note_write(
        &mut self,
        written: Poll<io::Result<usize>>,
        bytes: usize,
    ) -> Poll<io::Result<usize>> {
        self.is_answering = !matches!(written, Poll::Ready(Ok(count)) if count == bytes);
        written
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, J: Judge> AsyncRead for Screen<S, J> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (this, start) = (&mut *self, buffer.filled().len());
        loop {
            ready!(this.poll_refusal(context))?;
            this.judge.prepare();
            ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
            this.unsent = this.follow(buffer.filled().get(start..).unwrap_or_default());
            if this.unsent.is_none() {
                return Poll::Ready(Ok(()));
            }
            buffer.set_filled(start);
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, J: Judge> AsyncWrite for Screen<S, J> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.note_write(written, bytes.len())
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.note_write(written, slices.iter().map(|slice| slice.len()).sum())
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_refusal(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    const EXCESS: &str = "PUT /excess HTTP/1.1\r\nContent-Length: 2\r\n\r\nhi";

    /// Refuses the requests for `/excess`.
    struct ByPath;

    impl Judge for ByPath {
        fn refusal(&mut self, head: &Head<'_>) -> Option<Bytes> {
            (head.target == "/excess").then_some(Bytes::from_static(b"[503]"))
        }
    }

    /// Sends `reads` one by one, and answers after those that end with `!`. Returns what the server and the client have received.
    async fn exchange(reads: &[&str]) -> (String, String) {
        let (mut client, server) = duplex(4_096);
        let (mut screen, mut passed) = (Screen::new(server, ByPath), Vec::new());
        for read in reads {
            client.write_all(read.trim_end_matches('!').as_bytes()).await.unwrap();
            passed.reserve(4_096);
            screen.read_buf(&mut passed).now_or_never();
            if read.ends_with('!') {
                screen.write_all(b"[200]").await.unwrap();
            }
        }
        drop(screen);
        let mut answered = String::new();
        client.read_to_string(&mut answered).await.unwrap();
        (String::from_utf8(passed).unwrap(), answered)
    }

    #[tokio::test]
    async fn whole_requests_are_refused_between_the_others() {
        let head = "PUT /a HTTP/1.1\r\ncontent-length: 2\r\n\r\n";
        let (passed, answered) = exchange(&[EXCESS, head, "hi!", EXCESS, EXCESS]).await;
        assert_eq!((passed, &*answered), (format!("{head}hi"), "[503][200][503][503]"));
    }

    #[tokio::test]
    async fn a_head_request_is_left_to_hyper() {
        let head = "HEAD /excess HTTP/1.1\r\n\r\n";
        let (passed, answered) = exchange(&[&format!("{head}!"), EXCESS]).await;
        assert_eq!((&*passed, &*answered), (head, "[200][503]"));
    }

    #[tokio::test]
    async fn bytes_that_may_belong_to_another_request_are_never_refused() {
        let body_follows = format!("PUT /a HTTP/1.1\r\nContent-Length: {}\r\n\r\n", EXCESS.len());
        for before in [
            &*body_follows,
            "GET /a HTTP/1.1\r\nX: ",
            "GET /unanswered HTTP/1.1\r\n\r\n",
            "GET /a HTTP/1.1\r\n\r\nGET /b HTTP/1.1\r\nX: !",
            "PUT /a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2f\r\n!",
            "PUT /a HTTP/1.1\r\nContent-Length: 0\r\nContent-Length: 47\r\n\r\n!",
            "PUT /excess HTTP/1.1\r\nExpect: 100-continue\r\n\r\n!",
            "GET /excess HTTP/1.1\r\nConnection: close\r\n\r\n!",
            "GET /excess HTTP/1.0\r\n\r\n!",
            &EXCESS.repeat(2),
        ] {
            let (passed, answered) = exchange(&[before, EXCESS]).await;
            assert_eq!(passed, before.trim_end_matches('!').to_owned() + EXCESS);
            assert!(!answered.contains("503"), "{before}");
        }
    }
}
