//! Spans: what took how long, and within what.

use atoll_prng::mix;
use atoll_protocol::time::MonoTime;
use atoll_protocol::trace::{SpanId, TraceContext, TraceId};

/// When a request arrived, and the trace that it brought.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// When its frame was read.
    pub at: MonoTime,
    /// `None` if it is not sampled.
    pub trace: Option<TraceContext>,
}

/// A span that has not ended.
#[derive(Clone, Copy, Debug)]
pub struct OpenSpan {
    pub(super) within: TraceContext,
    /// `None` if this node exports nothing.
    pub(super) id: Option<SpanId>,
    pub(super) began: MonoTime,
}

/// A span that has ended.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// The trace.
    pub trace: TraceId,
    /// This span.
    pub id: SpanId,
    /// The span that it is a part of.
    pub parent: Option<SpanId>,
    /// What was done, in one or two words.
    pub name: String,
    /// At which end of a message.
    pub kind: SpanKind,
    /// When it began.
    pub began: MonoTime,
    /// When it ended.
    pub ended: MonoTime,
    /// Everything else, by the names of OpenTelemetry.
    pub attributes: Vec<(&'static str, Value)>,
    /// Why it failed, if it did.
    pub error: Option<String>,
}

/// At which end of a message a span is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    /// Neither.
    Internal,
    /// It waits for another node.
    Client,
    /// It serves a client or another node.
    Server,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Text.
    Text(String),
    /// A number.
    Number(i64),
}

impl OpenSpan {
    /// What goes along with requests of this span.
    pub fn context(&self) -> TraceContext {
        self.id.map_or(self.within, |id| self.within.within(id))
    }

    /// Whether it will be seen anywhere.
    pub fn is_exported(&self) -> bool {
        self.id.is_some()
    }

    /// A part of this span. Each has a number of its own.
    pub fn child(&self, number: u16, began: MonoTime) -> Self {
        // Scattered: neighbours have ids close to each other, and their children must not meet.
        let id = self.id.map(|SpanId(id)| SpanId(mix(id.wrapping_add(number.into())).max(1)));
        Self { within: self.context(), id, began }
    }

    /// The span as it is exported; `None` if this node exports nothing.
    pub fn close(&self, ended: MonoTime) -> Option<Span> {
        Some(Span {
            trace: self.within.trace,
            id: self.id?,
            parent: self.within.span,
            name: String::new(),
            kind: SpanKind::Internal,
            began: self.began,
            ended,
            attributes: Vec::new(),
            error: None,
        })
    }
}

impl Span {
    /// With this name.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// At this end of a message.
    #[must_use]
    pub fn of_kind(self, kind: SpanKind) -> Self {
        Self { kind, ..self }
    }

    /// With one more attribute.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.attributes.push((name, value.into()));
        self
    }

    /// Failed, if there is an error.
    #[must_use]
    pub fn failed(self, error: Option<String>) -> Self {
        Self { error, ..self }
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Self::Number(i64::try_from(number).unwrap_or(i64::MAX))
    }
}
