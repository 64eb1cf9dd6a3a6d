//! Terms: fields, encoded so that their bytes sort like their values. No term is a prefix of another of its type.
//!
//! ```text
//! missing          00
//! boolean          01 for false, 02 for true
//! string, bytes    01 │ bytes, with 00 as 00 ff │ 00 │ end
//! number           01 │ the magnitude, inverted;   02 for zero;   03 │ the magnitude
//! magnitude        exponent │ significant digits │ end
//! exponent         one byte, 128 + e;   if that is not 01 to fe: 00 or ff │ 2^63 + e, big-endian
//! end              01, or 02 if the bytes or digits were cut
//! ```
//!
//! Invariant: no operand is cut, so an operand compares with a term as it does with the whole field.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::json::Text;
use crate::limits::INDEX_FIELD_BYTES_MAX;
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::FieldType;

/// The term of a missing field. All others begin with a greater byte.
pub(super) const MISSING: u8 = 0;

/// The first byte of a string.
const STRING: u8 = 1;

/// The first bytes of numbers.
const NEGATIVE: u8 = 1;
const ZERO: u8 = 2;
const POSITIVE: u8 = 3;

/// The last bytes of strings and magnitudes.
const WHOLE: u8 = 1;
const CUT: u8 = 2;

/// Larger exponents are cut to this one. It leaves room to add the length of any value.
const EXPONENT_MAX: i64 = 1 << 60;

/// Whether a term has all of its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    Whole,
    Cut,
}

/// Appends the term of the JSON value `source`. Returns `None`, and appends nothing, if the value does not have the type.
pub(super) fn push_json(term: &mut Vec<u8>, field_type: FieldType, source: &str) -> Option<Extent> {
    match (field_type, Text::parse(source)) {
        (FieldType::Boolean | FieldType::Number, None) => {
            push_text(term, field_type, source.as_bytes())
        }
        (FieldType::Boolean, Some(_)) | (_, None) => None,
        (_, Some(Text(text))) => push_text(term, field_type, &text),
    }
}

/// Like [`push_json`], for an operand or the content of a string.
pub(super) fn push_text(term: &mut Vec<u8>, field_type: FieldType, text: &[u8]) -> Option<Extent> {
    match field_type {
        FieldType::String => Some(push_string(term, text)),
        FieldType::Bytes => Some(push_string(term, &STANDARD.decode(text).ok()?)),
        FieldType::Number => push_number(term, str::from_utf8(text).ok()?),
        FieldType::Boolean => {
            term.push(1 + u8::from(str::from_utf8(text).ok()?.parse::<bool>().ok()?));
            Some(Extent::Whole)
        }
    }
}

/// Appends the term of a string or of bytes.
pub(super) fn push_string(term: &mut Vec<u8>, bytes: &[u8]) -> Extent {
    term.push(STRING);
    for &byte in bytes.iter().take(INDEX_FIELD_BYTES_MAX) {
        term.push(byte);
        if byte == 0 && !seeded_bug(Mutant::ZeroNotEscaped) {
            term.push(u8::MAX);
        }
    }
    term.push(0);
    push_end(term, if bytes.len() > INDEX_FIELD_BYTES_MAX { Extent::Cut } else { Extent::Whole })
}

/// Turns the string term at the end of `term` into the prefix of all strings that begin with it.
pub(super) fn open_string(term: &mut Vec<u8>) {
    term.truncate(term.len().saturating_sub(2));
}

/// What follows the first term of `terms`; `None` if that is incomplete.
pub(super) fn skip(field_type: FieldType, terms: &[u8]) -> Option<&[u8]> {
    let (&first, rest) = terms.split_first()?;
    let length = match (field_type, first) {
        (_, MISSING) | (FieldType::Boolean, _) | (FieldType::Number, ZERO) => 0,
        (FieldType::String | FieldType::Bytes, _) => {
            rest.array_windows().position(|pair| matches!(pair, [0, WHOLE | CUT]))? + 2
        }
        (FieldType::Number, _) => {
            let inversion = if first == NEGATIVE { u8::MAX } else { 0 };
            let exponent =
                if matches!(rest.first()?, 0 | &u8::MAX) { 1 + size_of::<i64>() } else { 1 };
            exponent + rest.iter().skip(exponent).position(|byte| byte ^ inversion <= CUT)? + 1
        }
    };
    rest.get(length..)
}

fn push_end(term: &mut Vec<u8>, extent: Extent) -> Extent {
    let is_marked = extent == Extent::Cut && !seeded_bug(Mutant::CutNotMarked);
    term.push(if is_marked { CUT } else { WHOLE });
    extent
}

/// Appends the term of a decimal number with an optional sign, fraction and exponent.
fn push_number(term: &mut Vec<u8>, text: &str) -> Option<Extent> {
    let (is_negative, text) = split_sign(text);
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits: Vec<u8> = whole.bytes().chain(fraction.bytes()).collect();
    let (is_exponent_negative, exponent) = split_sign(exponent);
    let are_digits = |bytes: &[u8]| !bytes.is_empty() && bytes.iter().all(u8::is_ascii_digit);
    if !are_digits(&digits) || !are_digits(exponent.as_bytes()) {
        return None;
    }
    let Some(first) = digits.iter().position(|digit| *digit != b'0') else {
        term.push(ZERO);
        return Some(Extent::Whole);
    };
    let is_significant = |digit: &u8| *digit != b'0' || seeded_bug(Mutant::TrailingZerosKept);
    let significant = digits.get(first..=digits.iter().rposition(is_significant)?)?;
    let size = exponent.parse().map_or(2 * EXPONENT_MAX, |size: i64| size.min(2 * EXPONENT_MAX));
    let shift = i64::try_from(whole.len()).ok()? - i64::try_from(first).ok()?;
    let exponent = shift + if is_exponent_negative { -size } else { size };
    let exponent = exponent.clamp(-EXPONENT_MAX, EXPONENT_MAX);

    term.push(if is_negative { NEGATIVE } else { POSITIVE });
    let start = term.len();
    match u8::try_from(exponent + 128) {
        Ok(short @ 0x01..=0xfe) => term.push(short),
        _ => {
            term.push(if exponent < 0 { 0 } else { u8::MAX });
            term.extend((exponent ^ i64::MIN).to_be_bytes());
        }
    }
    term.extend(significant.iter().take(INDEX_FIELD_BYTES_MAX));
    let is_cut = significant.len() > INDEX_FIELD_BYTES_MAX || exponent.abs() == EXPONENT_MAX;
    let extent = push_end(term, if is_cut { Extent::Cut } else { Extent::Whole });
    if is_negative {
        term.iter_mut().skip(start).for_each(|byte| *byte = !*byte);
    }
    Some(extent)
}

/// Whether `text` begins with a minus sign, and what follows its sign.
fn split_sign(text: &str) -> (bool, &str) {
    (text.starts_with('-'), text.strip_prefix(['-', '+']).unwrap_or(text))
}
