//! RESP arrays and inline commands, whole and in pieces.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    atoll_fuzz::gateway::redis(data);
});
