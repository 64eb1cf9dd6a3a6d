//! Native edits of counters, maps and sets. They need no Redis database, and their errors are failures of the request.

use atoll_protocol::ids::Name;
use atoll_protocol::quorum::Level;
use atoll_protocol::types::{KeyEdit, Reply};
use bytes::Bytes;

use super::ClientService;
use crate::request::changes::Preparation;
use crate::request::check::check_key;
use crate::request::coordinator::{Answer, Target};
use crate::request::service::params::RequestParams;
use crate::telemetry::request_latency::RequestKind;

/// A client's edit of one key.
pub(super) struct EditRequest {
    pub(super) keyspace: Name,
    pub(super) key: Bytes,
    /// `None` for the default of the keyspace's kind.
    pub(super) level: Option<Level>,
    pub(super) edit: KeyEdit,
    pub(super) session: Option<Preparation>,
}

impl ClientService {
    /// Begins an admitted edit. Returns at once.
    pub(super) fn edit(
        &self,
        request: EditRequest,
        params: RequestParams,
        answer: Answer<Vec<Reply>>,
    ) {
        let EditRequest { keyspace, key, level, edit, session } = request;
        let located = check_key(&key)
            .and_then(|()| Target::locate(&self.cluster, &keyspace, key))
            .and_then(|target| params.check_keyspace(&target.keyspace).map(|()| target));
        let target = match located {
            Ok(target) => target,
            Err(invalid) => return answer(Err(invalid.into())),
        };
        let level = level.unwrap_or_else(|| target.kind.level());
        let parts = self.parts.clone();
        self.puts.edit(
            target,
            edit,
            level,
            params,
            session,
            Box::new(move |result| {
                parts.record_latency(
                    RequestKind::Put(level),
                    params.arrival.at,
                    result.as_ref().err(),
                );
                answer(result.map(|(mut edited, acknowledged)| {
                    edited.acknowledged = Some(acknowledged);
                    vec![edited.to_reply()]
                }));
            }),
        );
    }
}
