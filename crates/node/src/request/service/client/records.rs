//! Reads records with their digests for a backup: a page of a scan, or a list of keys.

use std::num::NonZeroU64;
use std::sync::Arc;

use atoll_protocol::collections::sort;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::scan::{KeyFilter, Order, Segment};
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::methods::RecordsUse;
use atoll_protocol::wire::{
    FETCH_KEYS_MAX, Failure, Invalid, Pace, RecordDetail, RecordItem, RecordSelection,
    RecordsReply, RecordsRequest, Reply, ScanRequest, Wanted,
};
use bytes::{Bytes, BytesMut};

use super::ClientService;
use crate::request::check::check_key;
use crate::request::scan::{Found, Scan, ScanPurpose};
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::request::service::values::{ValueForm, values};
use crate::store::replica::StoredKey;

impl ClientService {
    pub(super) fn records(
        self: &Arc<Self>,
        request: RecordsRequest,
        form: ValueForm,
        declared: &RecordsUse,
        params: RequestParams,
        mut reply_to: ReplyTo,
    ) {
        if let Some(rule) = self.cluster.view().topology.residency_of(request.id)
            && let Err(failure) = declared.check(rule)
        {
            return reply_to.fail(failure);
        }
        let service = self.clone();
        self.tasks.spawn("scan", async move {
            let read = || service.read_records(request.clone(), form, params);
            let size = |(_, values, _): &(_, Bytes, _)| values.len();
            match service
                .read_page(
                    &request.keyspace,
                    request.level,
                    params.deadline,
                    &mut reply_to,
                    read,
                    size,
                )
                .await
            {
                Ok((reply, values, version_max)) => {
                    reply_to.version_max = version_max;
                    reply_to.send(&Reply::Records(reply), values);
                }
                Err(failure) => reply_to.fail(failure),
            }
        });
    }

    async fn read_records(
        &self,
        request: RecordsRequest,
        form: ValueForm,
        params: RequestParams,
    ) -> Result<(RecordsReply, Bytes, Option<NonZeroU64>), Failure> {
        let (scan, beginning) = self.begin_scan(as_scan(&request), params)?;
        if scan.keyspace.id != request.id {
            return Err(Invalid::UnknownKeyspace { name: request.keyspace }.into());
        }
        let (scan, scans) = (Scan { purpose: ScanPurpose::Backup, ..scan }, self.parts.scans());
        let (found, next, mut skip) = match request.selection {
            RecordSelection::Page { .. } if scan.range.is_empty() => (Vec::new(), None, 0),
            RecordSelection::Page { .. } => {
                let page = scans.page(Order::Forward, scan).await?;
                (page.items, page.next, 0)
            }
            RecordSelection::Keys { keys, skip_values } => {
                let stored = |key: &Bytes| check_key(key).map(|()| StoredKey::new(request.id, key));
                let keys =
                    keys.iter().take(FETCH_KEYS_MAX).map(stored).collect::<Result<_, _>>()?;
                (scans.keys(&scan, keys).await?, None, skip_values as usize)
            }
        };
        let bytes: usize = found
            .iter()
            .filter(|found| found.record.is_some())
            .map(|found| found.value_bytes as usize)
            .sum();
        let mut values = BytesMut::with_capacity(bytes.min(PAYLOAD_BYTES_MAX));
        let items = found
            .iter()
            .map(|found| item(found, std::mem::take(&mut skip), form, &mut values))
            .collect::<Result<_, _>>()?;
        let cursor = next.map(|next| beginning.at(next.into()).encode());
        let is_busy = self.replica.pacer().has_clients(self.env.mono());
        Ok((
            RecordsReply { items, cursor, is_busy },
            values.freeze(),
            self.version_max(request.id, &found),
        ))
    }

    /// An upper bound for the versions in `found`, and for those of purged keys. `None` unless the keyspace is serial.
    fn version_max(&self, keyspace: KeyspaceId, found: &[Found]) -> Option<NonZeroU64> {
        let purged =
            keyspace.is_serial().then(|| self.replica.frontiers().purged_until(keyspace))?;
        let stored = found.iter().filter_map(|found| Some(found.record.as_ref()?.timestamp_max()));
        NonZeroU64::new(stored.fold(purged, Ord::max).0.max(self.env.wall().as_micros()))
    }
}

/// Converts `request` to a scan request, so that it gets the same validation and deadline as a scan.
fn as_scan(request: &RecordsRequest) -> ScanRequest {
    let whole = ScanRequest {
        keyspace: request.keyspace.clone(),
        keys: KeyFilter::default(),
        segment: Segment::default(),
        level: request.level,
        cursor: None,
        items_max: 0,
        wanted: Wanted::Values,
        pace: Pace::Prompt,
    };
    let RecordSelection::Page { segment, ref cursor, items_max, detail, pace } = request.selection
    else {
        return whole;
    };
    let wanted = if detail == RecordDetail::Values { Wanted::Values } else { Wanted::Keys };
    ScanRequest { segment, cursor: cursor.clone(), items_max, wanted, pace, ..whole }
}

/// Describes a record, and appends its values after the first `skip` to `payload`.
fn item(
    found: &Found,
    skip: usize,
    form: ValueForm,
    payload: &mut BytesMut,
) -> Result<RecordItem, Failure> {
    let mut item = RecordItem {
        key: found.stored.user_key(),
        digest: found.digest,
        values: Vec::new(),
        is_truncated: false,
    };
    let Some(record) = &found.record else { return Ok(item) };
    let mut cells = values(&found.stored, record, WallTime::default(), form)?;
    sort::by_key(&mut cells, |(cell, _)| (cell.timestamp, cell.dot));
    for (cell, value) in cells.iter().skip(skip) {
        item.is_truncated = payload.len() + value.len() > PAYLOAD_BYTES_MAX;
        if item.is_truncated {
            break;
        }
        item.values.push((cell.length, cell.expires_at));
        payload.extend_from_slice(value);
    }
    Ok(item)
}
