//! W3C Trace Context: the `traceparent` of a request, as text and in messages.
//!
//! ```text
//! 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01
//! version, trace (16 bytes), parent span (8 bytes), flags: 01 is sampled
//! ```
//!
//! Source: <https://www.w3.org/TR/trace-context/>, section 3.2.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The flag of a trace that is recorded.
const SAMPLED: u8 = 1;

/// The 128-bit id shared by all spans of a distributed trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceId(pub u128);

/// The 64-bit id of a span within a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpanId(pub u64);

/// A W3C trace context. Use `FromStr` to parse one from a `traceparent` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceContext {
    /// The trace id.
    pub trace: TraceId,
    /// The parent span, or `None` if the receiver creates the root span.
    pub span: Option<SpanId>,
    /// The trace flags. Bit 0 means sampled.
    pub flags: u8,
}

/// An error from parsing a `traceparent` header.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{text}` is not a traceparent: {detail}; it looks like 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
)]
pub struct TraceContextError {
    /// The input, truncated to 64 characters.
    text: String,
    detail: &'static str,
}

impl TraceContext {
    /// Creates a sampled context without a parent span.
    ///
    /// # Panics
    /// If `trace` is zero, which stands for no trace.
    pub const fn begin(trace: TraceId) -> Self {
        assert!(trace.0 != 0, "zero stands for no trace");
        Self { trace, span: None, flags: SAMPLED }
    }

    /// Returns `true` if the trace is sampled, so that its spans are recorded.
    pub const fn is_sampled(self) -> bool {
        self.flags & SAMPLED == SAMPLED
    }

    /// Returns a context in the same trace with `span` as the parent.
    ///
    /// # Panics
    /// If `span` is zero, which stands for no span.
    #[must_use]
    pub const fn within(self, span: SpanId) -> Self {
        assert!(span.0 != 0, "zero stands for no span");
        Self { span: Some(span), ..self }
    }

    /// Formats the context as a `traceparent` header, or returns `None` if it has no parent span.
    pub fn to_traceparent(self) -> Option<String> {
        let span = self.span?;
        Some(format!("00-{}-{span}-{:02x}", self.trace, self.flags))
    }

    /// Parses the fields common to all versions. Later versions may append more.
    fn parse(text: &str) -> Result<Self, &'static str> {
        let mut fields = text.split('-');
        let mut hex = |digits: usize| {
            let field = fields.next().ok_or("it has too few fields")?;
            let is_hex = field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            if field.len() != digits || !is_hex {
                return Err("its fields are 2, 32, 16 and 2 lowercase hexadecimal digits");
            }
            u128::from_str_radix(field, 16).map_err(|_| "it has a field without digits")
        };
        let (version, trace, span, flags) = (hex(2)?, hex(32)?, hex(16)?, hex(2)?);
        if version == 0xff || (version == 0 && fields.next().is_some()) {
            return Err("its version does not exist, or does not have so many fields");
        }
        if trace == 0 || span == 0 {
            return Err("a trace or span of zeros does not exist");
        }
        let (span, flags) = (u64::try_from(span), u8::try_from(flags));
        let (Ok(span), Ok(flags)) = (span, flags) else { return Err("a field is too long") };
        Ok(Self { trace: TraceId(trace), span: Some(SpanId(span)), flags })
    }
}

impl FromStr for TraceContext {
    type Err = TraceContextError;

    fn from_str(text: &str) -> Result<Self, TraceContextError> {
        Self::parse(text).map_err(|detail| {
            let text = text.chars().take(64).collect();
            TraceContextError { text, detail }
        })
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Display for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn a_traceparent_is_read_and_written() {
        let context: TraceContext = TEXT.parse().unwrap();
        assert_eq!(context.trace, TraceId(0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736));
        assert_eq!(context.span, Some(SpanId(0x00f0_67aa_0ba9_02b7)));
        assert!(context.is_sampled());
        assert_eq!(context.to_traceparent().as_deref(), Some(TEXT));
        let unsampled: TraceContext = TEXT.replace("-01", "-02").parse().unwrap();
        assert!(!unsampled.is_sampled());
        let later = format!("{}-more", TEXT.replacen("00", "01", 1));
        assert_eq!(later.parse(), Ok(context), "a later version may have more fields");
        let begun = TraceContext::begin(context.trace);
        assert_eq!(begun.to_traceparent(), None);
        assert_eq!(
            begun.within(SpanId(7)).to_traceparent().unwrap().split('-').nth(2),
            Some("0000000000000007")
        );
    }

    #[test]
    fn what_is_no_traceparent_is_refused() {
        let table = [
            String::new(),
            "-".repeat(400),
            TEXT.to_uppercase(),
            TEXT.replacen("00", "ff", 1),
            TEXT.replace("4bf9", "+bf9"),
            TEXT.replace("-01", ""),
            format!("{TEXT}-more"),
            TEXT.replace("00f067aa0ba902b7", "0000000000000000"),
            TEXT.replace("4bf92f3577b34da6a3ce929d0e0e4736", &"0".repeat(32)),
        ];
        for text in table {
            let error = text.parse::<TraceContext>().unwrap_err().to_string();
            assert!(error.len() < 300 && error.contains("it looks like 00-4bf9"), "{error}");
        }
    }
}
