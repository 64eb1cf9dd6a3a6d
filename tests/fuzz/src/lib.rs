//! The parsers of `atoll-gateway`, included by path: depending on that crate would compile the whole node again.

#![expect(dead_code, reason = "only the gateway encodes replies")]

#[path = "../../../crates/gateway/src/fuzzing.rs"]
pub mod gateway;

#[path = "../../../crates/gateway/src/redis"]
mod redis {
    pub(crate) mod parse;
}

#[path = "../../../crates/gateway/src/memcached"]
mod memcached {
    pub(crate) mod codec;
}
