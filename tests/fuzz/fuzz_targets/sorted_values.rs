//! A sorted value file: written, changed anywhere, and read.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    atoll_storage::fuzzing::sorted_values(data);
});
