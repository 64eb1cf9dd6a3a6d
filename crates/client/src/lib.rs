//! An asynchronous client for Atoll, a geo-replicated key-value store.
//!
//! Connect a [`Client`], then read and write through a [`Keyspace`] handle. Each request is a
//! builder that is sent when you await it.
//!
//! ```no_run
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! use atoll_client::Client;
//!
//! let client = Client::from_env()?.connect().await?; // finds the profile of `atoll dev`
//! let users = client.keyspace("default").text().newest();
//!
//! users.set("u:42", "Ada").await?;
//! if let Some(name) = users.get("u:42").await? {
//!     println!("{name}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Routing and retries
//! The client prefers a replica of the key in the local datacenter. It keeps one connection per
//! node, opened on demand. By default a request uses `LOCAL_QUORUM`, has a deadline of 1 s and is
//! attempted at most 3 times, within a client-wide retry budget. See [`ClientBuilder`].
//!
//! The client avoids a node that times out, fails repeatedly or reports itself as impaired, and
//! returns to it after it has recovered.
//!
//! A write that may have been applied is not retried automatically, except by [`Set`] and by
//! additions with a [`RequestId`]. Check [`Error::may_have_applied`] before you retry one
//! yourself.
//!
//! # Consistency
//! Reads return a causal [`Context`] with their values. A write that passes this context replaces
//! exactly the versions that were read. A [`Session`] adds guarantees such as read-your-writes at
//! any consistency level and in any datacenter; a request that cannot meet them fails.
//!
//! # Runtime and cancellation
//! The client runs on the application's Tokio runtime. Its background tasks stop when the last
//! handle is dropped. Every wait has a timeout, and malformed replies cause errors, not panics.
//!
//! Any future can be dropped at any time. A node may still execute a request that was already sent.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

// Modules are in layer order: a module uses only modules listed below itself.
pub mod admin;
mod client;
mod request;
mod dispatch;
mod cluster;
mod placement;
mod link;
pub mod connection;
mod profile;
mod password;
mod request_id;
mod session;
mod versions;
mod collection;
mod context;
mod codec;
#[doc(hidden)]
pub mod window;
mod error;
mod runtime;

#[cfg(test)]
mod tests;

pub use atoll_protocol::ids::Name;
pub use atoll_protocol::keyspace::{Conflict, Keyspace as KeyspaceDefinition};
pub use atoll_protocol::patch::{
    Form as PatchForm, Patch, PatchError, Rejection as PatchRejection,
};
pub use atoll_protocol::quorum::Level;
pub use atoll_protocol::record::ValueType;
pub use atoll_protocol::serial::{Precondition, Version, VersionError};
pub use atoll_protocol::session::{SessionFull, SessionTokenError};
pub use atoll_protocol::trace::{SpanId, TraceContext, TraceContextError, TraceId};
#[doc(hidden)]
pub use atoll_protocol::types::FieldEdit;
pub use atoll_protocol::types::RequestIdError;
pub use atoll_protocol::wire::{ErrorCode, Failure, Invalid};
pub use atoll_quic::{CredentialPaths, CredentialPem};

pub use client::{Client, ClientBuilder, Session};
pub use codec::{Codec, Json, Text};
pub use collection::Collection;
pub use context::{Context, ContextParseError};
pub use dispatch::Counters;
pub use error::{BoxError, Error, ErrorKind, Operation, Outcome, Tried};
pub use profile::{
    AdminFiles, DcFailover, Profile, ProfileError, ProfileFile, ProfileProblem, Role, find_profile,
};
#[doc(hidden)]
pub use request::Overwrite;
#[doc(hidden)]
pub use request::PartValue;
pub use request::{
    Acquire, Add, Added, ApplyPatch, AtomicBatch, Batch, BatchError, BatchRequest, BatchResult,
    BatchResults, Check, Cursor, CursorParseError, Decision, Delete, Edit, Edited, Feed,
    FeedCursor, FeedPage, Get, GetMany, Item, Items, KeyState, Keyspace, Lease, LoadMirror, Lookup,
    Mark, Mirror, MirrorError, OfMap, OfSet, OfSortedSet, Operand, Page, Patched, Put, Query,
    RequestFuture, Resolution, Scan, Set, States, Touch, Transaction, TryUpdate, Typed, TypedGet,
    Update, Updated,
};
pub use request_id::RequestId;
#[doc(hidden)]
pub use runtime::compute as on_blocking_thread;
pub use session::{SessionParseError, SessionToken};
pub use versions::{Deleted, Siblings, Value, Versions, Written};
