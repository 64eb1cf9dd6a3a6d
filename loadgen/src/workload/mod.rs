//! The workload: operations, keys, values and consistency levels, drawn from one seeded random stream. Pure.
//!
//! `mix` chooses the operation, `keys` the key (with `zipf` and `scramble`), and `levels` the consistency level. `value`
//! generates and validates values, and `staleness` detects stale reads.

pub(crate) mod key_format;
pub(crate) mod keys;
pub(crate) mod levels;
pub(crate) mod mix;
mod scramble;
pub(crate) mod staleness;
pub(crate) mod value;
mod zipf;
