//! Trace spans.

use atoll_prng::mix;
use atoll_protocol::time::MonoTime;
use atoll_protocol::trace::{SpanId, TraceContext, TraceId};

/// The arrival time and trace context of a request.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// When its frame was read.
    pub at: MonoTime,
    /// The request's trace context; `None` if the request is not sampled.
    pub trace: Option<TraceContext>,
}

/// A span that has not ended.
#[derive(Clone, Copy, Debug)]
pub struct OpenSpan {
    pub(super) within: TraceContext,
    /// The span ID; `None` if this node does not export spans.
    pub(super) id: Option<SpanId>,
    pub(super) began: MonoTime,
}

/// A span that has ended.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// The trace ID.
    pub trace: TraceId,
    /// The span ID.
    pub id: SpanId,
    /// The parent span's ID.
    pub parent: Option<SpanId>,
    /// The name of the operation.
    pub name: String,
    /// The span's role in a remote call.
    pub kind: SpanKind,
    /// When it began.
    pub began: MonoTime,
    /// When it ended.
    pub ended: MonoTime,
    /// Attributes, named by the OpenTelemetry conventions.
    pub attributes: Vec<(&'static str, Value)>,
    /// Why it failed, if it did.
    pub error: Option<String>,
}

/// The role of a span in a remote call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    /// Local work without a remote call.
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
    /// The trace context to send with requests made within this span.
    pub fn context(&self) -> TraceContext {
        self.id.map_or(self.within, |id| self.within.within(id))
    }

    /// Whether the span will be exported.
    pub fn is_exported(&self) -> bool {
        self.id.is_some()
    }

    /// Opens a child span. `number` must be unique among its siblings.
    pub fn child(&self, number: u16, began: MonoTime) -> Self {
        // Hash the ID. Otherwise siblings would have adjacent IDs, and those of their children would collide.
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
    /// Sets the name.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Sets the kind.
    #[must_use]
    pub fn of_kind(self, kind: SpanKind) -> Self {
        Self { kind, ..self }
    }

    /// Adds an attribute.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.attributes.push((name, value.into()));
        self
    }

    /// Marks the span as failed if `error` is set.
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
