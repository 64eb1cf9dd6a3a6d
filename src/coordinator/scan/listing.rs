//! Has as many replicas of a partition list their keys as the level of a scan needs.
//!
//! 1. The nearest one lists keys with records, the others with digests.
//! 2. If a replica fails or is silent, another one takes its place, and all are asked again. If the partition has moved, it is planned
//!    anew.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::get::enough;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Token;
use atoll_protocol::wire::{
    Failure, PeerReply, PeerRequest, RangeReply, RangeRequest, Told, Wanted,
};
use bytes::Bytes;
use futures_util::future::join_all;

use super::{Room, Scan};
use crate::coordinator::failure::unavailable;
use crate::coordinator::{Coordinator, Target, quorum_spec};
use crate::net::CallError;
use crate::replica::StoredKey;

/// Pause before the replicas are asked again: by then a partition that has moved is known to have.
const AGAIN_AFTER: Duration = Duration::from_millis(20);

/// Longest wait for a replica that another one can replace: a round trip of 300 ms, a pause for other requests of 200 ms, and as
/// much again for the disk.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// What one replica has listed, with the records of those entries that have one.
pub(super) type ReplicaList = (RangeReply, Vec<Bytes>);

impl Coordinator {
    /// Has enough replicas list `range`; the first one with records. What they have told, in the order in which they were asked.
    pub(super) async fn list_everywhere(
        &self,
        scan: &Scan,
        range: &Range<Vec<u8>>,
        limit: Room,
    ) -> Result<(Target, Vec<ReplicaList>), Failure> {
        let (env, cluster) = (&self.inner.env, &self.inner.cluster);
        let mut failed = BTreeSet::<NodeIndex>::new();
        let mut planned = None;
        loop {
            let view = cluster.view();
            if planned != Some(view.topology.epoch()) {
                // Who refused may own the partition now.
                failed.clear();
            }
            planned = Some(view.topology.epoch());
            let token = StoredKey::head(&range.start).unwrap_or(Token(0));
            let place = StoredKey::before(token, scan.keyspace.id);
            let target = Target::at((view, Arc::clone(&scan.keyspace)), Bytes::new(), place);
            let spec = quorum_spec(&target, scan.level, scan.local)?;
            let replicas = self.nearest_first(&target, env.mono());
            let choose = |without: Option<NodeIndex>| {
                let is_out = |node| failed.contains(&node) || without == Some(node);
                let mut replicas = replicas.clone();
                for replica in replicas.iter_mut().filter(|replica| is_out(replica.node)) {
                    replica.liveness = Liveness::Down;
                }
                enough(&spec, &replicas)
            };
            let asked = match choose(None) {
                Ok(asked) => asked,
                Err(_) if cluster.view().topology.epoch() > target.planned() => continue,
                Err(short) => return Err(unavailable(&target, scan.level, short)),
            };
            let soon = scan.deadline.min(env.mono().after(LIST_TIMEOUT));
            let lists = asked.iter().enumerate().map(|(index, &node)| {
                let told = match scan.wanted {
                    _ if index > 0 => Told::Digests,
                    Wanted::Values => Told::Records,
                    Wanted::Keys => Told::Sizes,
                };
                let deadline = if choose(Some(node)).is_ok() { soon } else { scan.deadline };
                self.list((node, &target), request(scan, range, told, limit), deadline)
            });
            let lists = join_all(lists).await;
            let Some((&node, _)) = asked.iter().zip(&lists).find(|(_, list)| list.is_none()) else {
                return Ok((target, lists.into_iter().flatten().collect()));
            };
            failed.insert(node);
            if env.mono() >= scan.deadline {
                let count = |replicas| u16::try_from(replicas).unwrap_or(u16::MAX);
                let (needed, answered) =
                    (count(lists.len()), count(lists.iter().flatten().count()));
                return Err(Failure::Deadline { level: scan.level, dc: None, needed, answered });
            }
            env.sleep(env.jitter(AGAIN_AFTER)).await;
        }
    }

    /// What `node`, which may be this one, lists; `None` if it cannot in time.
    async fn list(
        &self,
        (node, target): (NodeIndex, &Target),
        request: RangeRequest,
        deadline: MonoTime,
    ) -> Option<ReplicaList> {
        let inner = &self.inner;
        if node == inner.cluster.own() {
            let listed = inner.env.until(deadline, inner.replica.list(request, deadline)).await?;
            return listed.ok().filter(|_| self.admits_own(target));
        }
        let (told, request) = (request.told, PeerRequest::Range(request));
        let planned = (node, target.planned());
        let call = || inner.peers.call_planned(planned, &request, Bytes::new(), deadline);
        let answer = match call().await {
            // After a restart the peer has another link.
            Err(CallError::Lost) => call().await,
            answer => answer,
        };
        let Ok((PeerReply::Range(reply), mut payload)) = answer else { return None };
        let lengths = reply.entries.iter().filter_map(|entry| Some(entry.bytes? as usize));
        let record = |length| (length <= payload.len()).then(|| payload.split_to(length));
        let records =
            lengths.filter(|_| told == Told::Records).map(record).collect::<Option<_>>()?;
        Some((reply, records))
    }
}

fn request(scan: &Scan, range: &Range<Vec<u8>>, told: Told, limit: Room) -> RangeRequest {
    let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    RangeRequest {
        keyspace: scan.keyspace.id,
        start: Bytes::copy_from_slice(&range.start),
        end: Bytes::copy_from_slice(&range.end),
        keys: scan.keys.clone(),
        told,
        keys_max: number(limit.items),
        bytes_max: number(limit.bytes),
        pace: scan.pace,
    }
}
