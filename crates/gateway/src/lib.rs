//! Gateways: protocols other than QUIC, served inside a node's process.
//!
//! ```text
//! TCP ─▶ server ─▶ tls ─▶ http ─▶ login ─▶ SDK ─▶ local link ─▶ node
//!                   └───▶ socket ─▶ `atoll_gateway_core::Frontend` ─▶ node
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
mod http;
mod socket;
pub mod console;
pub mod report;
mod tls;
mod arrival;

pub use atoll_gateway_core::{command_table, local};
use atoll_gateway_core::{connections, login, memory, per_client};
#[doc(hidden)]
pub use http::{Elements, LineBatch, LineResult, LookupResult, score_text};
pub use server::{BoundGateway, Gateway, GatewayError, certificate_warning};
