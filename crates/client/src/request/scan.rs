//! Finding keys: pages, or items one after the other.
//!
//! Invariants
//! - A page may have no items although the scan goes on: what counts is its cursor.
//! - A page that failed can be asked for again: nothing is left out, and nothing comes twice.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{KeyFilter, Segment};
use atoll_protocol::token::Token;
use atoll_protocol::wire::{Pace, Reply, Request, ScanItem, ScanRequest, TypedRead, Wanted};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures_util::stream::{self, Stream};

use super::Keyspace;
use crate::dispatch::{Aim, Job, Limits};
use crate::error::{Error, Operation};
use crate::routing;
use crate::versions::Versions;

/// Longest wait for a page unless the scan says otherwise: it may look at many keys.
const DEADLINE_MIN: Duration = Duration::from_secs(10);

/// A search for keys: all of a keyspace, or those that begin with a prefix or lie in a range.
///
/// Keys of a group come in their order, and quickly: in a keyspace that was created with `--group-by /`, these are all keys with the
/// same beginning before the first `/`. Everything else looks at the whole keyspace, in an order of its own.
///
/// ```no_run
/// # async fn show(mail: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// let mut items = mail.scan().prefix("user:42/").from("user:42/2026-11").items();
/// while let Some(item) = items.next().await? {
///     println!("{:?}: {} value(s)", item.key(), item.versions().values().len());
/// }
/// # Ok(())
/// # }
/// ```
///
/// A scan is no snapshot: each page is of its own moment. It finds every key that has a value from before it begins until after it
/// ends; each item is what a get at its level could have returned.
#[derive(Clone, Debug)]
#[must_use = "a scan does nothing until a page or an item is asked for"]
pub struct Scan {
    keyspace: Keyspace,
    keys: KeyFilter,
    segment: Segment,
    level: Level,
    wanted: Wanted,
    has_types: bool,
    pace: Pace,
    items_max: u32,
    cursor: Option<Cursor>,
    deadline: Duration,
}

/// The place where a scan goes on. It is good at every node, for as long as one likes, and as text.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Cursor(Bytes);

/// A text that is not a [`Cursor`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cursor is not base64url without padding ({detail}); pass it exactly as it was printed"
)]
pub struct CursorParseError {
    /// What the decoder says.
    pub detail: String,
}

/// Some keys with their values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    items: Vec<Item>,
    cursor: Option<Cursor>,
    examined: u64,
}

/// A key with its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    key: Bytes,
    versions: Versions,
    value_bytes: u32,
}

/// The items of a scan, one after the other.
#[derive(Clone, Debug)]
pub struct Items {
    /// `None` at its end.
    scan: Option<Scan>,
    page: std::vec::IntoIter<Item>,
}

impl Scan {
    pub(super) fn new(keyspace: Keyspace, level: Level) -> Self {
        let deadline = keyspace.profile.deadline.max(DEADLINE_MIN);
        Self {
            keyspace,
            keys: KeyFilter::default(),
            segment: Segment::default(),
            level,
            wanted: Wanted::Values,
            has_types: false,
            pace: Pace::Resting,
            items_max: 0,
            cursor: None,
            deadline,
        }
    }

    /// Only keys that begin with this.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.keys.prefix = Bytes::copy_from_slice(prefix.as_ref());
        self
    }

    /// Only this key and greater ones.
    pub fn from(mut self, from: impl AsRef<[u8]>) -> Self {
        self.keys.from = Bytes::copy_from_slice(from.as_ref());
        self
    }

    /// Only keys that are less than this.
    pub fn to(mut self, to: impl AsRef<[u8]>) -> Self {
        self.keys.to = Bytes::copy_from_slice(to.as_ref());
        self
    }

    /// Only one of several parts of equal size, from 0: so that several readers share the work.
    pub fn segment(mut self, index: u32, of: u32) -> Self {
        self.segment = Segment { index, of };
        self
    }

    /// How many replicas must answer; the profile's read level by default.
    pub fn level(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// No values: the items have no versions.
    pub fn keys_only(mut self) -> Self {
        self.wanted = Wanted::Keys;
        self
    }

    /// Also returns Redis collections and memcached flags; see [`Value::value_type`](crate::Value::value_type). Without this, a
    /// collection is an error.
    pub fn with_types(mut self) -> Self {
        self.has_types = true;
        self
    }

    /// Does not let gets and puts go first, as a scan of more than a group otherwise does. They take longer meanwhile.
    pub fn fast(mut self) -> Self {
        self.pace = Pace::Prompt;
        self
    }

    /// Most items of a page: 1 000 by default, 10 000 at most.
    pub fn page_size(mut self, items: u32) -> Self {
        self.items_max = items;
        self
    }

    /// Begins where a page of the same scan has ended.
    pub fn after(mut self, cursor: Cursor) -> Self {
        self.cursor = Some(cursor);
        self
    }

    /// How long a page may take, retries included.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// The next page. The one after it begins [`after`](Self::after) its cursor.
    ///
    /// # Errors
    /// Those of a get. Nodes of a version that has no scans refuse it as [`ErrorKind::Invalid`](crate::ErrorKind::Invalid).
    pub async fn page(&self) -> Result<Page, Error> {
        let keyspace = self.keyspace.name.clone().map_err(|error| Error::message(&error))?;
        let profile = &self.keyspace.profile;
        let scan = ScanRequest {
            keyspace: keyspace.clone(),
            keys: self.keys.clone(),
            segment: self.segment,
            level: self.level,
            cursor: self.cursor.as_ref().map(|cursor| cursor.0.clone()),
            items_max: self.items_max,
            wanted: self.wanted,
            pace: self.pace,
        };
        let request = if self.has_types {
            Request::Typed(TypedRead::Scan(scan.clone()))
        } else {
            Request::Scan(scan.clone())
        };
        let reach = routing::reach(self.level, profile.dc_failover);
        let token = self.cursor.as_ref().and_then(Cursor::token);
        let aim = Aim::Key { keyspace, key: self.keys.prefix.clone(), token, reach };
        let limits = Limits::begin(profile, self.deadline);
        let limits = Limits { attempt_timeout: self.deadline / 2, ..limits };
        let operation = Operation::Read;
        let mut job = Job { request, payload: Bytes::new(), operation, aim, limits, trace: None };
        let answer = match self.keyspace.dispatcher.run(&job).await {
            // A cluster with an older node has no types.
            Err(error) if self.has_types && error.is_not_understood() => {
                job.request = Request::Scan(scan);
                self.keyspace.dispatcher.run(&job).await?
            }
            answer => answer?,
        };
        let Reply::Page { items, cursor, examined } = &answer.reply else {
            return Err(answer.unexpected());
        };
        let mut values = answer.payload.clone();
        let items = items.iter().map(|item| {
            let item = Item::from_reply(item, &mut values)?;
            let Request::Typed(_) = job.request else { return Some(item) };
            Some(Item { versions: item.versions.untagged()?, ..item })
        });
        let items = items.collect::<Option<Vec<Item>>>().filter(|_| values.is_empty());
        let Some(items) = items else {
            return Err(answer.malformed("the values do not fill the payload"));
        };
        Ok(Page { items, cursor: cursor.clone().map(Cursor), examined: *examined })
    }

    /// All items, one after the other.
    pub fn items(self) -> Items {
        Items { scan: Some(self), page: Vec::new().into_iter() }
    }

    /// All items as a [`Stream`]. It ends behind the first error.
    pub fn stream(self) -> impl Stream<Item = Result<Item, Error>> + Send + Unpin + 'static {
        Box::pin(stream::try_unfold(self.items(), |mut items| async move {
            Ok(items.next().await?.map(|item| (item, items)))
        }))
    }
}

impl Page {
    /// Its items, in the order of the scan. There may be none although the scan goes on.
    pub fn items(&self) -> &[Item] {
        &self.items
    }

    /// Its items, taken out.
    pub fn into_items(self) -> Vec<Item> {
        self.items
    }

    /// Where the scan goes on; `None` at its end.
    pub fn cursor(&self) -> Option<&Cursor> {
        self.cursor.as_ref()
    }

    /// Stored keys that were looked at for it, by the replica with the most.
    pub fn examined(&self) -> u64 {
        self.examined
    }
}

impl Item {
    fn from_reply(item: &ScanItem, values: &mut Bytes) -> Option<Self> {
        let lengths = item.cells.iter().map(|cell| cell.length as usize);
        let length = lengths.sum::<usize>();
        if length > values.len() {
            return None;
        }
        let own = values.split_to(length);
        let versions = Versions::from_reply(item.context.clone(), &item.cells, own)?;
        Some(Self { key: item.key.clone(), versions, value_bytes: item.value_bytes })
    }

    /// The key.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// What a get of the key would return: a put can say `.resolves(item.versions())`. There is nothing in it if only keys were
    /// asked for.
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Bytes of all its values, also if only keys were asked for. Of siblings with more than 16 MiB together,
    /// [`versions`](Self::versions) has only a part.
    pub fn value_bytes(&self) -> u64 {
        self.value_bytes.into()
    }

    /// Key and values, taken out.
    pub fn into_parts(self) -> (Bytes, Versions) {
        (self.key, self.versions)
    }
}

impl Items {
    /// The next item; `None` at the end. After an error the next call asks again for the same page.
    ///
    /// # Errors
    /// Those of a [page](Scan::page).
    ///
    /// # Cancellation
    /// Dropping the future loses no item.
    pub async fn next(&mut self) -> Result<Option<Item>, Error> {
        loop {
            if let Some(item) = self.page.next() {
                return Ok(Some(item));
            }
            let Some(scan) = &mut self.scan else { return Ok(None) };
            let page = scan.page().await?;
            scan.cursor.clone_from(&page.cursor);
            if page.cursor.is_none() {
                self.scan = None;
            }
            self.page = page.items.into_iter();
        }
    }
}

impl Cursor {
    /// The share of the keyspace that lies before it, from 0 to 1: how far a scan of everything is.
    pub fn progress(&self) -> f64 {
        self.token().map_or(0.0, |token| token.0 as f64 / u64::MAX as f64)
    }

    fn token(&self) -> Option<Token> {
        atoll_protocol::scan::Cursor::token_in(&self.0)
    }
}

impl FromStr for Cursor {
    type Err = CursorParseError;
    fn from_str(text: &str) -> Result<Self, CursorParseError> {
        let bytes = URL_SAFE_NO_PAD.decode(text);
        let bytes = bytes.map_err(|error| CursorParseError { detail: error.to_string() })?;
        Ok(Self(bytes.into()))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&URL_SAFE_NO_PAD.encode(&self.0))
    }
}

impl fmt::Debug for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cursor({} bytes)", self.0.len())
    }
}
