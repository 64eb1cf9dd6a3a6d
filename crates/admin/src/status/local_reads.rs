//! The holders, leases and local answers of each keyspace with local reads.

use std::collections::{BTreeMap, BTreeSet};

use atoll_client::admin::{KeyspaceId, KeyspaceSettings, Reads};
use atoll_client::{Client, Error, Name};
use atoll_protocol::wire::NodeReply;
use atoll_protocol::wire::methods::{GetLocalReads, LocalReads};
use serde::Serialize;

/// The local reads of one keyspace in one datacenter. Nodes that have not answered are missing.
#[derive(Debug, Serialize)]
pub struct DcLocalReads {
    /// The keyspace.
    pub keyspace: Name,
    /// The datacenter.
    pub dc: Name,
    /// The linearizable gets that its nodes have answered alone since they started.
    pub local_gets: u64,
    /// Those for which they have asked a quorum.
    pub quorum_gets: u64,
    /// The share of local answers, from 0 to 1; `None` before the first get.
    pub local_share: Option<f64>,
    /// Its nodes that hold partitions.
    pub holders: Vec<Holder>,
    /// Its holders that some node grants no lease at present.
    pub left_out: BTreeSet<Name>,
}

/// A node that answers the gets of some partitions for its datacenter.
#[derive(Debug, Serialize)]
pub struct Holder {
    /// Its name.
    pub node: Name,
    /// The number of those partitions.
    pub partitions: u32,
    /// The nodes from which it has a valid lease.
    pub leases_from: Vec<Name>,
    /// The gets that it has answered alone since it started.
    pub local_gets: u64,
}

impl DcLocalReads {
    /// Sums up the nodes' reports by keyspace and datacenter.
    pub fn sum(replies: &[NodeReply<Vec<LocalReads>>]) -> Vec<Self> {
        let dcs: BTreeMap<_, _> = replies.iter().map(|reply| (&reply.node, &reply.dc)).collect();
        let mut sums = BTreeMap::new();
        for reply in replies {
            for report in reply.result.iter().flatten() {
                Self::entry(&mut sums, &report.keyspace, &reply.dc).add(&reply.node, report);
                for (node, dc) in report.left_out.iter().filter_map(|node| dcs.get_key_value(node))
                {
                    Self::entry(&mut sums, &report.keyspace, dc).left_out.insert((*node).clone());
                }
            }
        }
        sums.into_values().collect()
    }

    fn entry<'a>(
        sums: &'a mut BTreeMap<(Name, Name), Self>,
        keyspace: &Name,
        dc: &Name,
    ) -> &'a mut Self {
        sums.entry((keyspace.clone(), dc.clone())).or_insert_with(|| Self {
            keyspace: keyspace.clone(),
            dc: dc.clone(),
            local_gets: 0,
            quorum_gets: 0,
            local_share: None,
            holders: Vec::new(),
            left_out: BTreeSet::new(),
        })
    }

    fn add(&mut self, node: &Name, report: &LocalReads) {
        self.local_gets += report.local_gets;
        self.quorum_gets += report.quorum_gets;
        let gets = self.local_gets + self.quorum_gets;
        self.local_share = (gets > 0).then(|| self.local_gets as f64 / gets as f64);
        self.holders.extend((report.partitions > 0).then(|| Holder {
            node: node.clone(),
            partitions: report.partitions,
            leases_from: report.leases_from.clone(),
            local_gets: report.local_gets,
        }));
    }
}

/// Queries all nodes, but only if one of `settings` has the option.
pub(super) async fn fetch(
    client: &Client,
    settings: &BTreeMap<KeyspaceId, KeyspaceSettings>,
) -> Result<Vec<DcLocalReads>, Error> {
    if settings.values().all(|settings| settings.reads != Some(Reads::Local)) {
        return Ok(Vec::new());
    }
    match client.call(&GetLocalReads::default()).await {
        Err(error) if error.is_not_understood() => Ok(Vec::new()),
        replies => Ok(DcLocalReads::sum(&replies?)),
    }
}
