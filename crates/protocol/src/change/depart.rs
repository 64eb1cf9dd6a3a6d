//! Nodes and datacenters that leave or are lost.
//!
//! 1. The departing nodes get a capacity of zero, and are marked as retiring.
//! 2. If a datacenter is removed, or is left with too few nodes by a loss, it is marked as shrinking, and the replication factors
//!    there are lowered. A node that merely leaves never lowers one.
//! 3. When every keyspace fits again, the shrinking ends. When a retiring node holds no data, it is removed.

use super::factors::{erase_homeless, fit_all, most_in, name_of, target};
use super::{Action, NewNode, Plan, Reason, Rejection, Removal, edited};
use crate::collections::{VecMap, VecSet};
use crate::ids::{DcIndex, KeyspaceId, Name, NodeIndex};
use crate::keyspace::KeyspaceMap;
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::{
    ClusterVersion, Edit, InternalEdit, KeyspaceEdit, Loss, Node, Placement, Refusal, SectionEdit,
    Topology,
};

/// The default weight of a node (1.0), in hundredths.
const ORDINARY: u32 = 100;

/// The maximum number of keyspaces named in a loss description, which must fit a health condition.
const KEYSPACES_NAMED: usize = 4;

const LAST_REPLICAS: &str = "the last replicas of keys";
const MAJORITY: &str = "a majority of the replicas of keys";

/// The plan for edits that a client has composed.
pub(super) fn check_edits(
    edits: &[Edit],
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<Plan, Rejection> {
    if edits.iter().any(|edit| matches!(edit, Edit::Internal(_))) {
        return Err(Refusal::new("only nodes make internal edits", "leave them out").into());
    }
    let lost = edits.iter().filter_map(|edit| match edit {
        Edit::Lose { node } => Some(topology.node_by_name(node)?.0),
        _ => None,
    });
    let mut plan = Plan { edits: edits.to_vec(), ..Plan::default() };
    declare_lost(&lost.collect::<Vec<_>>(), Removal::Lost, topology, keyspaces, &mut plan)?;
    Ok(plan)
}

pub(super) fn remove(
    name: &Name,
    removal: Removal,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<Plan, Rejection> {
    let mut plan =
        Plan { departing: member(name, topology)?.into_iter().collect(), ..Plan::default() };
    depart(removal, topology, keyspaces, &mut plan)?;
    Ok(plan)
}

pub(super) fn replace(
    old: &Name,
    new: &NewNode,
    removal: Removal,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<Plan, Rejection> {
    let NewNode { node, dc, rack, address } = new.clone();
    if node == *old && !seeded_bug(Mutant::ReplacedByItself) {
        let fix = format!(
            "a new machine with the same name needs no command: start it with an empty data directory and `join = true`, and it is \
             filled from the other replicas. If its address differs, run `atoll topology address {old} HOST:PORT`"
        );
        return Err(Refusal::new(format!("`{old}` cannot replace itself"), fix).into());
    }
    let mut plan =
        Plan { departing: member(old, topology)?.into_iter().collect(), ..Plan::default() };
    let share = topology.node_by_name(old).map(|(_, old)| old.capacity).filter(|share| *share > 0);
    let present = topology.node_by_name(&node).map(|(_, present)| present.capacity);
    if plan.departing.is_empty() && present.is_none() {
        let fix = format!("add the new node: atoll topology add {dc}/{rack}/{node} {address}");
        return Err(Refusal::new(format!("`{old}` was already removed"), fix).into());
    }
    let capacity = present.or(share).unwrap_or(ORDINARY);
    if present.is_none() {
        plan.actions.push(Action::new(
            "node-added",
            format!("`{node}` is added with the share of `{old}`"),
        ));
    }
    // Add the edit even if the node already exists: it then checks that the location and address match.
    plan.edits.push(Edit::Add { node: node.clone(), dc, rack, address, capacity });
    if let (Some(0), Some(capacity)) = (present, share) {
        plan.edits.push(Edit::Weigh { node, capacity });
    }
    depart(removal, topology, keyspaces, &mut plan)?;
    assert!(plan.departing.len() <= 1, "one node is replaced");
    Ok(plan)
}

pub(super) fn remove_dc(
    name: &Name,
    removal: Removal,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<Plan, Rejection> {
    let Some((dc, _)) = topology.dc_by_name(name) else {
        return Err(Refusal::new(
            format!("there is no datacenter `{name}`"),
            "see `atoll topology show`",
        )
        .into());
    };
    let only_there =
        keyspaces.iter().filter(|keyspace| target(keyspace, topology).keys().eq([&dc]));
    let only_there: Vec<&str> =
        only_there.map(|keyspace| name_of(keyspace, topology).as_str()).collect();
    if removal == Removal::Leaving && !only_there.is_empty() {
        let detail = format!(
            "`{name}` has the only replicas of these keyspaces: {}; give each one replicas in another datacenter first (`atoll \
             topology factor KEYSPACE DC=N`), or drop and erase it",
            only_there.join(", ")
        );
        return Err(Rejection::new(Reason::LastReplicas, detail));
    }
    let mut plan = Plan { departing: topology.nodes_in(dc).collect(), ..Plan::default() };
    debug_assert!(
        plan.departing.iter().all(|node| topology.has(*node)),
        "removed nodes do not leave again"
    );
    // If nodes are still departing, the link settings are deleted with the last of them instead.
    if plan.departing.is_empty() {
        plan.edits.extend(topology.link_resets(dc));
    }
    if topology.scaling().of(name).is_some() {
        plan.edits.push(Edit::Internal(InternalEdit::EndScaling(name.clone())));
        plan.actions.push(Action::new(
            "scaling-ended",
            format!("the scaling rules of `{name}` are deleted"),
        ));
    }
    if !topology.is_shrinking(dc)
        && keyspaces.iter().any(|keyspace| most_in(keyspace, topology, dc) > 0)
    {
        plan.edits.push(Edit::Internal(InternalEdit::BeginShrinking(dc)));
    }
    depart(removal, topology, keyspaces, &mut plan)?;
    Ok(plan)
}

/// Plans the remaining steps of removals: lowers the replication factors in shrinking datacenters, ends the shrinking once they
/// fit, and removes the `departing` nodes that no longer hold data.
pub fn due_steps(topology: &Topology, keyspaces: &KeyspaceMap, departing: &[NodeIndex]) -> Plan {
    let mut plan = Plan::default();
    let shrinking: Vec<DcIndex> =
        topology.dc_indices().filter(|dc| topology.is_shrinking(*dc)).collect();
    if !shrinking.is_empty() {
        // Fit the factors again, because a node with an older topology may have created a keyspace in the meantime.
        fit_all(topology, keyspaces, &mut plan);
    }
    for dc in shrinking {
        let nodes = topology.candidates(dc).len();
        if keyspaces.iter().all(|keyspace| most_in(keyspace, topology, dc) <= nodes) {
            plan.edits.push(Edit::Internal(InternalEdit::EndShrinking(dc)));
        }
    }
    let is_empty = |node: &&NodeIndex| topology.has(**node) && !topology.holds_data(**node);
    for Node { name, .. } in
        departing.iter().filter(is_empty).filter_map(|node| topology.node(*node))
    {
        plan.edits.push(Edit::Remove { node: name.clone() });
    }
    assert!(plan.lost.is_empty(), "only an operator declares a node lost");
    plan
}

/// A human-readable description of the loss.
pub fn describe_loss(loss: &Loss, topology: &Topology, keyspaces: &KeyspaceMap) -> String {
    let (serial, plain): (Vec<_>, Vec<_>) =
        loss.keyspaces.iter().partition(|(id, _)| id.is_serial());
    let parts = [(LAST_REPLICAS, plain), ("a majority of the replicas of serial keys", serial)];
    let parts = parts.iter().filter(|(_, counts)| !counts.is_empty());
    let parts = parts
        .map(|(what, counts)| describe_replicas(what, counts, &loss.nodes, topology, keyspaces));
    parts.collect::<Vec<_>>().join("; ")
}

/// A human-readable description of one of [`Topology::lost_majorities`].
pub fn describe_lost_majority(loss: &Loss, topology: &Topology, keyspaces: &KeyspaceMap) -> String {
    if loss.keyspaces.is_empty() {
        let voters: Vec<&str> = loss.nodes.iter().map(Name::as_str).collect();
        return format!(
            "recent keyspaces, grants, revocations and passwords may have been only on the voters {}",
            voters.join(", ")
        );
    }
    describe_replicas(MAJORITY, &loss.keyspaces, &loss.nodes, topology, keyspaces)
}

fn describe_replicas(
    what: &str,
    counts: &[(KeyspaceId, u32)],
    nodes: &[Name],
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> String {
    let all = topology.partitions().count();
    let describe = |(id, partitions): &(KeyspaceId, u32)| {
        let name =
            keyspaces.by_id(*id).map_or("?", |keyspace| name_of(keyspace, topology).as_str());
        format!("`{name}` ({partitions} of {all} partitions)")
    };
    let mut named: Vec<String> = counts.iter().take(KEYSPACES_NAMED).map(describe).collect();
    let more = counts.len() - named.len();
    named.extend((more > 0).then(|| format!("{more} more")));
    let nodes: Vec<&str> = nodes.iter().map(Name::as_str).collect();
    format!("{what} in {} were on {}", named.join(", "), nodes.join(", "))
}

/// The member called `name`; `None` if it was removed, so that a repeated command succeeds.
fn member(name: &Name, topology: &Topology) -> Result<Option<NodeIndex>, Refusal> {
    match topology.node_by_name(name) {
        Some((index, _)) => Ok(Some(index)),
        None if topology.was_removed(name).is_some() => Ok(None),
        None => Err(topology.unknown(name)),
    }
}

/// Adds the edits for the departing nodes to `plan`.
fn depart(
    removal: Removal,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
    plan: &mut Plan,
) -> Result<(), Rejection> {
    let departing = plan.departing.clone();
    let is_lost = removal != Removal::Leaving;
    let with_added = edited(topology, &plan.edits)?;
    let staying = |dc| {
        with_added
            .candidates(dc)
            .iter()
            .filter(|candidate| !departing.contains(&candidate.node))
            .count()
    };
    if with_added.dc_indices().all(|dc| staying(dc) == 0) {
        return Err(
            Refusal::new("no node with data would be left", "add another node first").into()
        );
    }
    if is_lost {
        declare_lost(&departing, removal, topology, keyspaces, plan)
            .map_err(|refusal| with_erasures(refusal, removal, topology, keyspaces, plan))?;
        let is_short = |dc: &DcIndex| {
            keyspaces.iter().any(|keyspace| most_in(keyspace, topology, *dc) > staying(*dc))
        };
        let short =
            topology.dc_indices().filter(|dc| !with_added.is_shrinking(*dc)).filter(is_short);
        let short = short.filter(|_| !seeded_bug(Mutant::LossNeedsSpare));
        plan.edits.extend(short.map(|dc| Edit::Internal(InternalEdit::BeginShrinking(dc))));
    }
    for (index, Node { name, capacity, .. }) in
        departing.iter().filter_map(|index| Some((*index, topology.node(*index)?)))
    {
        let node = name.clone();
        if *capacity > 0 || (topology.holds_data(index) && topology.is_lost(index) != is_lost) {
            let (edit, code, what) = if is_lost {
                (
                    Edit::Lose { node },
                    "node-lost",
                    "is declared lost; its data is copied from the other replicas",
                )
            } else {
                (Edit::Weigh { node, capacity: 0 }, "node-leaving", "hands its data over")
            };
            plan.edits.push(edit);
            plan.actions.push(Action::new(code, format!("`{name}` {what}")));
        }
        if topology.retiring().all(|retiring| retiring != index) {
            plan.edits.push(Edit::Internal(InternalEdit::Retire(index)));
        }
    }
    assert!(is_lost || plan.lost.is_empty(), "a node that hands its data over is not lost");
    debug_assert!(
        plan.lost.iter().all(|node| departing.contains(node)),
        "only named nodes are lost"
    );
    let is_shrunk = |edit: &Edit| matches!(edit, Edit::Internal(InternalEdit::BeginShrinking(_)));
    if is_lost || plan.edits.iter().any(is_shrunk) {
        let after = edited(topology, &plan.edits)?;
        for keyspace in fit_all(&after, keyspaces, plan) {
            if removal == Removal::LostWithData {
                erase_homeless(keyspace, &after, plan);
            }
        }
    }
    Ok(())
}

/// Starts the `refusal` of a loss with the keyspaces that accepting it would erase.
fn with_erasures(
    mut refusal: Rejection,
    removal: Removal,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
    plan: &Plan,
) -> Rejection {
    let mut accepted = plan.clone();
    if removal != Removal::Lost
        || depart(Removal::LostWithData, topology, keyspaces, &mut accepted).is_err()
    {
        return refusal;
    }
    let erased = accepted.edits.iter().filter_map(|edit| match edit {
        Edit::Keyspace { keyspace, edit: KeyspaceEdit::Erase } => keyspaces.by_id(*keyspace),
        _ => None,
    });
    let erased: Vec<String> =
        erased.map(|keyspace| format!("`{}`", name_of(keyspace, topology))).collect();
    if !erased.is_empty() {
        refusal.detail = format!(
            "with --accept-data-loss, this would erase {}, with all settings and grants, because no datacenter of theirs remains: {}",
            erased.join(", "),
            refusal.detail
        );
    }
    refusal
}

/// Adds `nodes` to the lost ones of `plan`, and records the keys that lose their last replica or their majority.
///
/// # Errors
/// Keys lose their last replica, or serial keys their majority, and `removal` does not accept that.
fn declare_lost(
    nodes: &[NodeIndex],
    removal: Removal,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
    plan: &mut Plan,
) -> Result<(), Rejection> {
    let is_on_its_way =
        |node| !topology.holds_data(node) && topology.retiring().any(|retiring| retiring == node);
    plan.lost = nodes
        .iter()
        .copied()
        .filter(|node| !topology.is_lost(*node) && !is_on_its_way(*node))
        .collect();
    // Roll back replication factor changes that are about to complete. `record_loss` checks only the current replicas, so no
    // keyspace may switch to its new replicas afterwards.
    if !plan.lost.is_empty() && !seeded_bug(Mutant::SettledOnLostReplicas) {
        let joint = topology.factor_changes().filter_map(|(id, next)| Some((id, next.joint?)));
        plan.edits.extend(joint.map(|(keyspace, since)| Edit::TakeBackKeyspace(keyspace, since)));
    }
    if plan.lost.is_empty() || seeded_bug(Mutant::LastReplicaDropped) {
        return Ok(());
    }
    record_loss(removal, topology, keyspaces, plan)
}

fn record_loss(
    removal: Removal,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
    plan: &mut Plan,
) -> Result<(), Rejection> {
    let placement = Placement::compute(topology, keyspaces.pairs(topology));
    let affected = |is_affected| {
        count_partitions((&plan.lost, None), topology, keyspaces, &placement, is_affected)
    };
    let mut without_replica = affected(|lost, all| lost == all);
    // A keyspace can lose data once a majority of its replicas is lost, because the survivors may lack a write.
    let (serial, mut plain): (Vec<_>, Vec<_>) =
        affected(|lost, all| lost > all / 2).into_iter().partition(|(id, _)| id.is_serial());
    plain.retain(|count| !without_replica.contains(count));
    let local =
        local_warning(&affected(|lost, all| lost > all / 2), topology, keyspaces, &placement, plan);
    let nodes: Vec<_> =
        plan.lost.iter().filter_map(|node| Some(topology.node(*node)?.name.clone())).collect();
    assert!(!nodes.is_empty(), "a loss names its nodes");
    let reminder = "`atoll status` reports this until `atoll topology acknowledge-loss`";
    if !without_replica.is_empty() {
        let described =
            describe_replicas(LAST_REPLICAS, &without_replica, &nodes, topology, keyspaces);
        if removal != Removal::LostWithData {
            let detail = format!(
                "{described}. If that data can be recovered, start the node with it. To give these keys up permanently, run `atoll \
                 topology lost`, `replace --lost` or `remove-dc --lost` with --accept-data-loss"
            );
            return Err(Rejection::new(Reason::LastReplicas, detail));
        }
        plan.actions
            .push(Action::new("data-lost", format!("data is lost: {described}. {reminder}")));
    }
    let mut warnings = Vec::new();
    if !plain.is_empty() {
        let loss = Loss { nodes: all_lost(topology, plan), keyspaces: plain };
        let mut warning = format!(
            "{}. Acknowledged writes may be lost, even at QUORUM: check recent writes, and restore them from a backup if needed",
            describe_lost_majority(&loss, topology, keyspaces)
        );
        if topology.cluster_version() >= ClusterVersion::V6 {
            warning.extend(serial.is_empty().then(|| format!(". {reminder}")));
            plan.edits.push(SectionEdit::LostMajority(loss).to_edit());
        }
        warnings.push(warning);
    }
    let mut loss = Loss { nodes, keyspaces: serial };
    if !loss.keyspaces.is_empty() {
        let risk = check_serial_loss(&loss, removal, topology, keyspaces)?;
        warnings.push(format!("{risk}. {reminder}"));
    }
    if !warnings.is_empty() {
        let detail = format!("warning: {}", warnings.join(". Also, "));
        plan.actions.push(Action::new("majority-lost", detail));
    }
    plan.actions.extend(local);
    without_replica.retain(|(id, _)| !id.is_serial());
    loss.keyspaces.extend(without_replica);
    if !loss.keyspaces.is_empty() {
        plan.edits.push(Edit::Internal(InternalEdit::RecordLoss(loss)));
    }
    Ok(())
}

/// Describes the `loss` of a majority in serial keyspaces, or rejects it if `removal` does not accept that.
fn check_serial_loss(
    loss: &Loss,
    removal: Removal,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<String, Rejection> {
    let risk = format!(
        "{}. Acknowledged writes may be lost: counters can go back, and held leases can be granted again",
        describe_loss(loss, topology, keyspaces)
    );
    if removal == Removal::LostWithData || seeded_bug(Mutant::SerialMajorityDropped) {
        return Ok(risk);
    }
    let detail = format!(
        "{risk}. If that data can be recovered, start a node with it. Otherwise stop the lease holders, and run `atoll topology \
         lost`, `replace --lost` or `remove-dc --lost` with --accept-data-loss"
    );
    Err(Rejection::new(Reason::LastReplicas, detail))
}

/// The warning for keys that lose the majority of their replicas in one datacenter, except in the keyspaces of `reported` that have
/// no more such keys. It is not recorded in the topology, because the writes that it concerns normally reach the other datacenters.
fn local_warning(
    reported: &[(KeyspaceId, u32)],
    topology: &Topology,
    keyspaces: &KeyspaceMap,
    placement: &Placement,
    plan: &Plan,
) -> Option<Action> {
    let describe = |dc: DcIndex| {
        let is_majority = |lost, all| lost > all / 2;
        let mut counts =
            count_partitions((&plan.lost, Some(dc)), topology, keyspaces, placement, is_majority);
        counts.retain(|(id, partitions)| {
            !id.is_serial()
                && reported.iter().all(|(other, count)| other != id || count < partitions)
        });
        let mut nodes = all_lost(topology, plan);
        nodes.retain(|name| topology.node_by_name(name).is_some_and(|(_, node)| node.dc == dc));
        let what = format!("in `{}`, {MAJORITY}", topology.dc(dc)?.name);
        (!counts.is_empty()).then(|| describe_replicas(&what, &counts, &nodes, topology, keyspaces))
    };
    let lost_dcs: VecSet<_> =
        plan.lost.iter().filter_map(|node| Some(topology.node(*node)?.dc)).collect();
    let described: Vec<String> = lost_dcs.into_iter().filter_map(describe).collect();
    let detail = format!(
        "warning: {}. Writes at LOCAL_QUORUM that had not reached another datacenter may be lost: check recent writes, and restore \
         them from a backup if needed",
        described.join("; ")
    );
    (!described.is_empty()).then(|| Action::new("local-majority-lost", detail))
}

/// The nodes that are lost once `plan` is decided.
fn all_lost(topology: &Topology, plan: &Plan) -> Vec<Name> {
    let lost =
        topology.node_indices().filter(|node| topology.is_lost(*node) || plan.lost.contains(node));
    lost.filter_map(|node| Some(topology.node(node)?.name.clone())).collect()
}

/// Counts by keyspace the partitions that have a replica on a `lost` node, and for which `is_affected(lost replicas, all replicas)`.
/// Replicas that were lost earlier count until they are replaced. With `within`, only those of that datacenter count.
fn count_partitions(
    (lost, within): (&[NodeIndex], Option<DcIndex>),
    topology: &Topology,
    keyspaces: &KeyspaceMap,
    placement: &Placement,
    is_affected: fn(usize, usize) -> bool,
) -> Vec<(KeyspaceId, u32)> {
    let count = |pairs: &Vec<(DcIndex, u8)>| {
        let is_counted = |partition: &_| {
            let rows = pairs
                .iter()
                .filter(|(dc, _)| within.is_none_or(|only| only == *dc))
                .filter_map(|(dc, factor)| placement.replicas(*partition, *dc, *factor));
            let replicas = rows.flatten();
            let now = replicas.clone().filter(|node| lost.contains(node)).count();
            let earlier = replicas.clone().filter(|node| topology.is_lost(**node)).count();
            now > 0 && is_affected(now + earlier, replicas.count())
        };
        u32::try_from(topology.partitions().iter().filter(is_counted).count()).unwrap_or(u32::MAX)
    };
    let mut by_pairs = VecMap::new();
    let counts = keyspaces.iter().map(|keyspace| {
        (keyspace.id, *by_pairs.entry(keyspace.pairs(topology).collect()).or_insert_with_key(count))
    });
    let counts: Vec<(KeyspaceId, u32)> = counts.filter(|(_, partitions)| *partitions > 0).collect();
    assert!(counts.iter().all(|(_, partitions)| *partitions <= topology.partitions().count()));
    counts
}
