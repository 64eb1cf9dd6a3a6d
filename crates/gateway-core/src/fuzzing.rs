//! Entry points for fuzz targets. Each checks that the result does not depend on how the input is split into reads.

use std::fmt::Debug;

use bytes::BytesMut;

use crate::memcached::codec::{self, Action};
use crate::redis::parse::{self, Parsed};

/// Low enough for a fuzzer to exceed.
const COMMAND_BYTES_MAX: usize = 1_024;

/// Parses `data` as RESP.
pub fn redis(data: &[u8]) {
    check(
        data,
        |parser, input| parse::Parser::next(parser, input, COMMAND_BYTES_MAX),
        |parsed| matches!(parsed, Parsed::Malformed(_)),
    );
}

/// Parses `data` as any memcached protocol.
pub fn memcached(data: &[u8]) {
    check(data, codec::Parser::next, |request| matches!(request.action, Action::Close(_)));
}

fn check<P: Default, T: PartialEq + Debug>(
    data: &[u8],
    next: fn(&mut P, &mut BytesMut) -> Option<T>,
    is_last: fn(&T) -> bool,
) {
    let parse = |read_bytes| {
        let (mut parser, mut input, mut requests) = (P::default(), BytesMut::new(), Vec::new());
        for read in data.chunks(read_bytes) {
            input.extend_from_slice(read);
            while !requests.last().is_some_and(is_last)
                && let Some(request) = next(&mut parser, &mut input)
            {
                requests.push(request);
            }
        }
        requests
    };
    assert_eq!(parse(usize::MAX), parse(1 + data.len() % 7));
}
