//! Reads the rest of a full scan as consecutive slices of the token range, several at a time, and yields their pages in order.
//!
//! A single scan cannot overlap its pages, because each needs the cursor of the last.
//!
//! Invariant: the cursors that it yields resume the full scan.

use std::collections::VecDeque;

use atoll_client::{Cursor, Error, Item, Scan};
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::scan::{self, KeyFilter, SEGMENTS_MAX, Segment};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::cli::retry;

/// Slices in flight.
const LANES: usize = 3;

/// The expected pages of a slice, at most, and the pages that each one buffers.
const SLICE_PAGES: usize = 4;

/// The items of a page, and the cursor after them.
type Page = Result<(Vec<Item>, Option<Cursor>), Error>;

/// The slices that are left.
pub(super) struct Slices {
    scan: Scan,
    keyspace: KeyspaceId,
    /// Where the full scan has stopped.
    start: Bytes,
    next: Segment,
    /// The pages of each slice in flight, and its task, which is cancelled on drop.
    lanes: VecDeque<(mpsc::Receiver<Page>, JoinSet<()>)>,
}

impl Slices {
    /// Continues `scan` after its first page, which ended at `cursor`. Returns `None` unless it is a full scan of `keyspace`.
    pub(super) fn after_first_page(
        scan: &Scan,
        keyspace: KeyspaceId,
        cursor: &Cursor,
    ) -> Option<Self> {
        let start = place_of(keyspace, Segment::default(), cursor)?;
        let token = u64::from_be_bytes(*start.first_chunk()?);
        let wanted =
            u32::try_from(u64::MAX / token.max(1) / SLICE_PAGES as u64).unwrap_or(u32::MAX);
        let of = wanted.min(SEGMENTS_MAX).next_power_of_two();
        let index = u32::try_from((u128::from(token) * u128::from(of)) >> 64).ok()?;
        Some(Self {
            scan: scan.clone(),
            keyspace,
            start,
            next: Segment { index, of },
            lanes: VecDeque::new(),
        })
    }

    /// The next page. It must not be called after an error, or after a page without a cursor.
    pub(super) async fn page(&mut self) -> Page {
        loop {
            while self.lanes.len() < LANES
                && let Some(first) = first_place(self.next)
            {
                let (sender, pages) = mpsc::channel(SLICE_PAGES);
                let start = first.max(self.start.clone());
                let mut task = JoinSet::new();
                task.spawn(read_slice(self.scan.clone(), self.keyspace, self.next, start, sender));
                self.lanes.push_back((pages, task));
                self.next.index += 1;
            }
            let (pages, task) = self.lanes.front_mut().expect("the scan has not ended");
            if let Some(page) = pages.recv().await {
                return page;
            }

            // A slice that has ended early would leave a gap.
            assert!(matches!(task.join_next().await, Some(Ok(()))), "a slice has panicked");
            self.lanes.pop_front();
        }
    }
}

async fn read_slice(
    scan: Scan,
    keyspace: KeyspaceId,
    slice: Segment,
    start: Bytes,
    pages: mpsc::Sender<Page>,
) {
    let scan = scan.segment(slice.index, slice.of);
    let mut next = Some(cursor_at(keyspace, slice, start));
    while let Some(cursor) = next.take() {
        let page = retry::page(&scan.clone().after(cursor)).await.map(|page| {
            next = page.cursor().cloned();
            let place = match &next {
                Some(next) => Some(place_of(keyspace, slice, next).expect("it is of this slice")),
                None => first_place(Segment { index: slice.index + 1, ..slice }),
            };
            (page.into_items(), place.map(|place| cursor_at(keyspace, Segment::default(), place)))
        });
        if pages.send(page).await.is_err() {
            return;
        }
    }
}

fn first_place(slice: Segment) -> Option<Bytes> {
    Some(Bytes::copy_from_slice(&slice.tokens()?.0.0.to_be_bytes()))
}

fn cursor_at(keyspace: KeyspaceId, segment: Segment, place: Bytes) -> Cursor {
    let cursor = scan::Cursor::new((keyspace, &KeyFilter::default(), segment), place);
    URL_SAFE_NO_PAD.encode(cursor.encode()).parse().expect("it is base64url")
}

/// Where `cursor` continues, if it belongs to an unfiltered scan of `segment`.
fn place_of(keyspace: KeyspaceId, segment: Segment, cursor: &Cursor) -> Option<Bytes> {
    let beginning = scan::Cursor::new((keyspace, &KeyFilter::default(), segment), Bytes::new());
    Some(beginning.follow(URL_SAFE_NO_PAD.decode(cursor.to_string()).ok()?.into()).ok()?.place)
}
