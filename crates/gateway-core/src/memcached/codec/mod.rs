//! Splits input into memcached requests. The first byte of a connection chooses between binary and text.
//!
//! Invariant: a value that is too large is discarded as it arrives.

mod binary;
mod meta;
mod text;

use atoll_protocol::limits::RECORD_BYTES_MAX_CEILING;
use atoll_protocol::redis::cache::{CacheAction, CacheCommand, StoreMode};
use atoll_protocol::types::Reply;
use bytes::{Buf, Bytes, BytesMut};

/// The longest key, as in memcached.
const KEY_BYTES_MAX: usize = 250;

/// The longest line: a `get` of thousands of keys.
const LINE_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) action: Action,
    pub(crate) format: Format,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// One command for each key.
    Keys(CacheCommand, Vec<Bytes>),
    /// The parser has the answer.
    Reply(Reply),
    /// The same, and the connection closes.
    Close(Reply),
    /// A SASL PLAIN message.
    Login(Bytes),
    Flush,
    Stats(StatsGroup),
    Version,
}

/// The argument of `stats`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatsGroup {
    General,
    Settings,
    Items,
    Slabs,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Text(text::Format),
    Meta(meta::Format),
    Binary(binary::Format),
}

#[derive(Default)]
pub(crate) struct Parser {
    is_binary: Option<bool>,
    /// Input to discard.
    skip: usize,
    /// A storage command that waits for its value, and the length of the value.
    storing: Option<(Request, usize)>,
}

impl StatsGroup {
    fn named(name: &[u8]) -> Option<Self> {
        match name {
            b"" => Some(Self::General),
            b"settings" => Some(Self::Settings),
            b"items" => Some(Self::Items),
            b"slabs" => Some(Self::Slabs),
            _ => None,
        }
    }
}

impl Parser {
    /// The next request; `None` if more input is needed.
    pub(crate) fn next(&mut self, input: &mut BytesMut) -> Option<Request> {
        let skipped = self.skip.min(input.len());
        input.advance(skipped);
        self.skip -= skipped;
        let is_binary = *self.is_binary.get_or_insert(*input.first()? == binary::REQUEST);
        let ending: &[u8] = if is_binary { b"" } else { b"\r\n" };
        let (mut request, length) = match self.storing.take() {
            Some((request, length)) => (request, Some(length)),
            None if is_binary => binary::parse(input)?,
            None => parse_line(input)?,
        };
        let Some(length) = length else { return Some(request) };
        let (Action::Keys(CacheCommand { action: CacheAction::Store(_, value, _), .. }, _)
        | Action::Login(value)) = &mut request.action
        else {
            self.skip = length + ending.len();
            return Some(request);
        };
        if length > RECORD_BYTES_MAX_CEILING {
            self.skip = length + ending.len();
            return Some(request.too_large());
        }
        if input.len() < length + ending.len() {
            self.storing = Some((request, length));
            return None;
        }
        *value = input.split_to(length).freeze();
        Some(if input.split_to(ending.len()) == ending {
            request
        } else if request.format == Format::SILENT {
            Request { action: Action::Reply(Reply::Null), ..request }
        } else {
            text::answer("CLIENT_ERROR bad data chunk")
        })
    }

    pub(crate) fn error_format(&self) -> Format {
        if self.is_binary == Some(true) {
            Format::Binary(binary::Format::default())
        } else {
            Format::Text(text::Format::Plain)
        }
    }
}

impl Request {
    /// A `set` still removes the value that it was meant to replace, as in memcached.
    fn too_large(self) -> Self {
        let action = match self.action {
            Action::Keys(
                CacheCommand { action: CacheAction::Store(StoreMode::Set, ..), cas: None, .. },
                keys,
            ) => Action::Keys(CacheAction::Delete.into(), keys),
            _ => Action::Reply(Reply::Null),
        };
        let format = match self.format {
            Format::Binary(format) => Format::Binary(format.failing(binary::TOO_LARGE)),
            Format::Text(text::Format::Silent) => Format::SILENT,
            Format::Text(_) | Format::Meta(_) => Format::Text(text::Format::Fixed(text::TOO_LARGE)),
        };
        Self { action, format }
    }
}

impl Format {
    const SILENT: Self = Self::Text(text::Format::Silent);

    pub(crate) fn encode(&self, reply: &Reply, out: &mut BytesMut) {
        match self {
            Self::Binary(format) => format.encode(reply, out),
            // The client would take an error for the reply to its next command.
            Self::Text(text::Format::Silent) => {}
            _ if text::encode_error(reply, out) => {}
            Self::Text(format) => format.encode(reply, out),
            Self::Meta(format) => format.encode(reply, out),
        }
    }
}

/// The request in the first line, and the length of the value that follows it.
fn parse_line(input: &mut BytesMut) -> Option<(Request, Option<usize>)> {
    let closing =
        |line| Some((Request { action: Action::Close(Reply::Null), ..text::answer(line) }, None));
    let end = memchr::memchr(b'\n', input);
    if end.unwrap_or(input.len()) > LINE_BYTES_MAX {
        return closing("CLIENT_ERROR a line has at most 256 KiB");
    }
    let line = input.split_to(end? + 1).freeze();
    let content = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n"))?;
    let words: Vec<_> = content
        .split(|byte| *byte == b' ')
        .filter(|word| !word.is_empty())
        .map(|word| line.slice_ref(word))
        .collect();
    let Some((name, args)) = words.split_first() else {
        return Some((text::answer("ERROR"), None));
    };
    let mut length = None;
    let request = match &**name {
        b"mg" | b"ms" | b"md" | b"ma" => meta::parse(name, args, &mut length),
        // A web page could otherwise send commands in the body of a request.
        [b'A'..=b'Z', ..] if args.last().is_some_and(|last| last.starts_with(b"HTTP/")) => {
            return closing("ERROR this port speaks memcached, not HTTP");
        }
        _ => text::parse(name, args, &mut length),
    };
    Some((request.unwrap_or_else(text::answer), length))
}

fn delayed_flush() -> Action {
    Action::Reply(Reply::error("a delayed flush_all is not supported; give the keys a TTL instead"))
}

/// The names and values in the reply of `stats`.
fn stats(members: &[Reply]) -> impl Iterator<Item = (&[u8], &[u8])> {
    members.chunks(2).filter_map(|pair| match pair {
        [Reply::Bulk(name), Reply::Bulk(value)] => Some((&**name, &**value)),
        _ => None,
    })
}
