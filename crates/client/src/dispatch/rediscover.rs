//! Finds the cluster again when no node of the snapshot can be used.
//!
//! 1. Ask the seeds. The first one that belongs to the client's cluster provides the view.
//! 2. If a seed has another cluster ID, ask the known members too. If none of them is left, and one other cluster answers in place
//!    of a majority, the cluster was rebuilt: the client moves to the new one.
//!
//! Invariant: the client never leaves a cluster of which it can reach a node, and never moves to one without an ID.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::ids::{Epoch, Name};
use atoll_protocol::topology::ClusterId;
use atoll_protocol::wire::{ClusterClaim, ClusterView};

use super::Dispatcher;
use super::dials::Dials;
use super::discovery::{Discovery, claim_of};
use crate::cluster::Snapshot;
use crate::error::Error;
use crate::link::Link;
use crate::runtime;

/// The nodes that were asked and cannot be used.
#[derive(Default)]
struct Survey {
    errors: Vec<Error>,
    other_clusters: BTreeMap<ClusterId, Vec<Arc<Link>>>,
}

impl Dispatcher {
    /// Fetches a view over new connections, and publishes it.
    pub(super) async fn rediscover(&self) -> Result<ClusterView, Error> {
        let known = self.snapshot();
        let mut survey = Survey::default();
        let seeds = self.seeds.iter().map(|seed| self.dialer.dial_seed(seed)).collect();
        let mut member = survey.find_member(known.claim(), seeds).await;
        if member.is_none() && !survey.other_clusters.is_empty() {
            let peers = known.nodes().filter_map(|node| known.peer(node));
            let dials = peers.map(|peer| self.dialer.dial_node(peer.target())).collect();
            // The error names the members, which usually include the seeds.
            survey.errors.clear();
            member = survey.find_member(known.claim(), dials).await;
        }
        let is_rebuilt = member.is_none();
        let link = member.or_else(|| survey.successor(&known));
        let link = link.ok_or_else(|| Error::from_dials(survey.errors, None))?;
        let Discovery { link, view, claim } = Discovery::fetch(link).await?;
        if is_rebuilt {
            self.move_to(view.clone(), claim).await
        } else {
            self.install(view.clone(), claim).await?
        }
        self.snapshot().adopt(&link);
        Ok(view)
    }

    /// Replaces all that is known of the previous cluster, unless a concurrent refresh has done so.
    async fn move_to(&self, view: ClusterView, claim: Arc<ClusterClaim>) {
        let _gate = self.gate.lock().await;
        if self.snapshot().claim().id() == claim.id() {
            return;
        }
        tracing::warn!(cluster = %view.topology.cluster(), "the cluster was rebuilt; using the new one");
        let own = self.own_dc.clone();
        let snapshot = runtime::compute(move || Snapshot::new(view, claim, None, &own)).await;
        if let Some(addresses) = self.dialer.local_addresses() {
            addresses.store(Arc::default());
        }
        self.snapshot.store(Arc::new(snapshot));
        self.moved.send_replace(());
    }
}

impl Survey {
    /// The first of `dials` that reaches a node of `cluster`.
    async fn find_member(
        &mut self,
        cluster: &ClusterClaim,
        dials: Vec<impl Future<Output = Result<Arc<Link>, Error>>>,
    ) -> Option<Arc<Link>> {
        let mut answers = Dials::new(dials.into_iter().map(with_claim).collect());
        while let Some(answer) = answers.next().await {
            match answer {
                Ok((link, claim)) => {
                    let Err(mismatch) = cluster.check(&claim) else { return Some(link) };
                    self.errors.push(Error::unreachable(link.node().as_str(), &mismatch));
                    if let Some(id) = claim.id() {
                        self.other_clusters.entry(id).or_default().push(link);
                    }
                }
                Err(error) => self.errors.push(error),
            }
        }
        None
    }

    /// A link to the cluster that answers for a majority of the `known` members.
    fn successor(&self, known: &Snapshot) -> Option<Arc<Link>> {
        let peers = known.nodes().filter_map(|node| known.peer(node));
        let members: BTreeSet<&Name> = peers.map(|peer| &peer.target().node).collect();
        let links = self.other_clusters.values().find(|links| {
            let names: BTreeSet<&Name> = links.iter().map(|link| link.node()).collect();
            names.intersection(&members).count() > members.len() / 2
        })?;
        links.first().cloned()
    }
}

async fn with_claim(
    dial: impl Future<Output = Result<Arc<Link>, Error>>,
) -> Result<(Arc<Link>, Arc<ClusterClaim>), Error> {
    let link = dial.await?;
    let claim = claim_of(&link, Epoch(0)).await?;
    Ok((link, claim))
}
