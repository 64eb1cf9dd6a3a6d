//! The encoding of a trace context.

use crate::codec;
use crate::trace::{SpanId, TraceContext, TraceId};

fn trace() -> TraceContext {
    let trace = TraceId(0x0f0e_0d0c_0b0a_0908_0706_0504_0302_0100);
    TraceContext::begin(trace).within(SpanId(0x1716_1514_1312_1110))
}

// format: trace context v1
#[test]
fn a_trace_context_has_these_bytes() {
    let mut expected: Vec<u8> = (0x00..0x10).collect();
    expected.push(1);
    expected.extend(0x10..0x18);
    expected.push(1);
    assert_eq!(codec::encode(&trace()).unwrap(), expected);
    let begun = codec::encode(&TraceContext::begin(TraceId(1))).unwrap();
    assert_eq!(begun[16..], [0, 1], "no span, sampled");
}
