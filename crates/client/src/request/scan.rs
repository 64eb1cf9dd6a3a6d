//! Key scans, by page or by item. Queries run as scans too.
//!
//! Invariants
//! - A page can be empty before the scan is complete. Only a missing cursor marks the end.
//! - A failed page can be retried without skipping or repeating items.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::index::{self, Bounds};
use atoll_protocol::limits::{PAGE_ITEMS_DEFAULT, SCAN_TIMEOUT_DEFAULT};
use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{KeyFilter, Order, Segment};
use atoll_protocol::token::Token;
use atoll_protocol::wire::{
    Call, Extensions, Pace, Reply, Request, ScanItem, ScanRequest, TypedRead, Wanted,
};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures_util::stream::{self, Stream};

use super::Keyspace;
use crate::dispatch::{Aim, Job, Limits};
use crate::error::{Error, Operation};
use crate::versions::Versions;

/// A scan of a keyspace, a key prefix or a key range, created by [`Keyspace::scan`]. Run it with
/// [`items`](Self::items), [`stream`](Self::stream) or [`page`](Self::page).
///
/// A scan within one group is efficient and returns keys in order. In a keyspace created with
/// `--group-by /`, a group consists of the keys that share the prefix before the first `/`. Any
/// other scan examines the whole keyspace and does not return keys in sorted order.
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
/// A scan is not a snapshot: each page is read at a different time. It returns every key that has a
/// value for the whole duration of the scan, and each item is a result that a get at the same level
/// could have returned. Session guarantees do not apply to scans.
#[derive(Clone, Debug)]
#[must_use = "a scan does nothing until a page or an item is asked for"]
pub struct Scan {
    keyspace: Keyspace,
    keys: KeyFilter,
    segment: Segment,
    /// The index and the bounds of a query, which replace the keys and the segment.
    query: Option<(String, Bounds)>,
    order: Order,
    level: Level,
    wanted: Wanted,
    has_types: bool,
    pace: Pace,
    items_max: u32,
    /// The items that all remaining pages may have together.
    items_left: u64,
    cursor: Option<Cursor>,
    deadline: Duration,
}

/// A position from which to resume a scan with [`Scan::after`], or a query.
///
/// A cursor is valid on every node and does not expire. `Display` and `FromStr` convert it to and
/// from unpadded base64url.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Cursor(Bytes);

/// An error from parsing a [`Cursor`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cursor is not base64url without padding ({detail}); pass it exactly as it was printed"
)]
pub struct CursorParseError {
    /// The base64 decoder's error message.
    pub detail: String,
}

/// One page of results, returned by [`Scan::page`] and [`Query::page`](crate::Query::page).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    items: Vec<Item>,
    cursor: Option<Cursor>,
    examined: u64,
}

/// A key and its values, returned by a scan or a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    key: Bytes,
    versions: Versions,
    value_bytes: u32,
}

/// An asynchronous iterator, returned by [`Scan::items`] and [`Query::items`](crate::Query::items).
#[derive(Clone, Debug)]
pub struct Items {
    /// `None` after the last page.
    scan: Option<Scan>,
    page: std::vec::IntoIter<Item>,
}

impl Scan {
    pub(super) fn new(keyspace: Keyspace, level: Level) -> Self {
        let deadline = keyspace.profile.deadline.max(SCAN_TIMEOUT_DEFAULT);
        Self {
            keyspace,
            keys: KeyFilter::default(),
            segment: Segment::default(),
            query: None,
            order: Order::Forward,
            level,
            wanted: Wanted::Values,
            has_types: false,
            pace: Pace::Resting,
            items_max: 0,
            items_left: u64::MAX,
            cursor: None,
            deadline,
        }
    }

    pub(super) fn in_index(self, index: String, bounds: Bounds) -> Self {
        Self { query: Some((index, bounds)), ..self }
    }

    /// Restricts the scan to keys that start with `prefix`.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.keys.prefix = Bytes::copy_from_slice(prefix.as_ref());
        self
    }

    /// Sets the start key (inclusive). Unbounded by default.
    pub fn from(mut self, from: impl AsRef<[u8]>) -> Self {
        self.keys.from = Bytes::copy_from_slice(from.as_ref());
        self
    }

    /// Sets the end key (exclusive). Unbounded by default.
    pub fn to(mut self, to: impl AsRef<[u8]>) -> Self {
        self.keys.to = Bytes::copy_from_slice(to.as_ref());
        self
    }

    /// Returns the same keys in descending order: [`from`](Self::from) remains the lower bound, and
    /// [`to`](Self::to) the upper one. The [`prefix`](Self::prefix) must lie within one group, and
    /// a cursor resumes only a scan in its own direction. Requires cluster version 6.
    ///
    /// ```no_run
    /// # async fn show(mail: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
    /// let newest = mail.scan().prefix("user:42/").reverse().page_size(1).items().next().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn reverse(mut self) -> Self {
        self.order = Order::Reverse;
        self
    }

    /// Splits the scan into `of` equal segments and reads only segment `index` (zero-based). Use
    /// this to scan in parallel.
    pub fn segment(mut self, index: u32, of: u32) -> Self {
        self.segment = Segment { index, of };
        self
    }

    /// Sets the consistency level. Defaults to the profile's read level.
    pub fn level(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// Omits the values, leaving [`Item::versions`] empty.
    pub fn keys_only(mut self) -> Self {
        self.wanted = Wanted::Keys;
        self
    }

    /// Includes Redis collections and memcached flags in the results; see
    /// [`Value::value_type`](crate::Value::value_type). By default, reading a collection is an
    /// error.
    pub fn with_types(mut self) -> Self {
        self.has_types = true;
        self
    }

    /// Disables throttling, at the cost of higher latency for other requests. By default, a scan
    /// that spans more than one group yields to gets and puts.
    pub fn fast(mut self) -> Self {
        self.pace = Pace::Prompt;
        self
    }

    /// Sets the maximum number of items per page. Defaults to 1,000; the limit is 10,000.
    pub fn page_size(mut self, items: u32) -> Self {
        self.items_max = items;
        self
    }

    /// Returns at most `items` items in total, and reads no more than that.
    pub fn limit(mut self, items: u64) -> Self {
        self.items_left = items;
        self
    }

    /// Resumes from the cursor of an earlier page of the same scan.
    pub fn after(mut self, cursor: Cursor) -> Self {
        self.cursor = Some(cursor);
        self
    }

    /// Sets the time allowed per page, including retries. Defaults to 10 s or the profile's
    /// deadline, whichever is longer.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Fetches one page without advancing the scan. To get the next page, pass [`Page::cursor`] to
    /// [`after`](Self::after).
    ///
    /// # Errors
    /// The same as for [`Get`](crate::Get), and [`ErrorKind::Invalid`](crate::ErrorKind::Invalid)
    /// if the requirements of [`reverse`](Self::reverse) are not met.
    pub async fn page(&self) -> Result<Page, Error> {
        if self.items_left == 0 {
            return Ok(Page { items: Vec::new(), cursor: None, examined: 0 });
        }
        let job = self.job()?;
        let answer = self.keyspace.dispatcher.run(&job).await?;
        let Reply::Page { items, cursor, examined } = &answer.reply else {
            return Err(answer.unexpected());
        };
        let mut values = answer.payload.clone();
        let items = items.iter().map(|item| {
            let item = Item::from_reply(item, &mut values)?;
            if !self.has_types {
                return Some(item);
            }
            Some(Item { versions: item.versions.untagged()?, ..item })
        });
        let items = items.collect::<Option<Vec<Item>>>().filter(|_| values.is_empty());
        let Some(items) = items else {
            return Err(answer.malformed("the values do not fill the payload"));
        };
        Ok(Page { items, cursor: cursor.clone().map(Cursor), examined: *examined })
    }

    /// Returns an asynchronous iterator that fetches pages on demand.
    pub fn items(self) -> Items {
        Items { scan: Some(self), page: Vec::new().into_iter() }
    }

    /// Returns the items as a [`Stream`], which ends after the first error.
    pub fn stream(self) -> impl Stream<Item = Result<Item, Error>> + Send + Unpin + 'static {
        Box::pin(stream::try_unfold(self.items(), |mut items| async move {
            Ok(items.next().await?.map(|item| (item, items)))
        }))
    }

    /// The request for the next page.
    fn job(&self) -> Result<Job, Error> {
        let keyspace = self.keyspace.name.clone().map_err(|error| Error::message(&error))?;
        let mut extensions = Extensions::NONE;
        let (request, key, token) = match &self.query {
            None => {
                extensions.order = self.order;
                let token = self.cursor.as_ref().and_then(Cursor::token);
                (self.scan_request(keyspace.clone()), self.keys.prefix.clone(), token)
            }
            // Any node can coordinate a query of all groups. A random token spreads that work.
            Some((index, bounds)) => (
                self.query_request(keyspace.clone(), index, bounds)?,
                bounds.group.clone().unwrap_or_default(),
                bounds.group.is_none().then(|| self.keyspace.dispatcher.random_token()),
            ),
        };
        let profile = &self.keyspace.profile;
        let aim = Aim::Key { keyspace, key, token, reach: profile.dc_failover.reach(self.level) };
        let limits = Limits::begin(profile, self.deadline).watched();
        let operation = Operation::Read;
        Ok(Job { request, payload: Bytes::new(), operation, aim, limits, extensions })
    }

    fn scan_request(&self, keyspace: Name) -> Request {
        let scan = ScanRequest {
            keyspace,
            keys: self.keys.clone(),
            segment: self.segment,
            level: self.level,
            cursor: self.cursor.as_ref().map(|cursor| cursor.0.clone()),
            items_max: self.next_page_size(),
            wanted: self.wanted,
            pace: self.pace,
        };
        if self.has_types { Request::Typed(TypedRead::Scan(scan)) } else { Request::Scan(scan) }
    }

    fn query_request(
        &self,
        keyspace: Name,
        index: &str,
        bounds: &Bounds,
    ) -> Result<Request, Error> {
        let index = Name::new(index).map_err(|error| Error::message(&format!("index: {error}")))?;
        let mut query = index::Query::new(keyspace, index, self.level);
        query.bounds = bounds.clone();
        query.order = self.order;
        query.cursor = self.cursor.as_ref().map(|cursor| cursor.0.clone());
        query.items_max = self.next_page_size();
        query.wanted = self.wanted;
        query.is_typed = self.has_types;
        Ok(Request::Call(Call::new(&query)))
    }

    fn next_page_size(&self) -> u32 {
        let full = if self.items_max == 0 { PAGE_ITEMS_DEFAULT } else { self.items_max };
        u32::try_from(self.items_left).ok().filter(|left| *left < full).unwrap_or(self.items_max)
    }
}

impl Page {
    /// Returns the items in scan order. A page can be empty before the scan is complete; check
    /// [`cursor`](Self::cursor).
    pub fn items(&self) -> &[Item] {
        &self.items
    }

    /// Consumes the page and returns its items.
    pub fn into_items(self) -> Vec<Item> {
        self.items
    }

    /// Returns the cursor for the next page, or `None` if the scan is complete.
    pub fn cursor(&self) -> Option<&Cursor> {
        self.cursor.as_ref()
    }

    /// Returns the number of stored keys examined for this page (the maximum across replicas).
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

    /// Returns the key.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// Returns the key's values and context, as a get would. The result can be passed to
    /// [`Put::resolves`](crate::Put::resolves). Empty in a [keys-only](Scan::keys_only) scan.
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Returns the total size of the key's values in bytes, even in a keys-only scan. If the
    /// siblings exceed 16 MiB in total, [`versions`](Self::versions) contains only some of them.
    pub fn value_bytes(&self) -> u64 {
        self.value_bytes.into()
    }

    /// Consumes the item and returns its key and versions.
    pub fn into_parts(self) -> (Bytes, Versions) {
        (self.key, self.versions)
    }
}

impl Items {
    /// Returns the next item, or `None` when the scan is complete.
    ///
    /// # Errors
    /// See [`Scan::page`]. After an error, the next call retries the same page.
    ///
    /// # Cancellation
    /// This method is cancel safe: dropping the future loses no item.
    pub async fn next(&mut self) -> Result<Option<Item>, Error> {
        loop {
            if let Some(item) = self.page.next() {
                return Ok(Some(item));
            }
            let Some(scan) = &mut self.scan else { return Ok(None) };
            let page = scan.page().await?;
            scan.cursor.clone_from(&page.cursor);
            scan.items_left = scan.items_left.saturating_sub(page.items.len() as u64);
            if page.cursor.is_none() {
                self.scan = None;
            }
            self.page = page.items.into_iter();
        }
    }
}

impl Cursor {
    /// Returns the progress of a full scan, as the fraction of the token range before this cursor
    /// (0 to 1). It has no meaning for a query.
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
