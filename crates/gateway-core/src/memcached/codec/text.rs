//! The classic text commands of memcached.

use std::str::FromStr;

use atoll_protocol::redis::cache::{CacheAction, CacheCommand, StoreMode};
use atoll_protocol::types::{Item, ItemStatus, Reply, number};
use bytes::{Bytes, BytesMut};

use super::{Action, KEY_BYTES_MAX, Request, StatsGroup, delayed_flush, stats};

pub(super) const BAD_FORMAT: &str = "CLIENT_ERROR bad command line format";
pub(super) const TOO_LARGE: &str = "SERVER_ERROR object too large for cache";
pub(super) const NOT_NUMERIC: &str = "CLIENT_ERROR cannot increment or decrement non-numeric value";
const UNKNOWN_COMMAND: &str = "ERROR";
const BAD_EXPTIME: &str = "CLIENT_ERROR invalid exptime argument";

/// The error is the line to answer with.
pub(super) type Parsed<T> = Result<T, &'static str>;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// A counter, a version or statistics.
    Plain,
    /// `noreply`.
    Silent,
    /// This line, whatever the outcome.
    Fixed(&'static str),
    /// This line on success.
    Done(&'static str),
    Values {
        keys: Vec<Bytes>,
        has_cas: bool,
    },
}

/// A request that only gets this line.
pub(super) fn answer(line: &'static str) -> Request {
    Request { action: Action::Reply(Reply::Null), format: super::Format::Text(Format::Fixed(line)) }
}

/// Sets `length` if a value follows.
pub(super) fn parse(name: &[u8], all: &[Bytes], length: &mut Option<usize>) -> Parsed<Request> {
    let takes_noreply = match name {
        b"get" | b"gets" | b"gat" | b"gats" | b"stats" | b"version" | b"mn" => false,
        b"delete" => all.len() > 1,
        b"verbosity" if all.is_empty() => return Err(UNKNOWN_COMMAND),
        _ => true,
    };
    let Some(args) = all.strip_suffix(&[Bytes::from_static(b"noreply")]).filter(|_| takes_noreply)
    else {
        return parse_command(name, all, length);
    };
    // Only an unknown command or a wrong number of arguments is still answered.
    let action = match parse_command(name, args, length) {
        Ok(request) => request.action,
        Err(UNKNOWN_COMMAND) => return Err(UNKNOWN_COMMAND),
        Err(problem) => Action::Reply(Reply::error(problem)),
    };
    Ok(Request { action, format: super::Format::SILENT })
}

fn parse_command(name: &[u8], args: &[Bytes], length: &mut Option<usize>) -> Parsed<Request> {
    let get = |exptime: Option<&Bytes>, keys: &[Bytes]| {
        let exptime = exptime.map(|text| self::exptime(text).ok_or(BAD_EXPTIME)).transpose()?;
        on_keys(CacheCommand { exptime, ..CacheAction::Get.into() }, keys)
    };
    let values =
        |keys: &[Bytes]| Format::Values { keys: keys.to_vec(), has_cas: name.ends_with(b"s") };
    let first = args.get(..1).unwrap_or_default();
    let (action, format) = match (name, args) {
        (b"get" | b"gets", [_, ..]) => (get(None, args)?, values(args)),
        (b"gat" | b"gats", [exptime, keys @ ..]) => (get(Some(exptime), keys)?, values(keys)),
        (b"touch", [_, exptime]) => (get(Some(exptime), first)?, Format::Done("TOUCHED")),
        (b"set" | b"add" | b"replace" | b"append" | b"prepend", [_, _, _, _])
        | (b"cas", [_, _, _, _, _]) => (store(name, args, length)?, Format::Done("STORED")),
        (b"delete", [_, delay]) if delay != "0" => {
            return Err("CLIENT_ERROR bad command line format.  Usage: delete <key> [noreply]");
        }
        (b"delete", [_] | [_, _]) => {
            (on_keys(CacheAction::Delete.into(), first)?, Format::Done("DELETED"))
        }
        (b"incr" | b"decr", [_, delta]) => {
            let delta = i128::from(
                number::parse::<u64>(delta).ok_or("CLIENT_ERROR invalid numeric delta argument")?,
            );
            (
                on_keys(
                    CacheAction::Count {
                        delta: if name == b"incr" { delta } else { -delta },
                        initial: None,
                    }
                    .into(),
                    first,
                )?,
                Format::Plain,
            )
        }
        (b"flush_all", [delay]) if exptime(delay).ok_or(BAD_EXPTIME)? > 0 => {
            (delayed_flush(), Format::Plain)
        }
        (b"flush_all", [] | [_]) => (Action::Flush, Format::Fixed("OK")),
        (b"verbosity", [] | [_]) => (Action::Reply(Reply::Null), Format::Fixed("OK")),
        (b"stats", _) => (
            Action::Stats(StatsGroup::named(&first.concat()).ok_or(UNKNOWN_COMMAND)?),
            Format::Plain,
        ),
        (b"version", _) => (Action::Version, Format::Plain),
        (b"mn", _) => return Ok(answer("MN")),
        (b"quit", _) => (Action::Close(Reply::Null), Format::Silent),
        _ => return Err(UNKNOWN_COMMAND),
    };
    Ok(Request { action, format: super::Format::Text(format) })
}

pub(super) fn on_keys(command: CacheCommand, keys: &[Bytes]) -> Parsed<Action> {
    keys.iter()
        .all(|key| key.len() <= KEY_BYTES_MAX)
        .then(|| Action::Keys(command, keys.to_vec()))
        .ok_or(BAD_FORMAT)
}

pub(super) fn value_length(text: &[u8]) -> Parsed<usize> {
    usize::try_from(parsed::<i32>(text)?).map_err(|_| BAD_FORMAT)
}

/// Writes `reply` if it is an error, and returns whether it was.
pub(super) fn encode_error(reply: &Reply, out: &mut BytesMut) -> bool {
    match reply {
        Reply::Error(text) => {
            let class = if text.starts_with("NOAUTH") || text.starts_with("NOPERM") {
                b"CLIENT_ERROR "
            } else {
                b"SERVER_ERROR "
            };
            line(
                &[class, text.trim_start_matches("ERR ").replace(['\r', '\n'], " ").as_bytes()],
                out,
            );
        }
        Reply::Item(item) if item.status == ItemStatus::TooLarge => {
            line(&[TOO_LARGE.as_bytes()], out)
        }
        _ => return false,
    }
    true
}

pub(super) fn line(parts: &[&[u8]], out: &mut BytesMut) {
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out.extend_from_slice(b"\r\n");
}

impl Format {
    pub(super) fn encode(&self, reply: &Reply, out: &mut BytesMut) {
        let last = match (self, reply) {
            (Self::Silent, _) => return,
            (Self::Fixed(text), _) => text,
            (Self::Values { keys, has_cas }, _) => {
                let items = if let Reply::Array(items) = reply {
                    items
                } else {
                    std::slice::from_ref(reply)
                };
                for (key, item) in keys.iter().zip(items) {
                    if let Reply::Item(item) = item
                        && let Item { status: ItemStatus::Done, value, flags, version, .. } =
                            &**item
                    {
                        let cas = if *has_cas { format!(" {version}") } else { String::new() };
                        line(
                            &[
                                b"VALUE ",
                                key,
                                format!(" {flags} {}{cas}\r\n", value.len()).as_bytes(),
                                value,
                            ],
                            out,
                        );
                    }
                }
                "END"
            }
            (_, Reply::Item(item)) => match (item.status, self) {
                (ItemStatus::Done, Self::Done(text)) => text,
                (ItemStatus::Done, _) => return line(&[&item.value], out),
                (ItemStatus::NotFound, _) => "NOT_FOUND",
                (ItemStatus::NotStored, _) => "NOT_STORED",
                (ItemStatus::Exists, _) => "EXISTS",
                (ItemStatus::NotNumeric, _) => NOT_NUMERIC,
                (ItemStatus::TooLarge, _) => TOO_LARGE,
            },
            (_, Reply::Bulk(version)) => return line(&[b"VERSION ", version], out),
            (_, Reply::Map(members)) => {
                stats(members).for_each(|(name, value)| line(&[b"STAT ", name, b" ", value], out));
                "END"
            }
            _ => "ERROR",
        };
        line(&[last.as_bytes()], out);
    }
}

fn store(name: &[u8], args: &[Bytes], length: &mut Option<usize>) -> Parsed<Action> {
    let ([key, flags, exptime, bytes], rest) = args.split_first_chunk().ok_or(BAD_FORMAT)?;
    // Even a refused value must not be read as commands.
    *length = Some(value_length(bytes)?);
    let action = CacheAction::Store(mode_of(name), Bytes::new(), parsed(flags)?);
    let cas = rest.first().map(|cas| parsed(cas)).transpose()?;
    on_keys(
        CacheCommand { action, cas, exptime: Some(parsed(exptime)?) },
        std::slice::from_ref(key),
    )
}

fn exptime(text: &[u8]) -> Option<i64> {
    number::parse(text)
}

fn parsed<T: FromStr>(text: &[u8]) -> Parsed<T> {
    number::parse(text).ok_or(BAD_FORMAT)
}

fn mode_of(name: &[u8]) -> StoreMode {
    match name {
        b"add" => StoreMode::Add,
        b"replace" => StoreMode::Replace,
        b"append" => StoreMode::Append,
        b"prepend" => StoreMode::Prepend,
        _ => StoreMode::Set,
    }
}
