//! Gateways: protocols other than QUIC, served inside a node's process.
//!
//! ```text
//! TCP ─▶ server ─▶ tls ─▶ http ─▶ login ─▶ SDK ─▶ local link ─▶ node
//!                   └───▶ pipeline ─▶ redis | memcached ─▶ lanes ─▶ node
//! ```
//!
//! A gateway authenticates the caller and translates requests. The node authorizes them, exactly as for a QUIC client.
//!
//! Invariants
//! - A revocation also applies to open connections.
//! - Connections, buffered bytes and waiting times are bounded.
//! - No client name can take all connections or all buffers.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

mod server;
mod accept;
#[doc(hidden)]
pub mod fuzzing;
mod http;
mod redis;
mod memcached;
mod pipeline;
pub mod console;
pub mod report;
mod login;
mod throttle;
mod tls;
mod arrival;
mod connections;
mod memory;
mod per_client;
pub mod local;

#[doc(hidden)]
pub use http::{Elements, LineBatch, LineResult, LookupResult, score_text};
pub use redis::command_table;
pub use server::{BoundGateway, Gateway, GatewayError, certificate_warning};
