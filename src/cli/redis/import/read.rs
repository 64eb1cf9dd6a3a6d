//! Scans one Redis server, and reads each key with its type and expiry.
//!
//! Invariants
//! - A value and its TTL are read in one transaction if the user may run `MULTI`, and in one pipeline otherwise.
//! - A missing permission for a required command stops the scan, instead of failing each key.

use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_client::ValueType;
use atoll_node::runtime::env::{Env, RealEnv};
use atoll_protocol::types::{elements_of, encode_collection, number};
use bytes::Bytes;

use super::source::{Flat, Source, not_redis};
use super::totals::Totals;

/// The `COUNT` of a scan.
const PAGE_KEYS: &[u8] = b"256";

/// Each type with the command for its length, and the one for its content.
const READERS: [(ValueType, &str, &str); 5] = [
    (ValueType::PLAIN, "STRLEN", "GET"),
    (ValueType::Hash, "HLEN", "HGETALL"),
    (ValueType::Set, "SCARD", "SMEMBERS"),
    (ValueType::List, "LLEN", "LRANGE 0 -1"),
    (ValueType::SortedSet, "ZCARD", "ZRANGE 0 -1 WITHSCORES"),
];

pub(super) struct Entry {
    pub(super) key: Bytes,
    pub(super) value_type: ValueType,
    pub(super) data: Bytes,
    pub(super) expires_at: Option<SystemTime>,
}

pub(super) struct Reader<'a> {
    source: &'a mut Source,
    env: Env,
    record_bytes_max: usize,
    /// `None` after the last page.
    cursor: Option<Bytes>,
    isolation: Isolation,
    checks_field_ttls: bool,
}

/// How a value and its TTL are read.
#[derive(Clone, Copy)]
enum Isolation {
    Transaction,
    Pipeline,
}

impl<'a> Reader<'a> {
    pub(super) async fn new(source: &'a mut Source, record_bytes_max: usize) -> io::Result<Self> {
        let has_multi = source.try_call(&[b"MULTI"]).await?.is_ok()
            && source.try_call(&[b"EXEC"]).await?.is_ok();
        Ok(Self {
            source,
            env: RealEnv::create(),
            record_bytes_max,
            cursor: Some("0".into()),
            isolation: if has_multi { Isolation::Transaction } else { Isolation::Pipeline },
            checks_field_ttls: true,
        })
    }

    /// The number of keys, and warnings about data outside this scan.
    pub(super) async fn survey(&mut self, database: u16) -> io::Result<(u64, Vec<String>)> {
        let keys =
            number::parse(&self.source.call(&[b"DBSIZE"]).await?.concat()).ok_or_else(not_redis)?;
        let Some(info) = self.source.report(&[b"INFO"]).await? else {
            let warning =
                "the source refuses INFO, so its other databases were not checked for keys";
            return Ok((keys, vec![warning.to_owned()]));
        };
        let mut warnings = Vec::new();
        if info.contains("master_link_status:down") {
            warnings
                .push("the source is a disconnected replica, so its data may be stale".to_owned());
        }
        for (name, counts) in info.lines().filter_map(|line| line.split_once(":keys=")) {
            if name == format!("db{database}") {
                // The counters of Redis and of Valkey.
                let is_zero = |count| matches!(count, "subexpiry=0" | "keys_with_volatile_items=0");
                self.checks_field_ttls = !counts.split(',').any(is_zero);
            } else {
                warnings.push(format!(
                    "the source also has keys in {name}, which needs its own import"
                ));
            }
        }
        Ok((keys, warnings))
    }

    pub(super) async fn page(&mut self, totals: &mut Totals) -> io::Result<Option<Vec<Entry>>> {
        let Some(cursor) = self.cursor.take() else { return Ok(None) };
        let page = self.source.call(&[b"SCAN", &cursor, b"COUNT", PAGE_KEYS]).await?;
        let (cursor, keys) = page.split_first().ok_or_else(not_redis)?;
        self.cursor = Some(cursor.clone()).filter(|cursor| cursor != "0");
        let wanted = self.select(keys, totals).await?;
        for (key, _, command) in &wanted {
            let mut words: Vec<_> = command.split(' ').map(str::as_bytes).collect();
            words.insert(1, key);
            let commands: &[&[&[u8]]] = match self.isolation {
                Isolation::Transaction => &[&[b"MULTI"], &words, &[b"PTTL", key], &[b"EXEC"]],
                Isolation::Pipeline => &[&words, &[b"PTTL", key]],
            };
            commands.iter().for_each(|words| self.source.send(words));
        }
        let asked_at = UNIX_EPOCH + Duration::from_micros(self.env.wall().as_micros());
        let mut entries = Vec::new();
        for (key, value_type, _) in wanted {
            let reply = self.receive_value().await?;
            match reply.and_then(|elements| self.entry(key, value_type, elements, asked_at)) {
                Ok(Some(entry)) => entries.push(entry),
                Ok(None) => totals.gone += 1,
                Err(reason) => totals.skip(key, reason),
            }
        }
        if self.checks_field_ttls {
            self.find_field_ttls(&entries, totals).await?;
        }
        Ok(Some(entries))
    }

    async fn receive(&mut self) -> io::Result<Flat> {
        match self.source.receive().await? {
            Err(error) if error.starts_with("NOPERM") && error.contains("to run the") => {
                Err(io::Error::new(io::ErrorKind::PermissionDenied, error))
            }
            reply => Ok(reply),
        }
    }

    /// The elements of a value followed by its TTL, or the first error.
    async fn receive_value(&mut self) -> io::Result<Flat> {
        let first = self.receive().await?;
        let second = self.receive().await?;
        Ok(match self.isolation {
            Isolation::Transaction => {
                first.and(second).and(self.receive().await?).and(self.receive().await?)
            }
            Isolation::Pipeline => first.and_then(|elements| Ok([elements, second?].concat())),
        })
    }

    /// Reports the hashes that have fields with a TTL.
    async fn find_field_ttls(&mut self, entries: &[Entry], totals: &mut Totals) -> io::Result<()> {
        let hashes = entries.iter().filter(|entry| entry.value_type == ValueType::Hash);
        for hash in hashes.clone() {
            let elements = elements_of(hash.data.clone()).unwrap_or_default();
            let count = (elements.len() / 2).to_string();
            let mut words: Vec<&[u8]> = vec![b"HTTL", &hash.key, b"FIELDS", count.as_bytes()];
            words.extend(elements.iter().step_by(2).map(|field| &**field));
            self.source.send(&words);
        }
        for hash in hashes {
            match self.source.receive().await? {
                Ok(ttls) if ttls.iter().all(|ttl| ttl == "-1") => {}
                // -2 means that the field has expired since it was read, here together with its key.
                Ok(ttls) if hash.expires_at.is_some() && ttls.iter().all(|ttl| ttl == "-2") => {}
                Ok(_) => totals.drop_field_ttls(&hash.key),
                Err(error) if error.to_lowercase().contains("unknown command") => {
                    self.checks_field_ttls = false
                }
                Err(error) => {
                    totals.problems.insert(format!("cannot check hashes for field TTLs: {error}"));
                }
            }
        }
        Ok(())
    }

    /// The keys of a supported type, with their commands. Reading a huge one would block the source.
    async fn select<'k>(
        &mut self,
        keys: &'k [Bytes],
        totals: &mut Totals,
    ) -> io::Result<Vec<(&'k Bytes, ValueType, &'static str)>> {
        keys.iter().for_each(|key| self.source.send(&[b"TYPE", key]));
        let mut typed = Vec::new();
        let mut wanted = Vec::new();
        for key in keys {
            match self.receive().await?.map(|name| name.concat()) {
                Err(reason) => totals.skip(key, reason),
                Ok(name) if name == b"none" => totals.gone += 1,
                Ok(name) => {
                    match READERS.iter().find(|(known, ..)| known.name().as_bytes() == name) {
                        Some(reader) => typed.push((key, reader)),
                        None => totals.skip(
                            key,
                            format!("the type {} is not supported", name.escape_ascii()),
                        ),
                    }
                }
            }
        }
        typed.iter().for_each(|(key, (_, length, _))| self.source.send(&[length.as_bytes(), key]));
        for (key, &(value_type, _, command)) in typed {
            match self
                .receive()
                .await?
                .and_then(|length| self.check_size(number::parse(&length.concat()).unwrap_or(0)))
            {
                Ok(()) => wanted.push((key, value_type, command)),
                Err(reason) => totals.skip(key, reason),
            }
        }
        Ok(wanted)
    }

    /// The last of `elements` is the TTL. `None` if the key is gone.
    fn entry(
        &self,
        key: &Bytes,
        value_type: ValueType,
        mut elements: Vec<Bytes>,
        asked_at: SystemTime,
    ) -> Result<Option<Entry>, String> {
        // Outside a transaction, the key can expire between the two commands.
        let Some(ttl) = elements.pop().filter(|ttl| ttl != "-2") else { return Ok(None) };
        let expires_at =
            number::parse(&ttl).and_then(|ttl| asked_at.checked_add(Duration::from_millis(ttl)));
        let Some(first) = elements.first().cloned() else { return Ok(None) };
        let data = if value_type.is_collection() {
            encode_collection(value_type, elements).ok_or("its content is malformed")?
        } else {
            first
        };
        self.check_size(key.len() + data.len())?;
        Ok(Some(Entry { key: key.clone(), value_type, data, expires_at }))
    }

    fn check_size(&self, bytes: usize) -> Result<(), String> {
        let limit = self.record_bytes_max;
        (bytes <= limit).then_some(()).ok_or_else(|| {
            format!("it is too large: a key with its value has at most {limit} bytes")
        })
    }
}
