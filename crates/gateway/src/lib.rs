//! Gateways: protocols other than QUIC, served inside a node's process.
//!
//! ```text
//! TCP ─▶ server ─▶ tls ─▶ http ─▶ login ─▶ SDK ─▶ local link ─▶ node
//!          └ connections     └ memory
//! ```
//!
//! A gateway authenticates the caller and translates requests. The node authorizes them, exactly as for a QUIC client.
//!
//! Invariants
//! - Every request is authenticated on its own, so a revocation also applies to open connections.
//! - Connections, buffered bytes and waiting times are bounded.
//!
//! Modules are in layer order: a module uses only modules listed below itself.

#![forbid(unsafe_code)]

mod server;
mod http;
mod login;
mod throttle;
mod tls;
mod connections;
mod memory;
pub mod local;

pub use server::{BoundGateway, Gateway, GatewayError, check};
