//! Handlers for link settings, local addresses and emulated rate limits.

use atoll_protocol::change::{self, Change, NewNode, Plan};
use atoll_protocol::topology::{Edit, LinkChange, SectionEdit};
use atoll_protocol::wire::methods::{
    AddNode, GetNetwork, LimitRate, NetworkSettings, SetLocalAddress,
};
use atoll_protocol::wire::{Failure, Invalid};

use super::calls::{Context, Handler};
use crate::cluster::state::View;
use crate::control::topology::ChangeError;

impl Handler for GetNetwork {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        Ok(NetworkSettings::of(&context.admin.cluster.view().topology))
    }
}

impl Handler for LinkChange {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        decide(context, None, SectionEdit::Link(self.clone())).await
    }
}

impl Handler for SetLocalAddress {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let Self { node, address, .. } = self.clone();
        decide(context, None, SectionEdit::LocalAddress { node, address }).await
    }
}

impl Handler for AddNode {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let NewNode { node, dc, rack, address } = self.node.clone();
        let add = Edit::Add { node: node.clone(), dc, rack, address, capacity: self.capacity };
        let local = SectionEdit::LocalAddress { node, address: Some(self.local_address.clone()) };
        decide(context, Some(Change::Edits(vec![add])), local).await
    }
}

impl Handler for LimitRate {
    async fn handle(&self, context: &Context) -> Result<Self::Reply, ChangeError> {
        let lines = context.admin.parts.faults.limit_rate(&self.nodes, self.bytes_per_second.get());
        lines.map_err(|detail| Failure::from(Invalid::Fault { detail }).into())
    }
}

/// Applies `first` and then `edit` in one epoch.
async fn decide(
    context: &Context,
    first: Option<Change>,
    edit: SectionEdit,
) -> Result<NetworkSettings, ChangeError> {
    let Context { admin, deadline, .. } = context;
    let plan = |view: &View| {
        let mut plan = match &first {
            Some(first) => change::plan(first, &view.topology, &view.keyspaces)?,
            None => Plan::default(),
        };
        plan.edits.push(edit.to_edit());
        Ok(plan)
    };
    let (_, topology) = admin.changes.decide(plan, *deadline).await?;
    admin.spread(&topology, *deadline).await;
    Ok(NetworkSettings::of(&topology))
}
