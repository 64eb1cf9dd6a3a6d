//! Answers a scan request with one page.

use std::sync::Arc;

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::limits::PAGE_ITEMS_DEFAULT;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{PIECE_BYTES_MAX, TAG_BYTES};
use atoll_protocol::scan::{Cursor, Order};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::token::{Grouping, Token};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::{Failure, Invalid, Pace, Reply, ScanItem, ScanRequest};
use bytes::{Bytes, BytesMut};

use super::ClientService;
use crate::request::scan::{Found, Scan, ScanPage, ScanPurpose};
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::request::service::values::{ValueForm, is_sent_in_pieces, visible_cells};
use crate::runtime::read_memory::ReadKind;
use crate::store::replica::StoredKey;

/// The maximum number of items per page. With their contexts, they fit a message's 1 MiB of metadata.
const ITEMS_MAX: u32 = 10_000;

impl ClientService {
    /// Answers a client with a page of a scan.
    pub(super) fn scan(
        self: &Arc<Self>,
        request: ScanRequest,
        form: ValueForm,
        order: Order,
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        let service = self.clone();
        self.tasks.spawn("scan", async move {
            let read = || service.page(request.clone(), form, order, params);
            service.send_page(&request.keyspace, request.level, params, reply_to, read).await;
        });
    }

    /// Answers with the page that `read` returns, once there is memory for it.
    pub(super) async fn send_page<F: Future<Output = Result<(Reply, Bytes), Failure>>>(
        &self,
        keyspace: &Name,
        level: Level,
        params: RequestParams,
        mut reply_to: ReplyTo,
        read: impl Fn() -> F,
    ) {
        let size = |(_, values): &(Reply, Bytes)| values.len();
        match self.read_page(keyspace, level, params.deadline, &mut reply_to, read, size).await {
            Ok((reply, values)) => reply_to.send(&reply, values),
            Err(failure) => reply_to.fail(failure),
        }
    }

    /// Runs `read` once there is memory for a page of `keyspace`, and passes that memory on to the reply.
    pub(super) async fn read_page<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        keyspace: &Name,
        level: Level,
        deadline: MonoTime,
        reply_to: &mut ReplyTo,
        read: impl Fn() -> F,
        size: fn(&T) -> usize,
    ) -> Result<T, Failure> {
        // `read` reports an unknown keyspace.
        let kind = {
            let view = self.cluster.view();
            view.keyspace(keyspace).map_or(ReadKind::page(KeyspaceId(0)), |found| {
                self.read_at(ReadKind::page(found.id), &view, found, level)
            })
        };
        let (page, memory) = reply_to.reader().read(&self.env, kind, deadline, read, size).await?;
        reply_to.memory = Some(memory);
        Ok(page)
    }

    async fn page(
        &self,
        request: ScanRequest,
        form: ValueForm,
        order: Order,
        params: RequestParams,
    ) -> Result<(Reply, Bytes), Failure> {
        let (scan, beginning) = self.begin_scan_in(order, request, params)?;
        let page = if scan.range.start < scan.range.end {
            self.parts.scans().page(order, scan).await?
        } else {
            ScanPage::default()
        };
        page_reply(page, &beginning, self.env.wall(), form)
    }

    /// Validates a page request. Returns the scan, and the cursor for the start of its key range.
    pub(super) fn begin_scan(
        &self,
        request: ScanRequest,
        params: RequestParams,
    ) -> Result<(Scan, Cursor), Failure> {
        self.begin_scan_in(Order::Forward, request, params)
    }

    fn begin_scan_in(
        &self,
        order: Order,
        request: ScanRequest,
        params: RequestParams,
    ) -> Result<(Scan, Cursor), Failure> {
        let ScanRequest {
            keyspace: name,
            keys,
            segment,
            level,
            cursor,
            items_max,
            wanted,
            mut pace,
        } = request;
        let view = self.cluster.view();
        let Some(keyspace) = view.keyspace(&name).cloned() else {
            return Err(Invalid::UnknownKeyspace { name }.into());
        };
        let grouping = keyspace.id.grouping();
        let grouping = grouping.map_err(|unknown| invalid(unknown.to_string()))?;
        let Some(tokens) = segment.tokens() else {
            let (index, of) = (segment.index, segment.of);
            return Err(invalid(format!(
                "there is no segment {index} of {of}; they count from 0, and are at most {}",
                atoll_protocol::scan::SEGMENTS_MAX
            )));
        };
        if order == Order::Reverse {
            self.parts.epochs.require_version(
                &view.topology,
                ClusterVersion::V6,
                "a reverse scan",
            )?;
        }
        let mut range = StoredKey::range(tokens);
        if let Some(group) = grouping.group_of_all(&keys.prefix) {
            let token = Token::of_key(keyspace.id, group);
            let group = StoredKey::group_range((token, keyspace.id), &keys);
            range = range.start.max(group.start)..range.end.min(group.end);
            pace = Pace::Prompt;
        } else if order == Order::Reverse {
            return Err(not_a_group(&name, grouping));
        }
        let beginning = Cursor::new((keyspace.id, &keys, segment), Bytes::new()).in_order(order);
        if let Some(bytes) = cursor {
            range = order.remainder(range, position_in(&beginning, bytes)?);
        }
        let items_max = if items_max == 0 { PAGE_ITEMS_DEFAULT } else { items_max.min(ITEMS_MAX) };
        let level =
            if keyspace.id.is_serial() { atoll_protocol::serial::read_level(level) } else { level };
        if !matches!(level, Level::One | Level::LocalOne) {
            self.coordinator.check_doubts(&keyspace, None)?;
        }
        let scan = Scan {
            keyspace,
            range,
            keys,
            wanted,
            purpose: ScanPurpose::Application,
            level,
            local: params.local,
            items_max: items_max as usize,
            pace,
            deadline: params.deadline.min(params.arrival.at.after(self.parts.purge.get_max())),
        };
        Ok((scan, beginning))
    }
}

/// The reply for `page` of the scan or query that has this `beginning`, with the values that are live at `now`.
pub(super) fn page_reply(
    page: ScanPage,
    beginning: &Cursor,
    now: WallTime,
    form: ValueForm,
) -> Result<(Reply, Bytes), Failure> {
    let with_values = page.items.iter().filter(|found| found.record.is_some());
    let bytes: usize = with_values.map(|found| found.value_bytes as usize).sum();
    let mut values = BytesMut::with_capacity(bytes.min(PIECE_BYTES_MAX));
    let items = page
        .items
        .into_iter()
        .filter_map(|found| item(found, now, form, &mut values).transpose())
        .collect::<Result<_, _>>()?;
    let cursor = page.next.map(|next| beginning.at(next.into()).encode());
    Ok((Reply::Page { items, cursor, examined: page.examined }, values.freeze()))
}

fn invalid(detail: String) -> Failure {
    Invalid::Message { detail }.into()
}

/// The position of a client's `cursor`, which must belong to the same scan as `beginning`.
fn position_in(beginning: &Cursor, cursor: Bytes) -> Result<Vec<u8>, Failure> {
    match beginning.follow(cursor.clone()) {
        Ok(cursor) => Ok(cursor.place.to_vec()),
        Err(error) if beginning.is_opposite(cursor.clone()) => Err(invalid(format!(
            "{error}, and the same direction: only one of the two scans is in reverse"
        ))),
        Err(error) => Err(invalid(error.to_string())),
    }
}

/// The refusal of a reverse scan whose keys are not sorted.
fn not_a_group(keyspace: &Name, grouping: Grouping) -> Failure {
    let fix = match grouping {
        Grouping::WholeKey => {
            format!("keyspace `{keyspace}` has no groups; create one with --group-by")
        }
        Grouping::Before(separator) => {
            format!("include the group's name and the `{}` after it", separator.escape_ascii())
        }
        Grouping::First(count) => format!("give at least the first {count} bytes of the keys"),
    };
    invalid(format!("a reverse scan needs a prefix within one group: {fix}"))
}

/// Builds the reply item for a key and appends its values to `values`. Returns `None` if they have expired since the read.
fn item(
    found: Found,
    now: WallTime,
    form: ValueForm,
    values: &mut BytesMut,
) -> Result<Option<ScanItem>, Failure> {
    let Found { stored, record, value_bytes, .. } = found;
    let key = stored.user_key();
    let Some(mut record) = record else {
        return Ok(Some(ScanItem { key, context: Bytes::new(), cells: Vec::new(), value_bytes }));
    };
    let mut whole_bytes = None;
    if is_sent_in_pieces(&record) {
        // Like a get, return only the first piece of an oversized record.
        (whole_bytes, record) = (record.value_bytes(now), record.piece(None));
    }
    let (cells, bytes) = visible_cells(&stored, &record, now, form)?;
    values.extend_from_slice(&bytes);
    let tags = if form == ValueForm::Tagged { cells.len() * TAG_BYTES } else { 0 };
    let value_bytes = whole_bytes
        .or_else(|| u32::try_from(bytes.len() - tags).ok().filter(|_| !cells.is_empty()));
    Ok(value_bytes.map(|value_bytes| ScanItem {
        key,
        context: record.context(stored.binding()).encode(),
        cells,
        value_bytes,
    }))
}
