//! Request parameters: their names and schemas, and how they are read from the query and the headers.
//!
//! Invariant: a parameter that an endpoint does not know is an error. A mistyped TTL or level must not be ignored.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fmt::Display;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use atoll_client::{
    Client, Context, Cursor, Level, Precondition, RequestId, Session, SessionToken, TraceContext,
    ValueType, Versions,
};
use atoll_protocol::limits::{DCS_MAX, KEY_BYTES_MAX};
use atoll_protocol::scan::{Order, SEGMENTS_MAX, Segment};
use atoll_protocol::time::WallTime;
use atoll_protocol::types::{Part, RankOrder};
use atoll_protocol::units::parse_timestamp;
use bytes::Bytes;
use hyper::HeaderMap;
use serde_json::{Value, json};

use super::problem::{Code, Problem};
use crate::login::TIMEOUT_MAX;

/// A parameter with a header has the name `Atoll-NAME` there.
pub(super) const HEADER_PREFIX: &str = "atoll-";

/// Shorter timeouts are raised to this. A healthy node can miss them by waiting for one fsync, which leaves a write's outcome unknown.
const TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// The longest session token in a query or header. Node and most proxies refuse headers that are much longer.
const SESSION_BYTES_MAX: usize = 8_000;

/// Keys in a page of a scan.
const PAGE_MAX: u32 = 10_000;

/// The form of contexts, sessions and cursors: base64url of a version byte and a checksum at least.
const TOKEN_PATTERN: &str = "A[A-Za-z0-9_-]{15,}";

const EXPECTED_EXPIRY: &str = "`never` or a time such as 2027-01-31T18:00:00Z";
const EXPECTED_CONTEXT: &str = "`none` or the context of a response";
const EXPECTED_SESSION: &str = "`new` or the session of a response";

/// A parameter of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Param {
    Key,
    Level,
    Timeout,
    Ttl,
    ExpiresAt,
    MinExpiresAt,
    Context,
    Session,
    Sloppy,
    Prefix,
    From,
    To,
    Limit,
    Cursor,
    KeysOnly,
    SiblingsOnly,
    Reverse,
    Segment,
    By,
    Min,
    Max,
    Types,
    Flags,
    RenewTtl,
    Field,
    Contains,
    Score,
    Rank,
    Top,
    LowestFirst,
    Create,
}

/// The parameters of one request.
#[derive(Clone, Debug, Default)]
pub(super) struct Options {
    pub(super) key: Option<Vec<u8>>,
    pub(super) level: Option<Level>,
    pub(super) timeout: Option<Duration>,
    pub(super) ttl: Option<Duration>,
    pub(super) expires_at: Option<SystemTime>,
    pub(super) min_expires_at: Option<SystemTime>,
    pub(super) renew_ttl: Option<Duration>,
    pub(super) replaces: Replaces,
    pub(super) session: Option<SessionStart>,
    pub(super) is_sloppy: bool,
    pub(super) trace: Option<TraceContext>,
    pub(super) scan: ScanOptions,
    pub(super) condition: Precondition,
    pub(super) amount: Option<i64>,
    pub(super) at_least: Option<i64>,
    pub(super) at_most: Option<i64>,
    /// The `Idempotency-Key`. For an operation of a batch: its own `request_id`.
    pub(super) once: Option<RequestId>,
    /// For a batch: what its body has asked for. A serial addition with a request ID is a transaction too.
    pub(super) atomicity: Atomicity,
    pub(super) types: Types,
    /// What a lookup asks for. It needs exactly one.
    pub(super) parts: Vec<Part>,
    pub(super) order: RankOrder,
    pub(super) value_type: Option<ValueType>,
    pub(super) if_missing: IfMissing,
}

/// What a patch does if its key has no value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum IfMissing {
    #[default]
    Fail,
    Create,
}

/// The types of values that the caller understands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Types {
    #[default]
    Strings,
    All,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ScanOptions {
    /// For a query: the index in its path.
    pub(super) index: String,
    pub(super) prefix: Vec<u8>,
    pub(super) from: Vec<u8>,
    pub(super) to: Vec<u8>,
    pub(super) limit: Option<u32>,
    pub(super) cursor: Option<Cursor>,
    pub(super) order: Order,
    pub(super) segment: Segment,
    pub(super) is_keys_only: bool,
    /// Keys with fewer values are omitted.
    pub(super) values_min: usize,
}

/// The values that a write replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Replaces {
    /// Those that a read finds now.
    #[default]
    Current,
    Nothing,
    Seen(Context),
}

#[derive(Clone, Debug)]
pub(super) enum SessionStart {
    New,
    Resume(SessionToken),
}

impl Types {
    /// Refuses a collection that the caller could mistake for a string.
    pub(super) fn check(self, key: &[u8], found: &Versions) -> Result<(), Problem> {
        match found.values().iter().find(|value| value.value_type().is_collection()) {
            Some(value) if self == Self::Strings => {
                Err(Problem::needs_types(key, value.value_type().name()))
            }
            _ => Ok(()),
        }
    }
}

impl Param {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Level => "level",
            Self::Timeout => "timeout",
            Self::Ttl => "ttl",
            Self::ExpiresAt => "expires_at",
            Self::MinExpiresAt => "min_expires_at",
            Self::Context => "context",
            Self::Session => "session",
            Self::Sloppy => "sloppy",
            Self::Prefix => "prefix",
            Self::From => "from",
            Self::To => "to",
            Self::Limit => "limit",
            Self::Cursor => "cursor",
            Self::KeysOnly => "keys_only",
            Self::SiblingsOnly => "siblings_only",
            Self::Reverse => "reverse",
            Self::Segment => "segment",
            Self::By => "by",
            Self::Min => "min",
            Self::Max => "max",
            Self::Types => "types",
            Self::Flags => "flags",
            Self::RenewTtl => "renew_ttl",
            Self::Field => "field",
            Self::Contains => "contains",
            Self::Score => "score",
            Self::Rank => "rank",
            Self::Top => "top",
            Self::LowestFirst => "lowest_first",
            Self::Create => "create",
        }
    }

    pub(super) fn has_header(self) -> bool {
        matches!(
            self,
            Self::Level | Self::Timeout | Self::Ttl | Self::Context | Self::Session | Self::Flags
        )
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Key => "The key: 1 to 1024 bytes, percent-encoded.",
            Self::Level => {
                "The consistency level. Default: LOCAL_QUORUM. LOCAL is the datacenter of this node."
            }
            Self::Timeout => {
                "Seconds, or a number with a unit, such as `500ms`. Default: 1s, for scans, queries and feeds 10s. Clamped to the range from 100ms to 60s."
            }
            Self::Ttl => "Time to live: seconds, or a number with a unit, such as `30m`.",
            Self::ExpiresAt => {
                "Instead of `ttl`: when the value expires by the nodes' clocks (RFC 3339), or `never`, which overrides a default TTL."
            }
            Self::MinExpiresAt => "Like `expires_at`, but keeps a later expiry of the old value.",
            Self::Context => {
                "The `Atoll-Context` of an earlier response: replace only the values seen there. `none` replaces nothing. In a serial or merged keyspace, the write fails if the key has changed since."
            }
            Self::Session => {
                "`new`, or the `Atoll-Session` of the previous response: never read anything older than the session has seen."
            }
            Self::Sloppy => "Let other nodes acknowledge the write for replicas that are down.",
            Self::Prefix => "Only keys with this prefix.",
            Self::From => "Start key (inclusive).",
            Self::To => "End key (exclusive).",
            Self::Limit => "The most keys in the page. Default: 1000.",
            Self::Cursor => {
                "The cursor of the previous page. Repeat its prefix, range, segment, bounds and direction."
            }
            Self::KeysOnly => "Omit values and contexts.",
            Self::SiblingsOnly => {
                "Omit the keys of the page that have no siblings. Overrides `keys_only`."
            }
            Self::Reverse => {
                "Descending order. In a scan, `prefix` must lie within one group, and `from` remains the lower bound."
            }
            Self::Segment => {
                "`I/N`: only part I of N equal parts, numbered from 0; for parallel scans."
            }
            Self::By => "The amount to add; it may be negative. Default: 1.",
            Self::Min => "The lowest permitted sum (inclusive).",
            Self::Max => "The highest permitted sum (inclusive).",
            Self::Types => {
                "Return Redis collections as JSON; otherwise reading one is an error. A touch needs it only to return memcached flags."
            }
            Self::RenewTtl => "Extend the key's TTL to at least this. A new key gets it too.",
            Self::Field => "Read this field of a hash.",
            Self::Contains => "Test whether a set has this member.",
            Self::Score => "Read the score of this member of a sorted set.",
            Self::Rank => "Read the rank of this member of a sorted set; the highest score has 0.",
            Self::Top => "Read this many members of a sorted set, highest score first.",
            Self::LowestFirst => "Count `rank` and `top` from the lowest score.",
            Self::Create => "If the key has no value, apply the patch to `{}`.",
            Self::Flags => "The memcached flags to store with the value. Default: 0.",
        }
    }

    pub(super) fn schema(self) -> Value {
        let matching =
            |pattern: &str| json!({"type": "string", "pattern": format!("^({pattern})$")});
        match self {
            Self::Key => json!({"type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX}),
            Self::Level => {
                let others = (1..).take(DCS_MAX - 1).map(Level::LocalQuorumPlus);
                json!({"type": "string", "enum": Level::NAMED.into_iter().chain(others).collect::<Vec<_>>()})
            }
            Self::Timeout | Self::Ttl | Self::RenewTtl => matching("[1-9][0-9]{0,9}(ms|s|m|h|d)?"),
            Self::ExpiresAt | Self::MinExpiresAt => {
                json!({"type": "string", "anyOf": [{"format": "date-time"}, {"const": "never"}]})
            }
            Self::Context => matching(&format!("none|{TOKEN_PATTERN}")),
            Self::Session => matching(&format!("new|{TOKEN_PATTERN}")),
            Self::Cursor => matching(TOKEN_PATTERN),
            Self::Segment => matching("[0-9]{1,5}/[0-9]{1,5}"),
            Self::Sloppy
            | Self::KeysOnly
            | Self::SiblingsOnly
            | Self::Reverse
            | Self::Types
            | Self::Create
            | Self::LowestFirst => {
                json!({"type": "boolean"})
            }
            Self::Field | Self::Contains | Self::Score | Self::Rank => json!({"type": "string"}),
            Self::Flags | Self::Top => {
                json!({"type": "integer", "minimum": 0, "maximum": u32::MAX})
            }
            Self::Prefix | Self::From | Self::To => {
                json!({"type": "string", "maxLength": KEY_BYTES_MAX})
            }
            Self::By | Self::Min | Self::Max => {
                json!({"type": "integer", "minimum": i64::MIN, "maximum": i64::MAX})
            }
            Self::Limit => json!({"type": "integer", "minimum": 1, "maximum": PAGE_MAX}),
        }
    }
}

impl Options {
    /// Reads the `accepted` parameters. The query overrides the headers.
    pub(super) fn parse(
        accepted: &[Param],
        query: &str,
        headers: &HeaderMap,
    ) -> Result<Self, Problem> {
        let mut options = Self::default();
        let (mut in_headers, mut in_query) = (0_u32, 0_u32);
        let once = |seen: &mut u32, param: Param, value: &[u8]| {
            if param == Param::Session && value.len() > SESSION_BYTES_MAX {
                let detail = format!(
                    "the session token exceeds {SESSION_BYTES_MAX} bytes; start a new session, or send it in the body of a batch"
                );
                return Err(Problem::new(Code::SessionTooLarge, detail));
            }
            let before = std::mem::replace(seen, *seen | 1 << param as u8);
            if before == *seen {
                Err(Problem::invalid(format!("`{}` is given twice", param.name())))
            } else {
                Ok(param)
            }
        };
        for (name, value) in headers {
            if name == "traceparent" {
                // W3C Trace Context asks to ignore an invalid one.
                options.trace = value.to_str().ok().and_then(|text| text.parse().ok());
            } else if let Some(short) = name.as_str().strip_prefix(HEADER_PREFIX) {
                let with_header = accepted.iter().filter(|param| param.has_header());
                let param = find(with_header, "header", HEADER_PREFIX, short)?;
                options.set(once(&mut in_headers, param, value.as_bytes())?, value.as_bytes())?;
            }
        }
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let param = find(accepted.iter(), "query parameter", "", name)?;
            // No level has a space, and `LOCAL_QUORUM+1` is often sent unescaped.
            let has_spaces = param != Param::Level && value.contains('+');
            let value = if has_spaces { Cow::from(value.replace('+', " ")) } else { value.into() };
            let value = percent_decode(&value)?;
            options.set(once(&mut in_query, param, &value)?, &value)?;
        }
        Ok(options)
    }

    /// Sets one parameter from its decoded value.
    pub(super) fn set(&mut self, param: Param, value: &[u8]) -> Result<(), Problem> {
        let text = std::str::from_utf8(value).unwrap_or("\u{fffd}");
        let wrong = |expected: &str| {
            Problem::invalid(format!("`{}` must be {expected}, not `{text:.64}`", param.name()))
        };
        let key = || parse_key(param, value);
        let flag = || text.to_ascii_lowercase().parse().map_err(|_| wrong("true or false"));
        let integer = || text.parse().map(Some).map_err(|_| wrong("a 64-bit integer"));
        let unsigned = || text.parse::<u32>().map_err(|_| wrong("an unsigned 32-bit integer"));
        let name = || Bytes::copy_from_slice(value);
        let expiry = || parse_expiry(text).ok_or_else(|| wrong(EXPECTED_EXPIRY));
        let duration = || {
            parse_duration(text).ok_or_else(|| {
                wrong("a positive whole number of seconds, or one with the unit ms, s, m, h or d")
            })
        };
        match param {
            Param::Key => self.key = Some(key()?),
            Param::Level => {
                let level = Level::from_str(text);
                self.level = Some(level.map_err(|error| Problem::invalid(error.to_string()))?);
            }
            Param::Timeout => self.timeout = Some(duration()?.clamp(TIMEOUT_MIN, TIMEOUT_MAX)),
            Param::Ttl => self.ttl = Some(duration()?),
            Param::ExpiresAt => self.expires_at = Some(expiry()?),
            Param::MinExpiresAt => self.min_expires_at = Some(expiry()?),
            Param::Context if text == "none" => self.replaces = Replaces::Nothing,
            Param::Context => {
                let seen = parse_token(text).ok_or_else(|| wrong(EXPECTED_CONTEXT))??;
                self.replaces = Replaces::Seen(seen);
            }
            Param::Session if text == "new" => self.session = Some(SessionStart::New),
            Param::Session => {
                let token = parse_token(text).ok_or_else(|| wrong(EXPECTED_SESSION))??;
                self.session = Some(SessionStart::Resume(token));
            }
            Param::Sloppy => self.is_sloppy = flag()?,
            Param::Prefix => self.scan.prefix = key()?,
            Param::From => self.scan.from = key()?,
            Param::To => self.scan.to = key()?,
            Param::Limit => {
                let limit = text.parse().ok().filter(|limit| (1..=PAGE_MAX).contains(limit));
                self.scan.limit = Some(limit.ok_or_else(|| wrong(&format!("1 to {PAGE_MAX}")))?);
            }
            Param::Cursor => {
                self.scan.cursor =
                    Some(parse_token(text).ok_or_else(|| wrong("the cursor of a page"))??)
            }
            Param::By => self.amount = integer()?,
            Param::Min => self.at_least = integer()?,
            Param::Max => self.at_most = integer()?,
            Param::Types => self.types = if flag()? { Types::All } else { Types::Strings },
            Param::Flags => self.value_type = Some(ValueType::String(unsigned()?)),
            Param::RenewTtl => self.renew_ttl = Some(duration()?),
            Param::Field => self.parts.push(Part::Field(name())),
            Param::Contains => self.parts.push(Part::Contains(name())),
            Param::Score => self.parts.push(Part::Score(name())),
            Param::Rank => self.parts.push(Part::Rank(name(), RankOrder::default())),
            Param::Top => self.parts.push(Part::Top(unsigned()?, RankOrder::default())),
            Param::LowestFirst if flag()? => self.order = RankOrder::LowestFirst,
            Param::Create if flag()? => self.if_missing = IfMissing::Create,
            Param::Reverse if flag()? => self.scan.order = Order::Reverse,
            Param::LowestFirst | Param::Create | Param::Reverse => {}
            Param::Segment => self.scan.segment = parse_segment(text)?,
            Param::KeysOnly => self.scan.is_keys_only = flag()?,
            Param::SiblingsOnly => self.scan.values_min = if flag()? { 2 } else { 0 },
        }
        Ok(())
    }

    /// Opens the session that the request names, if any.
    pub(super) fn take_session(&mut self, client: &Client) -> Option<Session> {
        self.session.take().map(|start| match start {
            SessionStart::New => client.session(),
            SessionStart::Resume(token) => client.session_from(token),
        })
    }
}

/// Decodes `%XX`. A stray `%` is refused: a client that does not escape it would address the wrong key for `50%25`.
pub(super) fn percent_decode(text: &str) -> Result<Cow<'_, [u8]>, Problem> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return Err(Problem::invalid(
            "the URL has a `%` without two hexadecimal digits; write `%25` for a percent sign",
        ));
    }
    Ok(percent_encoding::percent_decode_str(text).into())
}

fn find<'a>(
    accepted: impl Iterator<Item = &'a Param> + Clone,
    kind: &str,
    prefix: &str,
    name: &str,
) -> Result<Param, Problem> {
    accepted.clone().find(|param| param.name() == name).copied().ok_or_else(|| {
        let names: Vec<_> = accepted.map(|param| format!("{prefix}{}", param.name())).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        Problem::invalid(format!(
            "unknown {kind} `{prefix}{name:.64}`; this request accepts: {names}"
        ))
    })
}

fn parse_segment(text: &str) -> Result<Segment, Problem> {
    let segment: Option<Segment> = text.split_once('/').and_then(|(index, count)| {
        Some(Segment { index: index.parse().ok()?, of: count.parse().ok()? })
    });
    segment.filter(|segment| segment.tokens().is_some()).ok_or_else(|| {
        Problem::invalid(format!(
            "`segment` must be I/N with 0 <= I < N <= {SEGMENTS_MAX}, such as 3/16, not `{text:.64}`"
        ))
    })
}

fn parse_key(param: Param, value: &[u8]) -> Result<Vec<u8>, Problem> {
    match value.len() {
        ..=KEY_BYTES_MAX => Ok(value.to_vec()),
        length => Err(Problem::invalid(format!(
            "`{}` has {length} bytes; the limit is {KEY_BYTES_MAX}",
            param.name()
        ))),
    }
}

fn parse_duration(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let millis = match unit {
        "ms" => 1,
        "" | "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return None,
    };
    let count: u64 =
        digits.parse().ok().filter(|_| digits.len() <= 10 && !digits.starts_with('0'))?;
    // The limit of the command line. Later times cannot be printed as dates.
    let century = Duration::from_hours(100 * 365 * 24);
    Some(Duration::from_millis(count * millis).min(century))
}

fn parse_expiry(text: &str) -> Option<SystemTime> {
    match text {
        "never" => Some(UNIX_EPOCH + Duration::from_micros(WallTime::MAX.as_micros())),
        time => parse_timestamp(time).ok(),
    }
}

/// `None` if `text` does not have the form of a token; an error if it has, but is damaged.
fn parse_token<T: FromStr<Err: Display>>(text: &str) -> Option<Result<T, Problem>> {
    let is_base64url = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let has_form = text.starts_with('A') && text.len() >= 16 && text.bytes().all(is_base64url);
    has_form.then(|| {
        T::from_str(text).map_err(|error| Problem::new(Code::TokenMismatch, error.to_string()))
    })
}

/// How the operations of a request run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Atomicity {
    #[default]
    KeyByKey,
    Transaction,
}
