//! The change log: chains of objects with the pages of change feeds.
//!
//! ```text
//! name     changes/CHAIN/TIME-PREVIOUS-FLAG.atoll
//! content  u8 version (1), u32 header length, header (JSON), the entries of each page in the `values` encoding
//! ```
//!
//! Each header has the follower's whole state, so a chain can be continued or pruned at any object. Times are those of the follower's
//! clock. Except for marks, they increase strictly along a chain, and also serve as IDs.

use std::collections::BTreeMap;

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::time::WallTime;
use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

use super::entry::{Entry, Part};
use super::manifest::Manifest;
use super::point::{FeedPoints, Point};

/// The first byte of the content.
pub(crate) const VERSION: u8 = 1;

/// What the name of an object says. A listing is enough to find the chains and their missing objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) chain: String,
    /// Later than all its pages.
    pub(crate) time: WallTime,
    /// The time of its predecessor; zero for the first object.
    pub(crate) previous: WallTime,
    /// Whether a feed appears in it for the last time.
    pub(crate) ends_feed: bool,
}

/// The content of an object.
#[derive(Clone, Debug)]
pub(crate) struct Changes {
    pub(crate) header: Header,
    body: Bytes,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The definitions, grants and passwords, as a manifest without segments.
    pub(crate) catalog: Manifest,
    /// The feeds after the last page.
    pub(crate) feeds: Vec<Feed>,
    pub(crate) pages: Vec<Page>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) follows: Vec<Overlap>,
}

/// Objects that already existed when a follower began, although their times were still to come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Overlap {
    pub(crate) chain: String,
    /// When the follower began.
    pub(crate) from: WallTime,
    /// The time of the last of these objects.
    pub(crate) to: WallTime,
    /// Whether the cluster's clock agreed with `from`, so that the times of these objects are the wrong ones.
    pub(crate) is_confirmed: bool,
}

/// The datacenters whose `LOCAL_QUORUM` writes a pass may lack, each with the last mark that covered it, or zero.
pub(crate) type Uncovered = BTreeMap<Name, WallTime>;

/// One keyspace, followed without a gap.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Feed {
    /// When it was added.
    pub(crate) id: WallTime,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) name: Name,
    /// Whether its first pass returns all keys.
    pub(crate) from_start: bool,
    pub(crate) cursor: Option<Bytes>,
    /// When the pass in progress began.
    pub(crate) open_pass: Option<WallTime>,
    /// When its first pass ended; in a new serial keyspace, when its first whole point was found.
    pub(crate) ready: Option<WallTime>,
    pub(crate) last_pass: Option<Pass>,
    /// In a serial keyspace, an upper bound for the versions so far.
    pub(crate) version_max: Option<u64>,
    pub(crate) end: Option<End>,
    /// Oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) former_names: Vec<FormerName>,
    /// Present while a serial keyspace is read with the parts of its transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) points: Option<FeedPoints>,
    #[serde(default, rename = "quiet", skip_serializing)]
    pub(crate) former_mark: FormerMark,
}

/// The last *whole mark* that release 0.1.4 has found in a pause of the transactions. It is a whole point without a patch.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct FormerMark {
    pub(crate) whole: Option<WallTime>,
}

/// The state of a feed when its keyspace was found renamed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FormerName {
    pub(crate) name: Name,
    pub(crate) until: WallTime,
    pub(crate) last_pass: Option<Pass>,
}

/// A complete pass.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Pass {
    /// When its first request was sent.
    pub(crate) mark: WallTime,
    /// The time of its last page.
    pub(crate) ended: WallTime,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) uncovered: Uncovered,
}

/// Why a feed has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum End {
    /// The cluster refused its cursor.
    Gap,
    /// Its keyspace had left the catalog by this time.
    Dropped(WallTime),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Page {
    pub(crate) feed: WallTime,
    /// When it had been received.
    pub(crate) time: WallTime,
    /// Set if it completes a pass.
    pub(crate) mark: Option<WallTime>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) uncovered: Uncovered,
    /// The encoded size of its entries.
    pub(crate) bytes: usize,
    /// Present if its entries are the patch of a point. `feed` is then zero, so that earlier releases skip it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) patch: Option<Patch>,
    /// The last [`FormerMark`] of its feed.
    #[serde(default, rename = "whole", skip_serializing)]
    pub(crate) former_mark: Option<WallTime>,
}

/// What a page completes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Patch {
    pub(crate) feed: WallTime,
    pub(crate) point: Point,
}

impl Feed {
    /// The mark of `pass`, or that of its last whole point, if restores stop there.
    pub(crate) fn restorable_mark(&self, pass: &Pass) -> WallTime {
        let Some(points) = &self.points else { return pass.mark };
        points.last.last().map_or(self.id, |point| point.mark).min(pass.mark)
    }
}

impl Link {
    pub(crate) fn id(&self) -> String {
        let time = self.time.as_micros();
        let previous = self.previous.as_micros();
        format!("{}/{time:016}-{previous:016}-{}", self.chain, u8::from(self.ends_feed))
    }

    pub(crate) fn parse(id: &str) -> Option<Self> {
        let (chain, rest) = id.split_once('/')?;
        let mut numbers = rest.split('-').map(|number| number.parse::<u64>().ok());
        let link = Self {
            chain: chain.to_owned(),
            time: WallTime::from_micros(numbers.next()??),
            previous: WallTime::from_micros(numbers.next()??),
            ends_feed: numbers.next()?? == 1,
        };
        (link.previous < link.time && link.id() == id).then_some(link)
    }
}

impl Changes {
    pub(crate) fn new(header: Header, body: Bytes) -> Self {
        assert_eq!(header.pages.iter().map(|page| page.bytes).sum::<usize>(), body.len());
        Self { header, body }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let header = serde_json::to_vec(&self.header).expect("the keys of its maps are names");
        let mut content = vec![VERSION];
        content.put_uint_le(header.len() as u64, 4);
        content.extend(header);
        content.put_slice(&self.body);
        content
    }

    /// `None` if it is malformed. The entries are checked when they are read.
    pub(crate) fn decode(mut content: Bytes) -> Option<Self> {
        content.try_get_u8().ok().filter(|version| *version == VERSION)?;
        let length = content.try_get_u32_le().ok()? as usize;
        let header: Header = serde_json::from_slice(content.get(..length)?).ok()?;
        let body = content.slice(length..);
        let left =
            header.pages.iter().try_fold(body.len(), |left, page| left.checked_sub(page.bytes))?;
        (left == 0).then_some(Self { header, body })
    }

    /// Each page with its entries; `None` if one of them is malformed.
    pub(crate) fn pages(&self) -> impl Iterator<Item = Option<(&Page, Vec<Entry>)>> {
        let mut body = self.body.clone();
        self.header.pages.iter().map(move |page| {
            let mut encoded = body.split_to(page.bytes);
            let mut entries = Vec::new();
            while !encoded.is_empty() {
                entries.push(Entry::decode(Part::Values, &mut encoded)?);
            }
            Some((page, entries))
        })
    }
}
