//! Replication factors in changes: setting them, fitting them to the nodes that remain, and checking that enough nodes remain.

use super::{Action, Plan, Rejection};
use crate::collections::tree_of;
use crate::ids::{DEFAULT_KEYSPACE_ID, DcIndex, Name};
use crate::keyspace::{Keyspace, KeyspaceMap};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;
use crate::topology::{
    Datacenters, Edit, Factors, KeyspaceEdit, Refusal, ResidencyEdit, RuleChange, Topology,
};

/// The name that clients use for `keyspace`, or used last.
pub(super) fn name_of<'a>(keyspace: &'a Keyspace, topology: &'a Topology) -> &'a Name {
    // Before cluster version 8 an erasure removes the name, but its residency rule keeps it.
    let ruled = || {
        topology.ruled_names().find_map(|(name, owner, _)| (owner == keyspace.id).then_some(name))
    };
    topology.name_of(keyspace.id).or_else(ruled).unwrap_or(&keyspace.name)
}

/// The factors that `keyspace` has once a change in progress is complete.
pub(super) fn target(keyspace: &Keyspace, topology: &Topology) -> Factors {
    let next = topology.next_factors(keyspace.id).map(|next| next.factors.clone());
    next.unwrap_or_else(|| tree_of(keyspace.pairs(topology)))
}

/// The most replicas that `keyspace` has in `dc`, now or after a change in progress.
pub(super) fn most_in(keyspace: &Keyspace, topology: &Topology, dc: DcIndex) -> usize {
    let all = keyspace.pairs(topology).chain(keyspace.next_pairs(topology));
    all.filter(|(table_dc, _)| *table_dc == dc)
        .map(|(_, factor)| usize::from(factor))
        .max()
        .unwrap_or(0)
}

/// Plans the `named` replication factors for `keyspace`. Other datacenters are unchanged.
pub(super) fn change(
    keyspace: &Keyspace,
    named: &[(Name, u8)],
    topology: &Topology,
    plan: &mut Plan,
) -> Result<(), Rejection> {
    let mut wanted = target(keyspace, topology);
    if !named.is_empty() && seeded_bug(Mutant::UnnamedDcMeansZero) {
        wanted.clear();
    }
    for (name, factor) in named {
        let (dc, _) = topology.dc_by_name(name).ok_or_else(|| topology.unknown_dc(name))?;
        wanted.insert(dc, *factor);
    }
    wanted.retain(|_, factor| *factor > 0);
    replicate(keyspace, &wanted, topology, plan);
    Ok(())
}

/// Plans lower factors for every keyspace that has more replicas in a datacenter than `topology` has nodes with nonzero capacity
/// there. A keyspace whose pending factors leave no replica keeps its current ones. Only `default` is ever moved to a datacenter
/// that no command has named. Returns the keyspaces that have no datacenter left.
pub(super) fn fit_all<'a>(
    topology: &Topology,
    keyspaces: &'a KeyspaceMap,
    plan: &mut Plan,
) -> Vec<&'a Keyspace> {
    let nodes = |dc: DcIndex| u8::try_from(topology.candidates(dc).len()).unwrap_or(u8::MAX);
    let mut homeless: Vec<&Keyspace> = Vec::new();
    for keyspace in keyspaces.iter().filter(|keyspace| !topology.is_erased(keyspace.id)) {
        let fitted = |factors: Factors| {
            let fitted = factors.into_iter().map(|(dc, factor)| (dc, factor.min(nodes(dc))));
            let left =
                fitted.filter(|(dc, factor)| *factor > 0 && !topology.excludes(keyspace.id, *dc));
            Some(tree_of(left)).filter(|left| !left.is_empty())
        };
        let kept = fitted(target(keyspace, topology))
            .or_else(|| fitted(tree_of(keyspace.pairs(topology))));
        if let Some(wanted) = kept {
            replicate(keyspace, &wanted, topology, plan);
        } else if (keyspace.id == DEFAULT_KEYSPACE_ID || seeded_bug(Mutant::LossUsesDefaultFactors))
            && let Some((index, dc)) =
                topology.dc_indices().zip(topology.dcs()).find(|(dc, _)| nodes(*dc) > 0)
        {
            let detail = format!(
                "warning: keyspace `{}` has no node left in its datacenters, so its new writes are stored in {}",
                name_of(keyspace, topology),
                dc.name
            );
            plan.actions.insert(0, Action::new("keyspace-relocated", detail));
            replicate(keyspace, &Factors::from([(index, 1)]), topology, plan);
        } else if homeless.iter().all(|other| other.id != keyspace.id) {
            // A keyspace whose name was defined twice is listed under two names.
            homeless.push(&**keyspace);
        }
    }
    homeless
}

/// Plans the erasure of a keyspace that has no datacenter left, if all its replicas are lost.
pub(super) fn erase_homeless(keyspace: &Keyspace, topology: &Topology, plan: &mut Plan) {
    let is_lost = |(dc, _)| topology.holders_in(dc).all(|node| topology.is_lost(node));
    if !keyspace.pairs(topology).all(is_lost) {
        return;
    }
    let (id, has_rule) = (keyspace.id, topology.residency_of(keyspace.id).is_some());
    // An erasure cancels a change of factors only if the keyspace has a rule. A temporary one does that in every release.
    let needs_rule = !has_rule && topology.next_factors(id).is_some();
    let rule = |datacenters| -> Edit {
        let placeholder = Name::new("atoll.placeholder-for-erasing").expect("a legal name");
        ResidencyEdit::Create(RuleChange::new(id, placeholder, datacenters)).into()
    };
    let everywhere = topology.dcs().iter().map(|dc| dc.name.clone());
    plan.edits.extend(needs_rule.then(|| rule(everywhere.collect())));
    let edits = [KeyspaceEdit::Drop(WallTime::default()), KeyspaceEdit::Erase];
    plan.edits.extend(edits.map(|edit| Edit::Keyspace { keyspace: id, edit }));
    plan.edits.extend(needs_rule.then(|| rule(Datacenters::new())));
    let detail = format!(
        "keyspace `{}` is erased, because none of its datacenters remains{}",
        name_of(keyspace, topology),
        if has_rule { "; the name keeps its residency rule" } else { "" }
    );
    plan.actions.insert(0, Action::new("keyspace-erased", detail));
}

/// Plans the factors `wanted` for `keyspace`, unless they are already current or pending.
fn replicate(keyspace: &Keyspace, wanted: &Factors, topology: &Topology, plan: &mut Plan) {
    assert!(wanted.values().all(|factor| *factor > 0), "no replica is no entry");
    let before = target(keyspace, topology);
    if *wanted == before {
        return;
    }
    let named = |factors: &Factors| -> Vec<(Name, u8)> {
        factors
            .iter()
            .filter_map(|(dc, factor)| Some((topology.dc(*dc)?.name.clone(), *factor)))
            .collect()
    };
    let text = |factors| {
        named(factors)
            .iter()
            .map(|(dc, factor)| format!("{dc}={factor}"))
            .collect::<Vec<_>>()
            .join(",")
    };
    debug_assert!(wanted.keys().all(|dc| topology.dc(*dc).is_some()), "the datacenters exist");
    let name = name_of(keyspace, topology);
    let detail = format!(
        "keyspace `{name}` changes its replicas from {} to {}",
        text(&before),
        text(wanted)
    );
    plan.actions.push(Action::new("replicas-changed", detail));
    plan.edits.push(Edit::Replicate { keyspace: keyspace.id, factors: named(wanted) });
}

/// Checks that each datacenter keeps as many nodes with nonzero capacity as any keyspace has replicas there. If it is shrinking,
/// only the target replication factors must fit.
pub(super) fn check_enough_nodes(
    before: &Topology,
    after: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<(), Refusal> {
    for (index, dc) in before.dc_indices().zip(before.dcs()) {
        let left = after.candidates(index).len();
        if left >= before.candidates(index).len() {
            continue;
        }
        // In a shrinking datacenter the current factors are being lowered, so only the target factors must fit.
        let replicas = |keyspace: &Keyspace| {
            if after.is_shrinking(index) {
                target(keyspace, after).get(&index).map_or(0, |factor| usize::from(*factor))
            } else {
                most_in(keyspace, before, index).max(most_in(keyspace, after, index))
            }
        };
        let Some(keyspace) = keyspaces.iter().find(|keyspace| replicas(keyspace) > left) else {
            continue;
        };
        let (dc, name, factor) = (&dc.name, name_of(keyspace, before), replicas(keyspace));
        let found = format!(
            "datacenter `{dc}` would have {left} nodes with data, and keyspace `{name}` has {factor} replicas there"
        );
        let fix = match (before.is_in_use(keyspace.id), left) {
            (false, _) => format!(
                "it was dropped, and can be restored: give its data up with `atoll keyspace erase {name}` first"
            ),
            (true, 0) if before.residency_of(keyspace.id).is_some() => format!(
                "add another node first, or change its residency rule: atoll keyspace alter {name} --residency DC --rf DC=N"
            ),
            (true, 0) => format!(
                "add another node first, or remove the datacenter: atoll topology remove-dc {dc}"
            ),
            (true, _) => format!(
                "add another node first, or lower the replication factor: atoll topology factor {name} {dc}={left}"
            ),
        };
        return Err(Refusal::new(found, fix));
    }
    Ok(())
}
