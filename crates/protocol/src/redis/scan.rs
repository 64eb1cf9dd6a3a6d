//! The options of `SCAN` and its relatives, and glob patterns.

use bytes::Bytes;

use crate::limits::KEY_BYTES_MAX;
use crate::types::reply::Outcome;
use crate::types::{Key, Reply, number};

/// The longest `MATCH` pattern. It bounds the matching time, which is proportional to the pattern's length times the text's.
const PATTERN_BYTES_MAX: usize = KEY_BYTES_MAX;

/// A scan's cursor and options.
#[derive(Clone, Debug, Default)]
pub struct ScanOptions {
    /// Where to continue.
    pub cursor: u64,
    /// The glob pattern of the `MATCH` option.
    pub pattern: Option<Bytes>,
    /// `COUNT`; 0 if it is not given.
    pub count: u64,
    /// The type name of the `TYPE` option.
    pub type_name: Option<Bytes>,
}

impl ScanOptions {
    /// Parses the cursor and the options.
    ///
    /// # Errors
    /// Those of Redis.
    pub fn parse(args: &[Bytes]) -> Result<Self, Reply> {
        let mut options = Self { cursor: cursor(args)?, ..Self::default() };
        for pair in args.get(1..).unwrap_or_default().chunks(2) {
            let [name, value] = pair else { return Err(Reply::syntax_error()) };
            match &*name.to_ascii_lowercase() {
                b"match" if value.len() > PATTERN_BYTES_MAX => {
                    return Err(Reply::error(format_args!(
                        "a pattern has at most {PATTERN_BYTES_MAX} bytes"
                    )));
                }
                b"match" => options.pattern = Some(value.clone()),
                b"type" => options.type_name = Some(value.clone()),
                b"count" if number::integer(value)? > 0 => {
                    options.count = number::integer(value)?.unsigned_abs()
                }
                _ => return Err(Reply::syntax_error()),
            }
        }
        Ok(options)
    }

    /// Whether `name` matches the pattern, if there is one.
    pub fn matches(&self, name: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| glob_matches(pattern, name))
    }
}

/// Whether `text` matches a pattern with `*`, `?`, `[a-z]`, `[^a]` and `\`.
pub fn glob_matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // On a mismatch, only the last star needs to backtrack.
    let mut star: Option<(&[u8], &[u8])> = None;
    while let Some((&byte, rest)) = text.split_first() {
        if let [b'*', after @ ..] = pattern {
            (pattern, star) = (after, Some((after, text)));
        } else if let Some(after) = match_byte(pattern, byte) {
            debug_assert!(after.len() < pattern.len(), "matching advances");
            (pattern, text) = (after, rest);
        } else if let Some((after, [_, later @ ..])) = star {
            (pattern, text, star) = (after, later, Some((after, later)));
        } else {
            return false;
        }
    }
    pattern.iter().all(|byte| *byte == b'*')
}

/// Answers `HSCAN`, `SSCAN` or `ZSCAN` in a single page, with all `entries` whose first element matches the pattern.
pub(super) fn scan_whole<const N: usize>(
    key: &Key,
    args: &[Bytes],
    entries: Outcome<impl Iterator<Item = [Bytes; N]>>,
) -> Outcome {
    cursor(args)?;
    let entries = entries?;
    let options = if key.exists() { ScanOptions::parse(args)? } else { ScanOptions::default() };
    if options.type_name.is_some() {
        return Err(Reply::syntax_error());
    }
    let matching = entries.filter(|entry| entry.first().is_some_and(|name| options.matches(name)));
    Ok(Reply::Array(vec![Reply::text(0), Reply::Array(Reply::bulks(matching.flatten()))]))
}

fn cursor(args: &[Bytes]) -> Outcome<u64> {
    // Clients without unsigned integers send negative cursors, which Redis accepts.
    let parse =
        |text: &Bytes| number::parse(text).or_else(|| number::parse(text).map(i64::cast_unsigned));
    args.first().and_then(parse).ok_or_else(|| Reply::error("invalid cursor"))
}

/// Matches `byte` against the first item of `pattern`. Returns the rest of the pattern, or `None` on a mismatch.
fn match_byte(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (is_negated, mut class) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => return Some(rest),
        [b'[', b'^', class @ ..] => (true, class),
        [b'[', class @ ..] => (false, class),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => {
            return (*literal == byte).then_some(rest);
        }
    };
    let mut is_member = false;
    loop {
        let (from, to, rest) = match class {
            rest @ [] | [b']', rest @ ..] => return (is_member != is_negated).then_some(rest),
            [b'\\', one, rest @ ..] => (one, one, rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [one, rest @ ..] => (one, one, rest),
        };
        is_member |= (*from..=*to).contains(&byte);
        class = rest;
    }
}
