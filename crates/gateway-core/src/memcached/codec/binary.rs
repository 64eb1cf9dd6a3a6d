//! The binary protocol of memcached. Numbers are big-endian.
//!
//! ```text
//! magic 1, opcode 1, key length 2, extras length 1, data type 1, status 2, body length 4, opaque 4, CAS 8; extras, key, value
//! ```

use atoll_protocol::quota;
use atoll_protocol::redis::cache::{CacheAction, CacheCommand, StoreMode};
use atoll_protocol::types::{Item, ItemStatus, Reply, number};
use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{Action, KEY_BYTES_MAX, Request, StatsGroup, delayed_flush, stats};

/// The first byte of a request, and of a response.
pub(super) const REQUEST: u8 = 0x80;
const RESPONSE: u8 = 0x81;

/// Bytes before the extras.
const HEADER_BYTES: usize = 24;

/// A status with its message.
type Status = (u16, &'static str);

const NOT_FOUND: Status = (0x01, "Not found");
const EXISTS: Status = (0x02, "Data exists for key.");
pub(super) const TOO_LARGE: Status = (0x03, "Too large.");
const INVALID: Status = (0x04, "Invalid arguments");
const NOT_STORED: Status = (0x05, "Not stored.");
const NOT_NUMERIC: Status = (0x06, "Non-numeric server-side value for incr or decr");
const AUTH_FAILED: Status = (0x20, "Auth failure.");
const UNKNOWN_COMMAND: Status = (0x81, "Unknown command");

/// Statuses that come with Atoll's own message.
const NOT_SUPPORTED: u16 = 0x83;
const INTERNAL_ERROR: u16 = 0x84;
const OUT_OF_MEMORY: u16 = 0x82;
const TEMPORARY_FAILURE: u16 = 0x86;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    Get {
        has_key: bool,
    },
    GetAndTouch {
        has_key: bool,
    },
    Touch,
    Store(StoreMode),
    Delete,
    /// With the sign of the change.
    Count(i8),
    Quit,
    Flush,
    Noop,
    Version,
    Stats,
    ListMechanisms,
    Login,
}

/// Each command with its opcode, and that of its quiet form.
const OPCODES: [(Command, u8, Option<u8>); 20] = [
    (Command::Get { has_key: false }, 0x00, Some(0x09)),
    (Command::Get { has_key: true }, 0x0c, Some(0x0d)),
    (Command::Store(StoreMode::Set), 0x01, Some(0x11)),
    (Command::Store(StoreMode::Add), 0x02, Some(0x12)),
    (Command::Store(StoreMode::Replace), 0x03, Some(0x13)),
    (Command::Store(StoreMode::Append), 0x0e, Some(0x19)),
    (Command::Store(StoreMode::Prepend), 0x0f, Some(0x1a)),
    (Command::Delete, 0x04, Some(0x14)),
    (Command::Count(1), 0x05, Some(0x15)),
    (Command::Count(-1), 0x06, Some(0x16)),
    (Command::Quit, 0x07, Some(0x17)),
    (Command::Flush, 0x08, Some(0x18)),
    (Command::Noop, 0x0a, None),
    (Command::Version, 0x0b, None),
    (Command::Stats, 0x10, None),
    (Command::Touch, 0x1c, None),
    (Command::GetAndTouch { has_key: false }, 0x1d, Some(0x1e)),
    (Command::GetAndTouch { has_key: true }, 0x23, Some(0x24)),
    (Command::ListMechanisms, 0x20, None),
    (Command::Login, 0x21, None),
];

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Format {
    opcode: u8,
    opaque: u32,
    key: Bytes,
    command: Option<Command>,
    is_quiet: bool,
    /// The answer, whatever the outcome.
    failure: Option<Status>,
}

/// The next request without its value, and the length of that.
pub(super) fn parse(input: &mut BytesMut) -> Option<(Request, Option<usize>)> {
    let mut header = input.get(..HEADER_BYTES)?;
    let (magic, opcode, key_bytes, extras_bytes) = (
        header.get_u8(),
        header.get_u8(),
        usize::from(header.get_u16()),
        usize::from(header.get_u8()),
    );
    header.advance(3);
    let (body_bytes, opaque, cas) = (header.get_u32() as usize, header.get_u32(), header.get_u64());
    let known = OPCODES.iter().find(|(_, plain, quiet)| *plain == opcode || *quiet == Some(opcode));
    let (command, is_quiet) =
        (known.map(|(command, ..)| *command), known.is_some_and(|(_, plain, _)| *plain != opcode));
    let mut format = Format { opcode, opaque, command, is_quiet, ..Format::default() };
    let Some(length) =
        body_bytes.checked_sub(key_bytes + extras_bytes).filter(|_| magic == REQUEST)
    else {
        return Some((
            Request {
                action: Action::Close(Reply::Null),
                format: super::Format::Binary(format.failing(INVALID)),
            },
            None,
        ));
    };
    input.get(..HEADER_BYTES + extras_bytes + key_bytes)?;
    input.advance(HEADER_BYTES);
    let extras = input.split_to(extras_bytes);
    format.key = input.split_to(key_bytes).freeze();
    let action = match command {
        None => Err(UNKNOWN_COMMAND),
        Some(command) if length > 0 && !matches!(command, Command::Store(_) | Command::Login) => {
            Err(INVALID)
        }
        Some(command) => action(command, &extras, &format.key, Some(cas).filter(|cas| *cas != 0)),
    };
    format.failure = action.as_ref().err().copied();
    Some((
        Request {
            action: action.unwrap_or(Action::Reply(Reply::Null)),
            format: super::Format::Binary(format),
        },
        Some(length),
    ))
}

fn action(
    command: Command,
    mut extras: &[u8],
    key: &Bytes,
    cas: Option<u64>,
) -> Result<Action, Status> {
    let (action, exptime) = match (command, extras.len()) {
        (Command::Get { .. }, 0) => (CacheAction::Get, None),
        (Command::GetAndTouch { .. } | Command::Touch, 4) => {
            (CacheAction::Get, Some(extras.get_u32()))
        }
        (Command::Store(mode @ (StoreMode::Append | StoreMode::Prepend)), 0) => {
            (CacheAction::Store(mode, Bytes::new(), 0), None)
        }
        (Command::Store(mode @ (StoreMode::Set | StoreMode::Add | StoreMode::Replace)), 8) => (
            CacheAction::Store(
                cas.map_or(mode, |_| StoreMode::Set),
                Bytes::new(),
                extras.get_u32(),
            ),
            Some(extras.get_u32()),
        ),
        (Command::Delete, 0) => (CacheAction::Delete, None),
        (Command::Count(sign), 20) => {
            let (delta, first, exptime) = (
                i128::from(sign) * i128::from(extras.get_u64()),
                extras.get_u64(),
                extras.get_u32(),
            );
            (
                CacheAction::Count {
                    delta,
                    initial: (exptime != u32::MAX).then_some((first, exptime.into())),
                },
                None,
            )
        }
        (Command::Flush, 0 | 4) => {
            return Ok(if extras.iter().all(|byte| *byte == 0) {
                Action::Flush
            } else {
                delayed_flush()
            });
        }
        (Command::Quit, 0) => return Ok(Action::Close(Reply::Null)),
        (Command::Noop, 0) => return Ok(Action::Reply(Reply::Null)),
        (Command::Version, 0) => return Ok(Action::Version),
        (Command::Stats, 0) => return StatsGroup::named(key).map(Action::Stats).ok_or(NOT_FOUND),
        (Command::ListMechanisms, 0) => return Ok(Action::Reply(Reply::text("PLAIN"))),
        (Command::Login, 0) => {
            return (key == "PLAIN").then_some(Action::Login(Bytes::new())).ok_or(AUTH_FAILED);
        }
        _ => return Err(INVALID),
    };
    let command = CacheCommand {
        cas: cas.filter(|_| action != CacheAction::Get),
        action,
        exptime: exptime.map(i64::from),
    };
    (1..=KEY_BYTES_MAX)
        .contains(&key.len())
        .then(|| Action::Keys(command, vec![key.clone()]))
        .ok_or(INVALID)
}

impl Format {
    pub(super) fn failing(self, status: Status) -> Self {
        Self { failure: Some(status), ..self }
    }

    pub(super) fn encode(&self, reply: &Reply, out: &mut BytesMut) {
        match (reply, self.failure) {
            (Reply::Error(text), _) => {
                let status = match text.split(' ').next() {
                    Some("NOAUTH" | "NOPERM" | "WRONGPASS") => AUTH_FAILED.0,
                    _ if text.starts_with(quota::REDIS_ERROR) => OUT_OF_MEMORY,
                    Some("TRYAGAIN" | "LOADING") => TEMPORARY_FAILURE,
                    Some("ERR" | "WRONGTYPE") => NOT_SUPPORTED,
                    _ => INTERNAL_ERROR,
                };
                self.fail((status, text), out);
            }
            (_, Some(status)) => self.fail(status, out),
            (Reply::Item(item), _) => self.encode_item(item, out),
            _ if self.is_quiet => {}
            (Reply::Bulk(value), _) => self.packet(0, 0, [b"", b"", value], out),
            (Reply::Map(members), _) => {
                // An empty one ends the list.
                stats(members)
                    .chain([Default::default()])
                    .for_each(|(name, value)| self.packet(0, 0, [b"", name, value], out));
            }
            _ => self.packet(0, 0, Default::default(), out),
        }
    }

    fn encode_item(&self, item: &Item, out: &mut BytesMut) {
        let (flags, cas) = (item.flags.to_be_bytes(), item.version);
        match (item.status, self.command) {
            (status, Some(Command::Get { has_key } | Command::GetAndTouch { has_key })) => {
                match status {
                    ItemStatus::Done => self.packet(
                        0,
                        cas,
                        [&flags, if has_key { &self.key } else { b"" }, &item.value],
                        out,
                    ),
                    _ if self.is_quiet => {}
                    _ if has_key => self.packet(NOT_FOUND.0, 0, [b"", &self.key, b""], out),
                    _ => self.fail(NOT_FOUND, out),
                }
            }
            (ItemStatus::Done, _) if self.is_quiet => {}
            (ItemStatus::Done, Some(Command::Touch)) => {
                self.packet(0, cas, [&flags, b"", b""], out)
            }
            (ItemStatus::Done, Some(Command::Count(_))) => self.packet(
                0,
                cas,
                [b"", b"", &number::parse(&item.value).unwrap_or(0_u64).to_be_bytes()],
                out,
            ),
            (ItemStatus::Done, Some(Command::Delete)) => self.packet(0, 0, Default::default(), out),
            (ItemStatus::Done, _) => self.packet(0, cas, Default::default(), out),
            (ItemStatus::NotFound, _)
            | (ItemStatus::NotStored, Some(Command::Store(StoreMode::Replace))) => {
                self.fail(NOT_FOUND, out)
            }
            (ItemStatus::Exists, _)
            | (ItemStatus::NotStored, Some(Command::Store(StoreMode::Add))) => {
                self.fail(EXISTS, out)
            }
            (ItemStatus::NotStored, _) => self.fail(NOT_STORED, out),
            (ItemStatus::NotNumeric, _) => self.fail(NOT_NUMERIC, out),
            (ItemStatus::TooLarge, _) => self.fail(TOO_LARGE, out),
        }
    }

    fn fail(&self, (status, message): (u16, &str), out: &mut BytesMut) {
        self.packet(status, 0, [b"", b"", message.as_bytes()], out);
    }

    fn packet(
        &self,
        status: u16,
        cas: u64,
        body @ [extras, key, value]: [&[u8]; 3],
        out: &mut BytesMut,
    ) {
        out.put_slice(&[RESPONSE, self.opcode]);
        out.put_uint(key.len() as u64, 2);
        out.put_uint(extras.len() as u64, 1);
        out.put_u8(0);
        out.put_u16(status);
        out.put_uint((extras.len() + key.len() + value.len()) as u64, 4);
        out.put_u32(self.opaque);
        out.put_u64(cas);
        body.iter().for_each(|part| out.put_slice(part));
    }
}
