//! Administrative calls: a method name with JSON parameters, and a JSON result.
//!
//! A node replies with `Call` and the result, with `Failed`, or with `Changed` and a rejection. An unknown method fails with
//! [`ErrorCode::Unsupported`](super::ErrorCode::Unsupported).
//!
//! Invariants
//! - Results ignore unknown members, so a report can gain one.
//! - The parameters of a command refuse unknown members, so it is never executed without one of its options.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Rule;
use crate::codec::CodecError;
use crate::ids::Name;

/// The parameters of an administrative method.
pub trait Method: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Its name on the wire, such as `keyspace.alter`.
    const NAME: &'static str;
    /// Whether it changes anything.
    const EFFECT: Effect;
    /// Its result.
    type Reply: Serialize + DeserializeOwned;

    /// The authorization rule for this call.
    fn rule(&self) -> Rule<'_>;
}

/// A method that runs on every node. The node that receives the call authorizes it, and gathers the results.
pub trait NodeMethod: Method<Reply = Vec<NodeReply<Self::Report>>> {
    /// The result of one node.
    type Report: Serialize + DeserializeOwned + Send;
}

/// Whether a method changes anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effect {
    /// Read-only; retried like a get.
    Report,
    /// Changes state; not retried after an unknown outcome.
    Command,
}

/// An encoded call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Call {
    /// The [name](Method::NAME) of the method.
    pub method: String,
    /// Its parameters, as a JSON object.
    pub params: String,
}

/// One node's part of the result of a [`NodeMethod`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeReply<T> {
    /// The node.
    pub node: Name,
    /// Its datacenter.
    pub dc: Name,
    /// The result, or an error message.
    pub result: Result<T, String>,
}

impl Call {
    /// Encodes a call of `M`.
    pub fn new<M: Method>(params: &M) -> Self {
        Self::named(M::NAME, params)
    }

    /// Encodes a call of the method `name`.
    pub fn named(name: &str, params: &impl Serialize) -> Self {
        let params = to_json(params);
        debug_assert!(params.starts_with('{'), "only an object can gain members");
        Self { method: name.to_owned(), params }
    }
}

impl<T> NodeReply<T> {
    /// The result of `node` in `dc`.
    pub fn new(node: Name, dc: Name, result: Result<T, String>) -> Self {
        Self { node, dc, result }
    }
}

/// Encodes the parameters or the result of a call.
///
/// # Panics
/// If `T` has a map whose keys are not strings or numbers.
pub fn to_json<T: Serialize>(value: &T) -> String {
    serde_json::to_string(value).expect("the types of methods can be JSON")
}

/// Decodes the parameters or the result of a call.
///
/// # Errors
/// [`CodecError::Malformed`] with the cause.
pub fn from_json<T: DeserializeOwned>(json: &str) -> Result<T, CodecError> {
    serde_json::from_str(json).map_err(|error| CodecError::Malformed { detail: error.to_string() })
}
