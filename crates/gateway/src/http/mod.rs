//! The HTTP API (`docs/clients/http.md`).
//!
//! The table in `endpoints.rs` drives the routes, the accepted parameters and the OpenAPI document, so they cannot disagree.
//!
//! Invariant: a stored value leaves only as `application/octet-stream` or inside JSON, and always with `nosniff`.

mod connection;
mod corked;
mod router;
mod openapi;
mod admin;
mod console;
mod admission;
mod api;
mod sessions;
mod origin;
mod batch_lines;
mod batch;
mod changes;
mod keys;
mod edit;
mod lookup;
mod query;
mod scan;
mod cluster;
mod session_tokens;
mod hang_up;
mod body;
mod preconditions;
mod endpoints;
mod params;
mod reply;
mod problem;
mod json;

pub use batch_lines::{LineBatch, LineResult};
pub(crate) use connection::HttpServer;
pub use json::{Elements, score_text};
pub use lookup::LookupResult;
