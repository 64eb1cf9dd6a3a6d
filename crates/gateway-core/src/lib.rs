//! The parts of the gateways that need no socket: logins, the limits of a listener, and the Redis and memcached protocols.
//!
//! ```text
//! stream ─▶ frontend ─▶ pipeline ─▶ redis | memcached ─▶ lanes ─▶ node
//! ```
//!
//! Invariant: time and chance come from the node's `Env`, so that the simulator can run a [`Frontend`].
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

mod frontend;
#[doc(hidden)]
pub mod fuzzing;
mod redis;
mod memcached;
mod pipeline;
pub mod login;
mod throttle;
pub mod connections;
pub mod memory;
pub mod per_client;
pub mod local;

pub use frontend::Frontend;
pub use pipeline::Stream;
pub use redis::command_table;
