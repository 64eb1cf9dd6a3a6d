//! Parsers for sizes, durations, times, keywords and addresses, shared by the command line, configuration, topology and profile.
//!
//! | what | forms |
//! |---|---|
//! | size | `4096`, `4k`, `32MiB`, `1.5 GB`: bytes, powers of 1 024 |
//! | rate | `50Mbit/s`: bits, powers of 1 000; `6MiB/s`: bytes, powers of 1 024 |
//! | span | `500ms`, `30s`, `1h 30m`, `7d`, in any case: `30M` are minutes, months are written out |
//! | time | `2027-01-31T18:00:00Z`: RFC 3339 |
//! | word | any case; `-`, `_` and spaces do not matter |
//! | address | `db-1.example:7400`, `10.0.0.1:7400`, `[::1]:7400` |
//!
//! Invariant: every error quotes the input and describes the valid forms.

use std::fmt;
use std::net::Ipv6Addr;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use serde::de::{Deserializer, Error, Visitor};

mod span;
mod timestamp;

#[cfg(test)]
mod tests;

pub use span::{format_span, parse_positive_span, parse_span};
pub use timestamp::{Precision, format_timestamp, parse_timestamp, parse_timestamp_or_utc};

/// The maximum number of input characters quoted in an error.
const SHOWN_CHARS_MAX: usize = 64;

/// A parse error, with a description of the valid forms.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not {wanted}")]
pub struct UnitError {
    /// The input, truncated if it is long.
    pub text: String,
    /// A description of the expected input.
    pub wanted: &'static str,
}

impl UnitError {
    fn new(text: &str, wanted: &'static str) -> Self {
        Self { text: text.chars().take(SHOWN_CHARS_MAX).collect(), wanted }
    }
}

/// Reads a number of bytes.
///
/// # Errors
/// The text is not a whole number of bytes, with or without a unit.
pub fn parse_size(text: &str) -> Result<u64, UnitError> {
    let error = || UnitError::new(text, "a size: write bytes such as 4096, 4KiB, 32MiB or 1G");
    let plain = text.trim().replace('_', "");
    let end = plain.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(plain.len());
    let (number, unit) = plain.split_at(end);
    let shift = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" | "byte" | "bytes" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        _ => return Err(error()),
    };
    scaled(number, 1 << shift).and_then(|bytes| u64::try_from(bytes).ok()).ok_or_else(error)
}

/// A decimal number times `factor`, if the product is whole.
fn scaled(number: &str, factor: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let product = format!("{whole}{fraction}").parse::<u128>().ok()?.checked_mul(factor)?;
    let parts = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    product.is_multiple_of(parts).then(|| product / parts)
}

/// Reads a data rate as bytes per second, rounded down.
///
/// # Errors
/// It is below one byte per second, or has a unit that could mean either bits or bytes, such as `M` or `mb/s`.
pub fn parse_rate(text: &str) -> Result<NonZeroU64, UnitError> {
    let plain = text.trim().replace('_', "");
    let end = plain.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(plain.len());
    let (number, unit) = plain.split_at(end);
    let unit = unit.strip_suffix("/s").unwrap_or(unit).trim();
    let bits: u128 = match (unit, unit.to_ascii_lowercase().as_str()) {
        (_, "bit") => 1,
        (_, "kbit") => 1_000,
        (_, "mbit") | ("Mbps", _) => 1_000_000,
        (_, "gbit") | ("Gbps", _) => 1_000_000_000,
        ("B", _) => 8,
        ("KiB", _) => 8 << 10,
        ("MiB", _) => 8 << 20,
        ("GiB", _) => 8 << 30,
        _ => {
            let wanted = "a rate with an unambiguous unit: write bits as 500kbit/s, 50Mbit/s or 1Gbit/s, or bytes as 64KiB/s or 6MiB/s";
            return Err(UnitError::new(text, wanted));
        }
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let bytes = format!("{whole}{fraction}").parse::<u128>().ok().and_then(|digits| {
        let parts = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
        u64::try_from(digits.checked_mul(bits)? / parts / 8).ok()
    });
    bytes.and_then(NonZeroU64::new).ok_or_else(|| {
        UnitError::new(text, "a usable rate: write a positive number with a unit, such as 50Mbit/s")
    })
}

/// Whether `text` equals `word`, ignoring case and separators.
pub fn is_word(text: &str, word: &str) -> bool {
    let letters = |text: &str| {
        let text = text.trim().to_ascii_lowercase();
        text.replace(['-', '_', ' '], "")
    };
    letters(text) == letters(word)
}

/// True for a host name, an IPv4 address or a bracketed IPv6 address, with a port other than 0. Names are resolved elsewhere.
pub fn is_host_and_port(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else {
        return false;
    };
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host_is_legal = match bare {
        Some(ip) => ip.parse::<Ipv6Addr>().is_ok(),
        None => {
            let legal =
                |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
            !host.is_empty() && host.bytes().all(legal)
        }
    };
    let digits = port.bytes().all(|byte| byte.is_ascii_digit());
    host_is_legal && digits && port.parse::<u16>().is_ok_and(|port| port > 0)
}

/// Replaces a leading `~` in `path` with `home`. The shell does not expand it in files or after `=`.
pub fn expand_home(path: &Path, home: impl FnOnce() -> Option<PathBuf>) -> PathBuf {
    match path.strip_prefix("~") {
        Ok(rest) => home().map_or_else(|| path.to_owned(), |home| home.join(rest)),
        Err(_) => path.to_owned(),
    }
}

/// Reads an optional size from a file that may write it as a number or as text: for `#[serde(deserialize_with)]`.
///
/// # Errors
/// Those of [`parse_size`], with the location if the format provides one.
pub fn deserialize_size<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    struct Size;
    impl Visitor<'_> for Size {
        type Value = u64;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a size such as 4096 or \"32MiB\"")
        }
        fn visit_u64<E: Error>(self, bytes: u64) -> Result<u64, E> {
            Ok(bytes)
        }
        fn visit_i64<E: Error>(self, bytes: i64) -> Result<u64, E> {
            u64::try_from(bytes)
                .map_err(|_| E::custom(format!("{bytes} is no size: it is below 0")))
        }
        fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
            parse_size(text).map_err(E::custom)
        }
    }
    from.deserialize_any(Size).map(Some)
}
