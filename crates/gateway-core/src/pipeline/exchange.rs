//! Moves the bytes of one connection: reads, begins commands, and writes their replies in order.
//!
//! No command begins while output waits. Input is still read then, because many clients send a whole pipeline before they read.
//! For the same reason a closing connection discards input: its client could otherwise never get to the last replies.
//!
//! Invariant: all buffers count against the listener's budget, and an idle connection has none.

use std::collections::VecDeque;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{self, Poll};

use atoll_protocol::quota;
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::Reply;
use bytes::{Buf, BytesMut};
use futures_util::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::has_budget_remaining;

use super::error::Retry;
use super::{Context, Pending, Protocol, Response, Then};
use crate::connections::{Executing, Full, Slot};

/// Bytes of one read.
const READ_BYTES: usize = 16 << 10;

/// Unsent bytes at which no further reply is encoded.
const OUTPUT_BYTES: usize = 64 << 10;

/// Input that is read ahead for a client that does not read: a pipeline of a million short commands.
const INPUT_BYTES_MAX: usize = 32 << 20;

/// Commands without a reply at which no further one begins.
const RESPONSES_MAX: usize = 1_024;

/// The same for their memory: eight of the largest values.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// Turns after which other connections run.
const TURNS_MAX: usize = 8;

/// Places for responses that an idle connection keeps.
const IDLE_RESPONSES: usize = 4;

/// TCP, TLS or memory, as one type, so that each protocol is compiled once.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Input {
    /// It may hold a whole command.
    Unparsed,
    Incomplete,
    /// The same, and the last read found nothing.
    Drained,
    /// No further command begins.
    Closed,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Flushed,
    Blocked,
    /// The client is gone. Its commands start for a short time more.
    Broken,
}

pub(super) struct Exchange<'a, P: Protocol> {
    stream: &'a mut dyn Stream,
    slot: &'a Slot,
    executing: Option<Executing<'a>>,
    protocol: P,
    context: Context,
    input: BytesMut,
    input_state: Input,
    output: BytesMut,
    output_state: Output,
    /// Each with its start and its memory.
    responses: VecDeque<(Response<P::Format>, MonoTime, usize)>,
    response_bytes: usize,
    /// The bytes read and written so far.
    transferred: usize,
}

impl<'a, P: Protocol> Exchange<'a, P> {
    pub(super) fn new(
        stream: &'a mut dyn Stream,
        slot: &'a Slot,
        protocol: P,
        context: Context,
    ) -> Self {
        let mut exchange = Self {
            stream,
            slot,
            executing: None,
            protocol,
            context,
            input: BytesMut::new(),
            input_state: Input::Incomplete,
            output: BytesMut::new(),
            output_state: Output::Flushed,
            responses: VecDeque::new(),
            response_bytes: 0,
            transferred: 0,
        };
        if exchange.context.is_authenticated() && slot.owner().is_none() {
            exchange.fail(Full.into());
        }
        exchange
    }

    /// Whether its client holds more memory than remains free.
    pub(super) fn holds_scarce_memory(&self) -> bool {
        self.context.memory.share().is_excessive()
    }

    /// Begins no further command.
    pub(super) fn close(&mut self) {
        (self.input, self.input_state) = (BytesMut::new(), Input::Closed);
    }

    pub(super) fn close_if_revoked(&mut self) {
        if self.context.is_revoked() {
            self.close();
        }
    }

    /// Closes the connection if no more input is read until the client reads, which it may do only after it has sent everything.
    pub(super) fn close_if_deadlocked(&mut self) {
        if self.input_state == Input::Unparsed
            && self.output_state == Output::Blocked
            && !self.may_read_ahead()
        {
            self.fail(Reply::Error(format!(
                "OOM the client sends commands but reads no replies, so this and later commands did not run; send pipelines of at most {} MiB",
                INPUT_BYTES_MAX >> 20
            )));
        }
    }

    /// Closes the connection if the node has ended its subscriptions. Returns whether it did.
    pub(super) fn close_if_unsubscribed(&mut self, cx: &mut task::Context<'_>) -> bool {
        let Poll::Ready(reason) = self.protocol.poll_closed(cx) else { return false };
        // As in Redis, no error is sent: client libraries expect none without a command.
        let remote = self.slot.details().remote.map(tracing::field::display);
        tracing::warn!(remote, %reason, "a subscriber is disconnected");
        self.close();
        true
    }

    /// The bytes transferred so far, if it holds memory that only the client can free.
    pub(super) fn stalled_at(&self) -> Option<usize> {
        let has_half_a_command =
            self.responses.is_empty() && self.input.len() + self.protocol.held_bytes() > 0;
        (self.output_state == Output::Blocked || has_half_a_command).then_some(self.transferred)
    }

    /// Resolves when the connection is closed and everything is answered.
    pub(super) fn poll(&mut self, cx: &mut task::Context<'_>) -> Poll<()> {
        for _ in 0..TURNS_MAX {
            let has_read = self.read(cx);
            let mut has_advanced = has_read;
            while self.begin() {
                has_advanced = true;
                let may_be_ready =
                    self.responses.front().is_some_and(|(first, ..)| match first.reply {
                        Pending::Ready(_) => true,
                        Pending::Lazy(_) => self.responses.len() == 1,
                        Pending::Queued(_) => false,
                    });
                if may_be_ready {
                    self.encode(cx);
                }
            }
            let is_gathering = has_read
                && self.input_state == Input::Incomplete
                && self.context.lanes.is_gathering();
            if self.output.len() < OUTPUT_BYTES && !is_gathering {
                has_advanced |= self.context.lanes.launch();
            }
            has_advanced |= self.context.lanes.poll(cx) | self.encode(cx);
            has_advanced |= self.end_pipeline(cx) | self.write(cx) | self.account();
            if self.input_state == Input::Closed
                && self.responses.is_empty()
                && self.output_state != Output::Blocked
            {
                return Poll::Ready(());
            }
            if !has_advanced {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Ends the pipeline once all input is answered. This precedes the last write, so that the client's next command is not refused.
    fn end_pipeline(&mut self, cx: &mut task::Context<'_>) -> bool {
        if !self.responses.is_empty() {
            return false;
        }
        let has_refused = self.context.flow.lock().has_refused();
        let has_read = has_refused && self.read(cx);
        let is_drained = || self.input_state == Input::Drained && self.protocol.held_bytes() == 0;
        if self.input.is_empty() && (!has_refused || is_drained()) {
            self.context.flow.lock().end_pipeline();
        }
        has_read
    }

    /// Who may retry the first unanswered command if it has had no effect.
    fn retry(&self) -> Retry {
        let is_last =
            self.responses.len() == 1 && self.input.len() + self.protocol.held_bytes() == 0;
        if !P::REPEATS_PIPELINES || is_last && self.context.flow.lock().may_repeat() {
            Retry::Automatic
        } else {
            Retry::Manual
        }
    }

    fn may_read_ahead(&self) -> bool {
        self.context.is_authenticated() && self.input.len() < INPUT_BYTES_MAX
    }

    fn read(&mut self, cx: &mut task::Context<'_>) -> bool {
        let needs_input = matches!(self.input_state, Input::Incomplete | Input::Drained);
        let unblocks_client = self.output_state == Output::Blocked
            && (self.input_state == Input::Closed || self.may_read_ahead());
        if !(needs_input || unblocks_client) {
            return false;
        }
        // Arguments are slices of the input, so it is allocated only for the bytes received.
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        if Pin::new(&mut self.stream).poll_read(cx, &mut buffer).is_pending() {
            // A task that has used up its turn gets `Pending` even if there is input.
            if needs_input && has_budget_remaining() {
                self.input_state = Input::Drained;
            }
            return false;
        }
        self.context.backend.traffic.bytes_read.add(buffer.filled().len());
        match buffer.filled() {
            [] if !needs_input => return false,
            [] => self.close(),
            _ if self.input_state == Input::Closed => {}
            bytes => {
                self.input.extend_from_slice(bytes);
                (self.input_state, self.transferred) =
                    (Input::Unparsed, self.transferred + bytes.len());
                self.close_if_revoked();
            }
        }
        true
    }

    /// Begins the next command, or finds that there is none.
    fn begin(&mut self) -> bool {
        let is_full = self.output.len() >= OUTPUT_BYTES
            || self.responses.len() >= RESPONSES_MAX
            || self.response_bytes >= RESPONSE_BYTES_MAX;
        if self.input_state != Input::Unparsed
            || is_full
            || self.responses.back().is_some_and(|(last, ..)| last.then == Then::Wait)
        {
            return false;
        }
        let (began, before) =
            (self.context.backend.host.env().mono(), self.input.len() + self.protocol.held_bytes());
        let response = self.protocol.next(&mut self.input, &mut self.context);
        if response.is_none() || self.input.is_empty() {
            self.input_state = Input::Incomplete;
        }
        if let Some(response) = response {
            let consumed = before.saturating_sub(self.input.len() + self.protocol.held_bytes());
            let bytes = consumed.max(std::mem::take(&mut self.context.lanes.submitted_bytes));
            self.push(response, began, bytes);
        }
        true
    }

    fn push(&mut self, response: Response<P::Format>, began: MonoTime, bytes: usize) {
        if response.then == Then::Close {
            self.close();
        }
        if self.executing.is_none() && self.context.is_authenticated() {
            self.executing = Some(self.slot.execute());
        }
        if !matches!(response.reply, Pending::Ready(_)) {
            self.context.flow.lock().note_request(began);
        }
        self.response_bytes += bytes;
        self.responses.push_back((response, began, bytes));
    }

    /// Sends `error` after the replies of the commands that have begun, and closes the connection.
    fn fail(&mut self, error: Reply) {
        let response = Response {
            name: "other",
            format: self.protocol.error_format(),
            reply: Pending::Ready(error),
            then: Then::Close,
        };
        self.push(response, self.context.backend.host.env().mono(), 0);
    }

    /// Messages come first, so that `UNSUBSCRIBE` and `PING` are answered after those that arrived before them.
    fn encode(&mut self, cx: &mut task::Context<'_>) -> bool {
        self.encode_pushes(cx) | self.encode_replies(cx)
    }

    fn encode_pushes(&mut self, cx: &mut task::Context<'_>) -> bool {
        let before = self.output.len();
        while self.output.len() < OUTPUT_BYTES
            && self.input_state != Input::Closed
            && let Poll::Ready((format, message)) = self.protocol.poll_push(cx)
        {
            // A subscriber may never send the command at which its certificate would be checked.
            if self.output.len() == before && self.context.is_revoked() {
                self.close();
                return true;
            }
            P::encode(&format, &message, &mut self.output);
        }
        self.output.len() > before
    }

    fn encode_replies(&mut self, cx: &mut task::Context<'_>) -> bool {
        let backend = &self.context.backend;
        let before = self.responses.len();
        let mut halts_silently = false;
        while self.output.len() < OUTPUT_BYTES
            && let Some((first, ..)) = self.responses.front_mut()
            && let Poll::Ready(answer) = first.reply.poll_unpin(cx)
        {
            let reply = answer.unwrap_or_else(|error| error.into_reply(self.retry()));
            let Some((response, began, bytes)) = self.responses.pop_front() else { break };
            // The replies to a pipeline share one allocation.
            let starts_pipeline = self.output.is_empty() && !self.input.is_empty();
            self.output.reserve(reply.size().max(if starts_pipeline {
                OUTPUT_BYTES / 2
            } else {
                0
            }));
            let start = self.output.len();
            P::encode(&response.format, &reply, &mut self.output);
            if matches!(reply, Reply::Error(_)) {
                backend.traffic.errors.add(1);
                halts_silently |=
                    self.output.len() == start && self.context.flow.lock().is_halted();
            }
            backend.meter.record(
                response.name,
                result_of(&reply),
                backend.host.env().mono().since(began),
            );
            self.response_bytes -= bytes;
        }
        backend.traffic.commands.add(before - self.responses.len());
        // After `noreply`, only the end of the connection can tell the client that commands were skipped.
        if halts_silently {
            self.close();
        }
        self.responses.len() < before
    }

    fn write(&mut self, cx: &mut task::Context<'_>) -> bool {
        let before = (self.output.len(), self.output_state);
        if before == (0, Output::Flushed) {
            return false;
        }
        self.output_state = match self.send(cx) {
            Poll::Pending => Output::Blocked,
            Poll::Ready(state) => {
                self.output = BytesMut::new();
                state
            }
        };
        if self.output_state == Output::Broken {
            self.context.flow.lock().note_abandoned(self.context.backend.host.env().mono());
        }
        self.transferred += before.0 - self.output.len();
        before != (self.output.len(), self.output_state)
    }

    fn send(&mut self, cx: &mut task::Context<'_>) -> Poll<Output> {
        while self.output_state != Output::Broken {
            let stream = Pin::new(&mut self.stream);
            if self.output.is_empty() {
                return stream
                    .poll_flush(cx)
                    .map(|flushed| flushed.map_or(Output::Broken, |()| Output::Flushed));
            }
            let Ok(count @ 1..) = task::ready!(stream.poll_write(cx, &self.output)) else { break };
            self.context.backend.traffic.bytes_written.add(count);
            self.output.advance(count);
        }
        Poll::Ready(Output::Broken)
    }

    /// Updates the reservation. Returns whether the connection has to close for lack of memory.
    fn account(&mut self) -> bool {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        if self.responses.is_empty() {
            self.executing = None;
            self.responses.shrink_to(IDLE_RESPONSES);
        }
        let bytes = self.input.capacity()
            + self.protocol.held_bytes()
            + self.response_bytes
            + self.output.capacity();
        if self.context.memory.resize(bytes).is_ok() || self.input_state == Input::Closed {
            return false;
        }
        self.fail(Reply::Error("OOM the gateway's buffers are full, so later commands did not run; reconnect and retry".to_owned()));
        true
    }
}

/// The label of `reply` in metrics.
fn result_of(reply: &Reply) -> &'static str {
    let Reply::Error(text) = reply else { return "ok" };
    match text.split(' ').next() {
        Some("UNKNOWN") => "unknown",
        Some("TRYAGAIN" | "NOTRUN" | "LOADING") => "unavailable",
        Some("OOM" | "BUSY") if !text.starts_with(quota::REDIS_ERROR) => "overloaded",
        Some("NOAUTH" | "WRONGPASS" | "NOPERM") => "denied",
        _ => "invalid",
    }
}
