//! Handlers for `atoll repair sync`. They validate the datacenters; `healing/repair/sync` does the work.

use std::collections::BTreeSet;

use atoll_protocol::ids::{DcIndex, Name};
use atoll_protocol::wire::methods::{PollSync, StartSync, SyncProgress};
use atoll_protocol::wire::{Failure, Invalid};

use super::calls::{Context, Handler};
use crate::cluster::state::View;
use crate::control::topology::ChangeError;

impl Handler for StartSync {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let view = context.admin.cluster.view();
        let mut to: BTreeSet<Name> = self.to.clone();
        if to.is_empty() {
            to.extend(
                datacenters(&view).map(|(_, name)| name.clone()).filter(|name| *name != self.from),
            );
        }
        resolve(&view, &self.from, &to)?;
        // Limit the random ID to 53 bits, so that JSON clients that use floating-point numbers do not round it.
        Ok(PollSync::new(context.admin.env.random_u64() >> 11, self.from.clone(), to))
    }
}

impl Handler for PollSync {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let view = context.admin.cluster.view();
        let (source, targets): (DcIndex, Vec<DcIndex>) = resolve(&view, &self.from, &self.to)?;
        let syncs = context.admin.parts.repair.syncs();
        let mut progress: SyncProgress =
            syncs.poll(&view, self.id, source, &targets, context.deadline).await;
        for keyspace in
            view.in_use.iter().filter(|keyspace| keyspace.replicas_in(&view.topology, source) > 0)
        {
            for (target, name) in targets.iter().zip(&self.to) {
                if keyspace.replicas_in(&view.topology, *target) == 0 {
                    progress
                        .not_replicated
                        .entry(keyspace.name.clone())
                        .or_default()
                        .insert(name.clone());
                }
            }
        }
        Ok(progress)
    }
}

/// Resolves the names of the source and target datacenters to their indices.
fn resolve(
    view: &View,
    from: &Name,
    to: &BTreeSet<Name>,
) -> Result<(DcIndex, Vec<DcIndex>), Failure> {
    let invalid = |detail: String| Failure::from(Invalid::Message { detail });
    let find = |wanted: &Name| {
        datacenters(view).find(|(_, name)| *name == wanted).map(|(dc, _)| dc).ok_or_else(|| {
            let known: Vec<&str> = datacenters(view).map(|(_, name)| name.as_str()).collect();
            invalid(format!(
                "no datacenter `{wanted}` stores data; use one of: {}",
                known.join(", ")
            ))
        })
    };
    let source: DcIndex = find(from)?;
    if to.contains(from) {
        return Err(invalid(format!(
            "{from} is both the source and a target; name another datacenter as the target"
        )));
    }
    if to.is_empty() {
        return Err(invalid(format!(
            "there is no other datacenter to sync to; to repair the replicas within {from}, use `atoll repair start`"
        )));
    }
    Ok((source, to.iter().map(find).collect::<Result<_, _>>()?))
}

/// The datacenters that store data.
fn datacenters(view: &View) -> impl Iterator<Item = (DcIndex, &Name)> {
    let storing =
        view.topology.dc_indices().filter(|dc| view.topology.holders_in(*dc).next().is_some());
    storing.filter_map(|dc| Some((dc, view.dc_name(dc)?)))
}
