//! Strings and other values of JSON as the bytes that are stored.

use std::borrow::Cow;

use serde_json::value::RawValue;

/// Maximum nesting of a row. MongoDB allows 100 levels, and DynamoDB 32, which its type wrappers double.
const DEPTH_MAX: usize = 128;

/// The bytes to store for `value`: the text of a string, or minified JSON for other types. Numbers and field order are preserved.
///
/// # Errors
/// What is wrong with a string.
pub(super) fn stored(value: &RawValue) -> Result<Cow<'_, [u8]>, String> {
    let text = value.get();
    if text.starts_with('"') {
        return string(value).map(|text| match text {
            Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
            Cow::Owned(text) => Cow::Owned(text.into_bytes()),
        });
    }
    Ok(compact(text.as_bytes()))
}

/// The text of a string.
///
/// # Errors
/// It is no string, or not one that is text.
pub(super) fn string(value: &RawValue) -> Result<Cow<'_, str>, String> {
    /// `serde` borrows text only where a field asks for it.
    #[derive(serde::Deserialize)]
    struct Text<'a>(#[serde(borrow)] Cow<'a, str>);
    let parsed: Result<Text<'_>, _> = serde_json::from_str(value.get());
    parsed.map(|text| text.0).map_err(|error| error.to_string())
}

/// `text` without whitespace outside of strings.
pub(super) fn compact(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.iter().any(u8::is_ascii_whitespace) {
        return Cow::Borrowed(text);
    }
    let kept =
        mark_strings(text).filter(|(byte, in_string)| *in_string || !byte.is_ascii_whitespace());
    kept.map(|(byte, _)| byte).collect()
}

/// Refuses nesting beyond [`DEPTH_MAX`]. serde_json applies no limit to values that it leaves unparsed.
pub(super) fn check_depth(text: &[u8]) -> Result<(), String> {
    // Counting is much faster than tracking strings, and is enough for most rows.
    if memchr::memchr2_iter(b'{', b'[', text).nth(DEPTH_MAX).is_none() {
        return Ok(());
    }
    let mut depth = 0;
    for marked in mark_strings(text) {
        match marked {
            (b'{' | b'[', false) if depth == DEPTH_MAX => {
                return Err(format!("the nesting exceeds the limit of {DEPTH_MAX} levels"));
            }
            (b'{' | b'[', false) => depth += 1,
            (b'}' | b']', false) => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}

/// Each byte, and whether it is inside a string.
fn mark_strings(text: &[u8]) -> impl Iterator<Item = (u8, bool)> {
    let (mut in_string, mut escaped) = (false, false);
    text.iter().map(move |&byte| {
        in_string ^= byte == b'"' && !escaped;
        escaped = byte == b'\\' && !escaped;
        (byte, in_string)
    })
}
