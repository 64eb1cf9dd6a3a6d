//! The parsers of `atoll-gateway-core`, included by path: depending on that crate would compile the whole node again.

#![expect(dead_code, reason = "only the gateway encodes replies")]

#[path = "../../../crates/gateway-core/src/fuzzing.rs"]
pub mod gateway;

#[path = "../../../crates/gateway-core/src/redis"]
mod redis {
    pub(crate) mod parse;
}

#[path = "../../../crates/gateway-core/src/memcached"]
mod memcached {
    pub(crate) mod codec;
}
