//! A keyspace handle with a codec and a rule for siblings.
//!
//! Invariants
//! - The rule applies only to reads, which write nothing back. An update sees every sibling.
//! - A value that cannot be decoded is an error, never a missing value.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::trace::TraceContext;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Decision, Delete, Get, Keyspace, RequestFuture, Set, TryUpdate};
use crate::codec::{Codec, Json, Text};
use crate::error::{BoxError, Error};
use crate::versions::{Value, Versions};

/// A keyspace handle that encodes and decodes values, created by [`Keyspace::json`],
/// [`Keyspace::text`] or [`Keyspace::typed`]. Cheap to clone.
///
/// Reading a key with siblings fails with [`Error::Siblings`], unless the handle has a rule:
/// [`newest`](Self::newest) or [`merge_with`](Self::merge_with).
///
/// ```no_run
/// # async fn show(client: atoll_client::Client) -> Result<(), atoll_client::Error> {
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct User {
///     name: String,
/// }
///
/// let users = client.keyspace("default").json::<User>().newest();
/// users.set("u:42", &User { name: "Ada".into() }).await?;
/// let user: Option<User> = users.get("u:42").await?;
/// # Ok(())
/// # }
/// ```
#[non_exhaustive]
pub struct Typed<C: Codec> {
    keyspace: Keyspace,
    codec: Arc<C>,
    rule: Arc<Rule<C::Value>>,
}

/// A request to read and decode a key, created by [`Typed::get`]. Await it to get the value, or
/// `None` for a missing key.
///
/// # Errors
/// Those of [`Get`] and [`Typed::decode`].
#[derive(Debug)]
#[must_use = "a request does nothing until it is awaited"]
#[non_exhaustive]
pub struct TypedGet<C: Codec> {
    get: Get,
    handle: Typed<C>,
}

/// What a read does with siblings.
enum Rule<T> {
    Refuse,
    Newest,
    Merge(Box<dyn Fn(T, T) -> T + Send + Sync>),
}

impl Keyspace {
    /// Returns a handle that stores values of type `T` as JSON. See [`Typed`].
    pub fn json<T: Serialize + DeserializeOwned + Send + 'static>(&self) -> Typed<Json<T>> {
        self.typed(Json::default())
    }

    /// Returns a handle whose values are strings. See [`Typed`].
    pub fn text(&self) -> Typed<Text> {
        self.typed(Text)
    }

    /// Returns a handle that converts values with `codec`. See [`Typed`].
    pub fn typed<C: Codec>(&self, codec: C) -> Typed<C> {
        Typed { keyspace: self.clone(), codec: Arc::new(codec), rule: Arc::new(Rule::Refuse) }
    }
}

impl<C: Codec> Typed<C> {
    /// Makes reads return the [newest](Versions::newest) sibling. The others stay stored until a
    /// write replaces them.
    #[must_use]
    pub fn newest(self) -> Self {
        Self { rule: Arc::new(Rule::Newest), ..self }
    }

    /// Makes reads combine siblings with `merge(older, newer)`. The result is not written back.
    #[must_use]
    pub fn merge_with(
        self,
        merge: impl Fn(C::Value, C::Value) -> C::Value + Send + Sync + 'static,
    ) -> Self {
        Self { rule: Arc::new(Rule::Merge(Box::new(merge))), ..self }
    }

    /// Reads a key. See [`TypedGet`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> TypedGet<C> {
        TypedGet { get: self.keyspace.get(key), handle: self.clone() }
    }

    /// Writes a value, replacing the key's current values. See [`Set`]. If the value cannot be
    /// encoded, the request fails with [`Error::Codec`].
    pub fn set(&self, key: impl AsRef<[u8]>, value: &C::Input) -> Set {
        let mut set: Set = self.keyspace.set(key, Bytes::new());
        match self.codec.encode(value) {
            Ok(bytes) => set.write.value = bytes,
            Err(cause) => set.target.refusal = Some(Arc::new(Error::codec(cause))),
        }
        set
    }

    /// Deletes a key. See [`Delete`].
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        self.keyspace.delete(key)
    }

    /// Performs a read-modify-write. See [`TryUpdate`].
    ///
    /// Whatever the handle's rule, `decide` receives every sibling, oldest first, because its
    /// result replaces them all. If one cannot be decoded, the update fails with [`Error::Codec`].
    pub fn try_update<'a>(
        &self,
        key: impl AsRef<[u8]>,
        mut decide: impl FnMut(Vec<C::Value>) -> Result<Decision<C::Value>, BoxError> + Send + 'a,
    ) -> TryUpdate<'a> {
        let handle: Self = self.clone();
        let decide = move |values: &[Value]| -> Result<Decision, Error> {
            match decide(handle.decode_all(values)?).map_err(Error::aborted)? {
                Decision::Put(value) => {
                    let input: &C::Input = Borrow::<C::Input>::borrow(&value);
                    handle.codec.encode(input).map(Decision::Put).map_err(Error::codec)
                }
                Decision::Delete => Ok(Decision::Delete),
                Decision::Keep => Ok(Decision::Keep),
            }
        };
        TryUpdate::new(&self.keyspace, key.as_ref(), Box::new(decide))
    }

    /// Applies the codec and the rule to the result of any read, such as an item of a scan.
    ///
    /// # Errors
    /// - [`Error::Siblings`] if there are several values, and the handle has no rule.
    /// - [`Error::Codec`] if a value that the rule needs cannot be decoded.
    pub fn decode(&self, found: &Versions) -> Result<Option<C::Value>, Error> {
        let chosen: Option<&Value> = match &*self.rule {
            Rule::Refuse if found.is_conflict() => {
                return Err(Error::Siblings { count: found.values().len() });
            }
            Rule::Refuse | Rule::Newest => found.newest(),
            Rule::Merge(merge) => {
                return Ok(self.decode_all(found.values())?.into_iter().reduce(merge));
            }
        };
        chosen.map(|value| self.decode_one(value)).transpose()
    }

    /// Returns the handle without the codec, for batches, scans, feeds, contexts and versions.
    pub fn raw(&self) -> &Keyspace {
        &self.keyspace
    }

    /// Decodes `values`, oldest first.
    fn decode_all(&self, values: &[Value]) -> Result<Vec<C::Value>, Error> {
        let mut by_age: Vec<&Value> = values.iter().collect();
        by_age.sort_by_key(|value| value.written_at());
        by_age.into_iter().map(|value| self.decode_one(value)).collect()
    }

    fn decode_one(&self, value: &Value) -> Result<C::Value, Error> {
        if value.value_type().is_collection() {
            let problem = format!("the key holds a {}", value.value_type().name());
            return Err(Error::codec(problem.into()));
        }
        self.codec.decode(value.bytes()).map_err(Error::codec)
    }
}

impl<C: Codec> TypedGet<C> {
    /// See [`Get::level`].
    pub fn level(self, level: Level) -> Self {
        Self { get: self.get.level(level), ..self }
    }

    /// See [`Get::deadline`].
    pub fn deadline(self, deadline: Duration) -> Self {
        Self { get: self.get.deadline(deadline), ..self }
    }

    /// See [`Get::trace`].
    pub fn trace(self, trace: TraceContext) -> Self {
        Self { get: self.get.trace(trace), ..self }
    }
}

impl<C: Codec> IntoFuture for TypedGet<C> {
    type Output = Result<Option<C::Value>, Error>;
    type IntoFuture = RequestFuture<Option<C::Value>>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { get, handle } = self;
        Box::pin(async move {
            let found: Versions = get.await?;
            handle.decode(&found)
        })
    }
}

impl<C: Codec> Clone for Typed<C> {
    fn clone(&self) -> Self {
        let Self { keyspace, codec, rule } = self;
        Self { keyspace: keyspace.clone(), codec: Arc::clone(codec), rule: Arc::clone(rule) }
    }
}

impl<C: Codec> fmt::Debug for Typed<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Typed").field("keyspace", &self.keyspace).finish_non_exhaustive()
    }
}
