//! Validates a query of a secondary index, and answers it with one page.

use std::sync::Arc;

use atoll_protocol::index::{Query, QueryRange};
use atoll_protocol::scan::Cursor;
use atoll_protocol::token::Token;
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::{Failure, Invalid, Pace, Reply, ScanRequest};
use bytes::Bytes;

use super::ClientService;
use super::scan::page_reply;
use crate::cluster::state::View;
use crate::request::check::no_such_index;
use crate::request::scan::{self, Scan, ScanPage};
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::request::service::values::ValueForm;

impl ClientService {
    pub(super) fn query(
        self: &Arc<Self>,
        query: Box<Query>,
        params: RequestParams,
        reply_to: ReplyTo,
    ) {
        let service = self.clone();
        self.tasks.spawn("query", async move {
            let read = || service.query_page(&query, params);
            service.send_page(&query.keyspace, query.level, params, reply_to, read).await;
        });
    }

    async fn query_page(
        &self,
        query: &Query,
        params: RequestParams,
    ) -> Result<(Reply, Bytes), Failure> {
        let Query { keyspace: name, order, level, items_max, wanted, .. } = query;
        let view = self.cluster.view();
        self.parts.epochs.require_version(&view.topology, ClusterVersion::V8, "a query")?;
        let request = ScanRequest {
            keyspace: name.clone(),
            keys: Default::default(),
            segment: Default::default(),
            level: *level,
            cursor: None,
            items_max: *items_max,
            wanted: *wanted,
            pace: Pace::Prompt,
        };
        let (scan, _) = self.begin_scan(request, params)?;
        let Some(index) = self.parts.deps.indexes.find(scan.keyspace.id, &query.index) else {
            return Err(self.no_index(&view, query));
        };
        let invalid = |detail: String| Failure::from(Invalid::Message { detail });
        let QueryRange { entries: mut range, group, .. } =
            index.range(&query.bounds).map_err(|refusal| invalid(refusal.to_string()))?;
        let beginning = Cursor::of_query(&index.id.0, &range).in_order(*order);
        if let Some(cursor) = query.cursor.clone() {
            let cursor = beginning.follow(cursor).map_err(|error| invalid(error.for_query()))?;
            range = order.remainder(range, cursor.place.into());
        }
        let (now, group) =
            (self.env.wall(), group.map(|group| Token::of_key(index.keyspace, &group)));
        let page = if range.start < range.end {
            let query =
                scan::Query { scan: Scan { range, ..scan }, index, order: *order, group, now };
            self.parts.scans().query(query).await?
        } else {
            ScanPage::default()
        };
        page_reply(
            page,
            &beginning,
            now,
            if query.is_typed { ValueForm::Tagged } else { ValueForm::Bytes },
        )
    }

    fn no_index(&self, view: &View, Query { keyspace, index, .. }: &Query) -> Failure {
        if self.peers.is_outdated(view.topology.epoch()) {
            return self.parts.not_serving("it may not know the index yet");
        }
        no_such_index(keyspace, index)
    }
}
