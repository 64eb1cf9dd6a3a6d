//! Starts, watches and ends processes of Atoll, for tests and benchmarks. It ships in nothing.
//!
//! ```text
//! DevCluster   one `atoll dev` and its nodes                   dev.rs
//!   └ Process  any process, with its output in a file          process.rs
//!       └ until  looks at a condition again and again          poll.rs
//! ```
//!
//! Invariants
//! - Nothing waits for time to pass: [`until`] looks at a condition, and has a bound.
//! - Every process ends with the handle that started it, also when a test fails.
//! - No port is fixed: if another process takes one first, the start is repeated with others.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod dev;
mod process;
mod poll;
mod ports;

pub use dev::DevCluster;
pub use poll::{PATIENCE, until};
pub use ports::free_address;
pub use process::{Process, Start, is_running};
