//! The meta commands of memcached: `mg`, `ms`, `md` and `ma`.

use std::str::FromStr;

use atoll_protocol::redis::cache::{CacheAction, CacheCommand, StoreMode};
use atoll_protocol::types::{ItemStatus, Reply, number};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};

use super::Request;
use super::text::{BAD_FORMAT, NOT_NUMERIC, Parsed, line, on_keys, value_length};

/// The longest opaque token, with its letter.
const OPAQUE_BYTES_MAX: usize = 32;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Format {
    /// The second letter of the command.
    command: u8,
    /// As it was sent.
    key: Bytes,
    flags: Vec<Bytes>,
}

/// Sets `length` if a value follows.
pub(super) fn parse(
    name: &[u8],
    mut args: &[Bytes],
    length: &mut Option<usize>,
) -> Parsed<Request> {
    let key = args.split_off_first().ok_or("ERROR")?.clone();
    if name == b"ms" {
        *length = Some(value_length(args.split_off_first().ok_or(BAD_FORMAT)?)?);
    }
    let format = Format { command: *name.last().ok_or("ERROR")?, key, flags: args.to_vec() };
    format.check_flags()?;
    let key = match format.token(b'b') {
        Some(_) => {
            STANDARD.decode(&format.key).map_err(|_| "CLIENT_ERROR error decoding key")?.into()
        }
        None => format.key.clone(),
    };
    let cas = format.number(b'C')?.filter(|_| name != b"mg");
    let command = CacheCommand { action: format.action()?, cas, exptime: format.number(b'T')? };
    Ok(Request { action: on_keys(command, &[key])?, format: super::Format::Meta(format) })
}

impl Format {
    pub(super) fn encode(&self, reply: &Reply, out: &mut BytesMut) {
        let Reply::Item(item) = reply else { return line(&[b"ERROR"], out) };
        let is_found = item.status == ItemStatus::Done && matches!(self.command, b'g' | b'a');
        let has_value = is_found && self.token(b'v').is_some();
        let is_usual = item.status
            == if self.command == b'g' { ItemStatus::NotFound } else { ItemStatus::Done };
        let code = match item.status {
            _ if is_usual && self.token(b'q').is_some() => return,
            ItemStatus::Done if has_value => &format!("VA {}", item.value.len()),
            ItemStatus::Done => "HD",
            ItemStatus::NotFound if self.command == b'g' => "EN",
            ItemStatus::NotFound => "NF",
            ItemStatus::NotStored | ItemStatus::TooLarge => "NS",
            ItemStatus::Exists => "EX",
            ItemStatus::NotNumeric => return line(&[NOT_NUMERIC.as_bytes()], out),
        };
        out.extend_from_slice(code.as_bytes());
        for flag in &self.flags {
            out.extend(match (flag.first(), self.command) {
                (Some(b'O'), _) => [b" ", &**flag].concat(),
                (Some(b'k'), _) => {
                    [b" k", &*self.key, self.token(b'b').map_or("", |_| " b").as_bytes()].concat()
                }
                (Some(b'c'), b's') if item.status != ItemStatus::Done => b" c0".into(),
                (Some(b'c'), _) if is_found || self.command == b's' => {
                    format!(" c{}", item.version).into()
                }
                (Some(b't'), _) if is_found => format!(" t{}", item.ttl).into(),
                (Some(b'f'), b'g') if is_found => format!(" f{}", item.flags).into(),
                (Some(b's'), b'g') if is_found => format!(" s{}", item.value.len()).into(),
                _ => continue,
            });
        }
        line(&[], out);
        if has_value {
            line(&[&item.value], out);
        }
    }

    fn check_flags(&self) -> Parsed<()> {
        let mut seen = Vec::new();
        for (letter, token) in self.flags.iter().filter_map(|flag| flag.split_first()) {
            match letter {
                _ if seen.contains(letter) => return Err("CLIENT_ERROR duplicate flag"),
                b'N' if self.command == b'a' => {}
                b'N' | b'R' | b'I' => {
                    return Err(
                        "CLIENT_ERROR leases and stale values (flags N, R and I) are not supported; use add as a lock",
                    );
                }
                b'O' if token.len() >= OPAQUE_BYTES_MAX => {
                    return Err("CLIENT_ERROR opaque token too long");
                }
                _ if !b"bcfhklqstuvCDFJLMOPT".contains(letter) => {
                    return Err("CLIENT_ERROR invalid flag");
                }
                _ => {}
            }
            seen.push(*letter);
        }
        Ok(())
    }

    fn action(&self) -> Parsed<CacheAction> {
        let store =
            |mode| Ok(CacheAction::Store(mode, Bytes::new(), self.number(b'F')?.unwrap_or(0)));
        let count = |sign: i128| {
            let (delta, first) =
                (self.number::<u64>(b'D')?.unwrap_or(1), self.number(b'J')?.unwrap_or(0));
            Ok(CacheAction::Count {
                delta: sign * i128::from(delta),
                initial: self.number(b'N')?.map(|exptime| (first, exptime)),
            })
        };
        match (self.command, self.token(b'M')) {
            (b'g', _) => Ok(CacheAction::Get),
            (b'd', _) => Ok(CacheAction::Delete),
            (b's', None | Some(b"S")) => store(StoreMode::Set),
            (b's', Some(b"E")) => store(StoreMode::Add),
            (b's', Some(b"R")) => store(StoreMode::Replace),
            (b's', Some(b"A")) => store(StoreMode::Append),
            (b's', Some(b"P")) => store(StoreMode::Prepend),
            (b's', _) => Err("CLIENT_ERROR invalid mode for ms M token"),
            (_, None | Some(b"I" | b"+")) => count(1),
            (_, Some(b"D" | b"-")) => count(-1),
            _ => Err("CLIENT_ERROR invalid mode for ma M token"),
        }
    }

    fn token(&self, letter: u8) -> Option<&[u8]> {
        self.flags.iter().find_map(|flag| flag.strip_prefix(&[letter]))
    }

    fn number<T: FromStr>(&self, letter: u8) -> Parsed<Option<T>> {
        self.token(letter)
            .map(|token| {
                number::parse(token).ok_or("CLIENT_ERROR bad token in command line format")
            })
            .transpose()
    }
}
