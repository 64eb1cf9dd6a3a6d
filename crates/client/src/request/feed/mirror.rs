//! Mirrors: drives `atoll_protocol::mirror` from a background task, which ends with the last handle.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::feed::ReadFeed;
use atoll_protocol::mirror::{Mirror as Machine, View};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::ErrorCode;
use bytes::Bytes;
use parking_lot::RwLock;
use tokio::sync::oneshot;

use super::{Feed, KeyState, backoff};
use crate::error::{Error, ErrorKind};
use crate::profile::Profile;
use crate::request::Keyspace;
use crate::runtime::{self, Stopwatch};
use crate::versions::Versions;

/// With this bound, an idle mirror sends one request per second.
const STALENESS_DEFAULT: Duration = Duration::from_secs(3);

/// The pause before keys that did not fit are loaded again.
const RELOAD_PAUSE: Duration = Duration::from_secs(10);

/// Refusals of one page before the first load fails: about a minute.
const REFUSALS_MAX: u32 = 35;

/// An in-memory copy of the keys with a prefix, created by [`Keyspace::mirror`]. Cheap to clone.
///
/// A background task keeps it current, retries after errors, and reloads it if its cursor expires.
/// Reads send no request.
///
/// ```no_run
/// # async fn show(config: atoll_client::Keyspace) -> Result<(), atoll_client::MirrorError> {
/// use std::time::Duration;
///
/// let flags = config.mirror("flags/", 1 << 20).await?;
/// let found = flags.get("flags/checkout", Duration::from_secs(30))?;
/// let is_on = found.is_some_and(|found| found.bytes().is_some_and(|bytes| bytes == "on"));
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Mirror {
    shared: Arc<Shared>,
    /// Dropping it stops the task.
    _running: Arc<oneshot::Sender<()>>,
}

/// The options of a [`Mirror`]. Awaiting it loads all keys.
#[derive(Debug)]
#[must_use = "a mirror is not loaded until it is awaited"]
pub struct LoadMirror {
    feed: Feed,
    bytes_max: usize,
    max_staleness: Duration,
}

/// Why a [`Mirror`] cannot be loaded or read.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MirrorError {
    /// The copy may be older than the read allows.
    #[error(
        "the mirror may be {age:.1?} old, which exceeds {max_staleness:?}{}",
        cause.as_ref().map(|cause| format!("; its last update failed: {cause}")).unwrap_or_default()
    )]
    #[non_exhaustive]
    Stale {
        /// The age of the copy.
        age: Duration,
        /// The bound of the read.
        max_staleness: Duration,
        /// The last error since the copy was complete.
        cause: Option<Box<MirrorError>>,
    },
    /// The keys exceed the size limit, or the siblings of one key exceed 15 MiB.
    #[error(
        "the keys do not fit in a mirror of {bytes_max} bytes; raise the limit, or use a longer prefix"
    )]
    #[non_exhaustive]
    TooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// The key does not start with the mirror's prefix.
    #[error("the key is outside the mirror; pass the whole key, including the prefix")]
    OutsidePrefix,
    /// A request failed.
    #[error(transparent)]
    Request(#[from] Error),
}

struct Shared {
    keyspace: Keyspace,
    request: ReadFeed,
    deadline: Option<Duration>,
    bytes_max: usize,
    clock: Stopwatch,
    state: RwLock<State>,
}

struct State {
    machine: Machine,
    /// The lowest bound so far.
    max_staleness: Duration,
    error: Option<MirrorError>,
}

impl Keyspace {
    /// Keeps the keys that start with `prefix` in memory. See [`Mirror`].
    ///
    /// `bytes_max` limits keys, values and about 300 bytes of overhead per key. During a reload there
    /// are two such copies.
    pub fn mirror(&self, prefix: impl AsRef<[u8]>, bytes_max: usize) -> LoadMirror {
        LoadMirror {
            feed: self.changes().prefix(prefix),
            bytes_max,
            max_staleness: STALENESS_DEFAULT,
        }
    }
}

impl LoadMirror {
    /// Sets the consistency level, as [`Feed::level`] does. The staleness bound covers the writes whose
    /// quorums intersect it.
    pub fn level(self, level: Level) -> Self {
        Self { feed: self.feed.level(level), ..self }
    }

    /// Sets the time allowed per page, as [`Feed::deadline`] does.
    pub fn deadline(self, deadline: Duration) -> Self {
        Self { feed: self.feed.deadline(deadline), ..self }
    }

    /// Sets the lowest bound that reads will use; an idle mirror polls at least three times within it.
    /// Defaults to 3 s. A read with a lower bound lowers it from the next poll on.
    pub fn max_staleness(self, max_staleness: Duration) -> Self {
        Self { max_staleness, ..self }
    }

    async fn load(self) -> Result<Mirror, MirrorError> {
        let Self { feed, bytes_max, max_staleness } = self;
        let shared = Arc::new(Shared {
            keyspace: feed.keyspace,
            request: feed.request?,
            deadline: feed.deadline,
            bytes_max,
            clock: Stopwatch::start(),
            state: RwLock::new(State {
                machine: Machine::new(bytes_max),
                max_staleness,
                error: None,
            }),
        });
        while !shared.state.read().machine.is_ready() {
            shared.load_page().await?;
        }
        let (running, mut dropped) = oneshot::channel();
        let mirror = Mirror { shared: shared.clone(), _running: Arc::new(running) };
        runtime::spawn(async move {
            loop {
                tokio::select! {
                    biased;
                    _ = &mut dropped => return,
                    () = shared.follow() => return,
                    // The reply to a poll from before a suspension cannot make the copy fresh.
                    () = runtime::resumed() => {}
                }
            }
        });
        Ok(mirror)
    }
}

impl IntoFuture for LoadMirror {
    type Output = Result<Mirror, MirrorError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.load())
    }
}

impl Mirror {
    /// Returns the values of `key`, or `None` if it has none. The result reflects every write that was
    /// acknowledged more than `max_staleness` ago, if its quorum intersects the mirror's.
    ///
    /// # Errors
    /// [`MirrorError::Stale`] or [`MirrorError::OutsidePrefix`].
    pub fn get(
        &self,
        key: impl AsRef<[u8]>,
        max_staleness: Duration,
    ) -> Result<Option<Versions>, MirrorError> {
        if !key.as_ref().starts_with(&self.shared.request.keys.prefix) {
            return Err(MirrorError::OutsidePrefix);
        }
        let state = self.read(max_staleness, |view| view.get(key.as_ref()))?;
        Ok(state.map(|state| Versions::from_tagged(state.context, state.values)))
    }

    /// Returns all keys with their values, sorted by key.
    ///
    /// # Errors
    /// [`MirrorError::Stale`].
    pub fn entries(&self, max_staleness: Duration) -> Result<Vec<(Bytes, Versions)>, MirrorError> {
        self.read(max_staleness, |view| {
            view.states().map(|state| KeyState::new(state).into_parts()).collect()
        })
    }

    /// Returns an upper bound for the staleness of the copy.
    pub fn age(&self) -> Duration {
        self.shared.state.read().machine.age(self.shared.now())
    }

    fn read<T>(
        &self,
        max_staleness: Duration,
        read: impl FnOnce(View<'_>) -> T,
    ) -> Result<T, MirrorError> {
        if max_staleness < self.shared.state.read().max_staleness {
            let mut state = self.shared.state.write();
            state.max_staleness = state.max_staleness.min(max_staleness);
        }
        let state = self.shared.state.read();
        let now = self.shared.now();
        state.machine.view(now, max_staleness).map(read).ok_or_else(|| MirrorError::Stale {
            age: state.machine.age(now),
            max_staleness,
            cause: state.error.clone().map(Box::new),
        })
    }
}

impl fmt::Debug for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mirror")
            .field("keyspace", &self.shared.keyspace.name())
            .field("age", &self.age())
            .finish_non_exhaustive()
    }
}

impl Shared {
    fn now(&self) -> MonoTime {
        self.clock.now()
    }

    /// Updates the copy until the client is closed.
    async fn follow(&self) {
        let mut failures: u32 = 0;
        loop {
            let Err(error) = self.update().await else { continue };
            let is_first = self.state.write().error.replace(error.clone()).is_none();
            failures = if is_first { 0 } else { failures.saturating_add(1) };
            let pause = match &error {
                MirrorError::Request(Error::Closed) => return,
                MirrorError::Request(error) => backoff(error, failures),
                // The deletions that make room may have been on the next page.
                _ if is_first => Duration::ZERO,
                _ => RELOAD_PAUSE,
            };
            tracing::debug!(%error, "a mirror could not be updated");
            tokio::time::sleep(pause).await;
        }
    }

    /// Applies a page of the first load, which a rate limit or an overload only slows down.
    async fn load_page(&self) -> Result<(), MirrorError> {
        for refusals in 0..REFUSALS_MAX {
            match self.update().await {
                Err(MirrorError::Request(error)) if error.kind() == ErrorKind::Overloaded => {
                    tokio::time::sleep(backoff(&error, refusals)).await;
                }
                result => return result,
            }
        }
        self.update().await
    }

    /// Reads and applies one page.
    async fn update(&self) -> Result<(), MirrorError> {
        use ErrorCode::{CursorExpired, CursorInvalid, CursorNotLocal};
        let sent = self.now();
        let request = self.next_request(sent);
        let mut profile = Profile::clone(&self.keyspace.profile);
        if !request.wait.is_zero() {
            // A retry of the same request would wait again while the copy ages.
            profile.attempts_max = 1;
        }
        let result = self.keyspace.dispatcher.read_feed(&request, &profile, self.deadline).await;
        let mut state = self.state.write();
        let page = result.inspect_err(|error| {
            if matches!(error.code(), Some(CursorExpired | CursorInvalid | CursorNotLocal)) {
                state.machine.reload();
            }
        })?;
        let is_complete = page.mark.is_some();
        state
            .machine
            .on_page(page, sent, self.now())
            .map_err(|_| MirrorError::TooLarge { bytes_max: self.bytes_max })?;
        if is_complete {
            state.error = None;
        }
        Ok(())
    }

    fn next_request(&self, now: MonoTime) -> ReadFeed {
        let state = self.state.read();
        let mut request = self.request.clone();
        request.start = state.machine.start().clone();
        request.wait = match state.error {
            None => state.machine.wait(now, state.max_staleness),
            Some(_) => Duration::ZERO,
        };
        request
    }
}
