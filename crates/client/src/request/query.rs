//! Queries of secondary indexes. A query is a scan in the order of an index, and shares its pages, items and cursors.

use std::time::Duration;

use atoll_protocol::index::Bounds;
use atoll_protocol::quorum::Level;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::stream::Stream;

use super::{Cursor, Item, Items, Keyspace, Page, Scan};
use crate::error::Error;

/// A search for JSON values by their fields, created by [`Keyspace::query`]. Run it with
/// [`items`](Self::items), [`stream`](Self::stream) or [`page`](Self::page).
///
/// Call [`eq`](Self::eq) once for each leading field of the index. The other bounds apply to the
/// next field. Items are sorted by their fields, and then by key.
///
/// ```no_run
/// # async fn show(shop: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// let mut orders = shop.query("by_customer").eq(7).gte("2027-01").reverse().limit(20).items();
/// while let Some(order) = orders.next().await? {
///     println!("{:?}: {:?}", order.key(), order.versions().bytes());
/// }
/// # Ok(())
/// # }
/// ```
///
/// Each item is a result that a get at the same level could have returned, with all its siblings. A
/// query is not a snapshot: a key whose indexed fields are being written can appear twice, or not
/// at all. Session guarantees do not apply to queries.
#[derive(Clone, Debug)]
#[must_use = "a query does nothing until a page or an item is asked for"]
#[non_exhaustive]
pub struct Query {
    scan: Scan,
    index: String,
    bounds: Bounds,
}

/// A value that a [`Query`] compares with a field. Strings, numbers, booleans and byte slices convert to it.
///
/// The node parses it by the type of the field. For a `number`, a string such as `"0.10"` is an exact decimal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operand(String);

impl Keyspace {
    /// Searches the secondary index `index`. See [`Query`].
    pub fn query(&self, index: &str) -> Query {
        Query { scan: self.scan(), index: index.to_owned(), bounds: Bounds::default() }
    }
}

impl Query {
    /// Names the key group to search. An index that sorts each group requires it, and others refuse it.
    pub fn group(mut self, group: impl AsRef<[u8]>) -> Self {
        self.bounds.group = Some(Bytes::copy_from_slice(group.as_ref()));
        self
    }

    /// Requires the next leading field to equal `operand`.
    pub fn eq(mut self, operand: impl Into<Operand>) -> Self {
        self.bounds.eq.push(operand.into().0);
        self
    }

    /// Sets an exclusive lower bound.
    pub fn gt(mut self, operand: impl Into<Operand>) -> Self {
        self.bounds.gt = Some(operand.into().0);
        self
    }

    /// Sets an inclusive lower bound.
    pub fn gte(mut self, operand: impl Into<Operand>) -> Self {
        self.bounds.gte = Some(operand.into().0);
        self
    }

    /// Sets an exclusive upper bound.
    pub fn lt(mut self, operand: impl Into<Operand>) -> Self {
        self.bounds.lt = Some(operand.into().0);
        self
    }

    /// Sets an inclusive upper bound.
    pub fn lte(mut self, operand: impl Into<Operand>) -> Self {
        self.bounds.lte = Some(operand.into().0);
        self
    }

    /// Requires a `string` or `bytes` field to start with `operand`.
    pub fn prefix(mut self, operand: impl Into<Operand>) -> Self {
        self.bounds.prefix = Some(operand.into().0);
        self
    }

    /// Replaces all bounds. Not a stable interface.
    #[doc(hidden)]
    pub fn within(self, bounds: Bounds) -> Self {
        Self { bounds, ..self }
    }

    /// Returns the same items in descending order. A cursor resumes only a query in its own direction.
    pub fn reverse(self) -> Self {
        Self { scan: self.scan.reverse(), ..self }
    }

    /// Returns at most `items` items in total, and reads no more than that.
    pub fn limit(self, items: u64) -> Self {
        Self { scan: self.scan.limit(items), ..self }
    }

    /// Sets the consistency level. Defaults to the profile's read level.
    pub fn level(self, level: Level) -> Self {
        Self { scan: self.scan.level(level), ..self }
    }

    /// Omits the values, leaving [`Item::versions`] empty.
    pub fn keys_only(self) -> Self {
        Self { scan: self.scan.keys_only(), ..self }
    }

    /// Includes memcached flags, and siblings that are Redis collections, like [`Scan::with_types`].
    pub fn with_types(self) -> Self {
        Self { scan: self.scan.with_types(), ..self }
    }

    /// Sets the maximum number of items per page. Defaults to 1,000; the limit is 10,000.
    pub fn page_size(self, items: u32) -> Self {
        Self { scan: self.scan.page_size(items), ..self }
    }

    /// Resumes from the cursor of an earlier page of the same query.
    pub fn after(self, cursor: Cursor) -> Self {
        Self { scan: self.scan.after(cursor), ..self }
    }

    /// Sets the time allowed per page, like [`Scan::deadline`].
    pub fn deadline(self, deadline: Duration) -> Self {
        Self { scan: self.scan.deadline(deadline), ..self }
    }

    /// Fetches one page without advancing the query. To get the next page, pass [`Page::cursor`] to
    /// [`after`](Self::after).
    ///
    /// # Errors
    /// - The [code](Error::code) `IndexNotFound`, or `IndexBuilding` until enough replicas have built the index.
    /// - [`ErrorKind::Invalid`](crate::ErrorKind::Invalid) if an operand does not fit its field.
    /// - Any error of a [`Get`](crate::Get), if the level cannot be met in one of the partitions.
    pub async fn page(&self) -> Result<Page, Error> {
        self.clone().into_scan().page().await
    }

    /// Returns an asynchronous iterator that fetches pages on demand.
    pub fn items(self) -> Items {
        self.into_scan().items()
    }

    /// Returns the items as a [`Stream`], which ends after the first error.
    pub fn stream(self) -> impl Stream<Item = Result<Item, Error>> + Send + Unpin + 'static {
        self.into_scan().stream()
    }

    /// The scan that runs this query. It ignores a prefix, range or segment of keys. Not a stable interface.
    #[doc(hidden)]
    pub fn into_scan(self) -> Scan {
        self.scan.in_index(self.index, self.bounds)
    }
}

macro_rules! operands {
    ($($source:ty)*) => {
        $(impl From<$source> for Operand {
            fn from(operand: $source) -> Self {
                Self(operand.to_string())
            }
        })*
    };
}

operands!(&str &String bool i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize f32 f64);

impl From<String> for Operand {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&[u8]> for Operand {
    fn from(bytes: &[u8]) -> Self {
        Self(STANDARD.encode(bytes))
    }
}

impl<const N: usize> From<&[u8; N]> for Operand {
    fn from(bytes: &[u8; N]) -> Self {
        bytes.as_slice().into()
    }
}
