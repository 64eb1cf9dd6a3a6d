//! Authorization of clients by their keyspace grants.
//!
//! Invariant: to a client without any right to a keyspace, that keyspace appears not to exist.

use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::topology::{Right, Topology};
use atoll_protocol::wire::{Condition, Failure, Invalid};

use crate::cluster::state::View;
use crate::mutants::{Mutant, seeded_bug};

/// The operations that a request with several keyspaces has in one of them.
pub(super) struct KeyspaceUse {
    pub(super) keyspace: Name,
    pub(super) right: Right,
    pub(super) count: u32,
}

/// The right of `identity` to a keyspace; `None` if the keyspace is hidden from it.
pub(super) fn right_to(
    topology: &Topology,
    keyspace: KeyspaceId,
    identity: &Identity,
) -> Option<Right> {
    match (&identity.role, topology.grants_of(keyspace)) {
        (Role::Admin { .. } | Role::Node { .. }, _) => Some(Right::Administer),
        (Role::Client { .. }, None) => Some(Right::Write),
        (Role::Client { name }, Some(grants)) => grants.get(name).copied(),
    }
}

/// Whether the keyspace `name` exists, and is not hidden from `identity`.
pub(super) fn is_visible(view: &View, name: &Name, identity: &Identity) -> bool {
    let keyspace = view.in_use.by_name(name);
    keyspace.is_some_and(|keyspace| right_to(&view.topology, keyspace.id, identity).is_some())
}

/// Whether some keyspaces may be hidden from `identity`.
pub(super) fn hides_keyspaces(topology: &Topology, identity: &Identity) -> bool {
    topology.has_grants() && !identity.is_admin()
}

/// Checks that `identity` has the right `needed` to the keyspace `name`.
///
/// # Errors
/// As [`check_right`], and [`Invalid::UnknownKeyspace`] for a name that no keyspace has.
pub(super) fn check_grant(
    view: &View,
    identity: &Identity,
    name: &Name,
    needed: Right,
) -> Result<(), Failure> {
    if needed < Right::Administer
        && !view.topology.has_changed_keyspaces()
        && !view.topology.has_grants()
    {
        return Ok(());
    }
    // Also accept a grant on a dropped keyspace of this name, which can still be restored or erased. `alterations.rs` later
    // checks the grant on the keyspace that is actually changed.
    let administers =
        |id: &KeyspaceId| right_to(&view.topology, *id, identity) == Some(Right::Administer);
    if needed == Right::Administer
        && (identity.is_admin() || view.dropped_keyspace(name).is_some_and(|id| administers(&id)))
    {
        return Ok(());
    }
    let keyspace = view.keyspace(name).ok_or_else(|| unknown(name))?;
    check_right(&view.topology, (keyspace.id, name), identity, needed)
}

/// The first of `uses` that [`check_grant`] refuses, with the failure.
pub(super) fn first_refused<'a>(
    view: &View,
    identity: &Identity,
    uses: &'a [KeyspaceUse],
) -> Option<(&'a KeyspaceUse, Failure)> {
    let checked = if seeded_bug(Mutant::OnlyFirstGrantChecked) { 1 } else { uses.len() };
    uses.iter().take(checked).find_map(|used| {
        Some((used, check_grant(view, identity, &used.keyspace, used.right).err()?))
    })
}

/// Checks that `identity` has the right `needed` to a keyspace.
///
/// # Errors
/// [`Invalid::UnknownKeyspace`] without any right, or [`Failure::Denied`] with an insufficient one.
pub(super) fn check_right(
    topology: &Topology,
    (keyspace, name): (KeyspaceId, &Name),
    identity: &Identity,
    needed: Right,
) -> Result<(), Failure> {
    if right_to(topology, keyspace, identity).ok_or_else(|| unknown(name))? >= needed {
        return Ok(());
    }
    let operation = match needed {
        Right::Read => "reading",
        Right::Write => "writing",
        Right::Administer => "changing",
    };
    Err(Failure::Denied {
        operation: format!("{operation} keyspace `{name}`"),
        needed: format!(
            "an admin certificate, or a grant (this one is {identity}): an administrator gives one with `atoll keyspace grant \
             {name} CLIENT {}`",
            needed.as_str()
        ),
    })
}

/// The failure for a keyspace that does not exist, or is hidden.
pub(super) fn unknown(name: &Name) -> Failure {
    Invalid::UnknownKeyspace { name: name.clone() }.into()
}

/// Removes keyspace names from conditions, for a client that is not allowed to see all keyspaces.
pub(super) fn without_names(conditions: &mut Vec<Condition>) {
    conditions.retain(|condition| condition.code != ConditionKind::KeyspaceDefinedTwice.code());
    for (kind, problem) in [
        (ConditionKind::DataLost, "data is lost"),
        (ConditionKind::MajorityLost, "acknowledged writes may be lost"),
        (ConditionKind::KeysInDoubt, "serial keys are refused"),
        (ConditionKind::FilesDamaged, "files are damaged"),
        (ConditionKind::KeyspaceIdShared, "two keyspaces share their data"),
    ] {
        for condition in conditions.iter_mut().filter(|condition| condition.code == kind.code()) {
            condition.detail =
                format!("{problem}; `atoll status` with an admin certificate names the keyspaces");
        }
    }
}

/// Selects the keyspaces that `identity` has no right to.
pub(super) fn hidden_from(identity: &Identity) -> impl Fn(&Topology, KeyspaceId) -> bool {
    move |topology, keyspace| right_to(topology, keyspace, identity).is_none()
}

#[cfg(test)]
mod tests {
    use atoll_protocol::keyspace::{Keyspace, KeyspaceMap};
    use atoll_protocol::topology::{Addresses, Edit, KeyspaceEdit, TopologyFile};
    use atoll_protocol::wire::Severity;

    use super::*;

    #[test]
    fn each_keyspace_of_a_request_needs_its_own_grant() {
        let name = |text: &str| Name::new(text).unwrap();
        let file =
            TopologyFile::parse(include_str!("../../../../topology/single-dc.toml")).unwrap();
        let first = file.check(Addresses::Optional).unwrap();
        let (mut keyspaces, mut edits) = (KeyspaceMap::new(&first), Vec::new());
        for (id, keyspace, client) in [(7, "stock", "shop"), (8, "payroll", "hr")] {
            let (id, edit) = (KeyspaceId(id), KeyspaceEdit::Grant(name(client), Right::Read));
            keyspaces
                .insert_new(Keyspace { id, name: name(keyspace), ..Keyspace::default_for(&first) })
                .unwrap();
            edits.push(Edit::Keyspace { keyspace: id, edit });
        }
        let view = View::new(first.after(&edits).unwrap().into(), keyspaces);
        let shop = Identity { cluster: name("demo"), role: Role::Client { name: name("shop") } };
        let refusal = |second: &str, right: Right| {
            let uses = [("default", Right::Write), (second, right)]
                .map(|(keyspace, right)| KeyspaceUse { keyspace: name(keyspace), right, count: 1 });
            first_refused(&view, &shop, &uses).map(|(_, failure)| failure)
        };
        assert_eq!(refusal("stock", Right::Read), None);
        let denied = refusal("stock", Right::Write).unwrap();
        assert!(denied.to_string().contains("writing keyspace `stock`"), "{denied}");
        for unseen in ["payroll", "missing"] {
            assert_eq!(refusal(unseen, Right::Read), Some(unknown(&name(unseen))));
        }
    }

    #[test]
    fn redacted_conditions_name_no_keyspace() {
        let kinds = [
            ConditionKind::KeyspaceDefinedTwice,
            ConditionKind::DataLost,
            ConditionKind::MajorityLost,
            ConditionKind::KeysInDoubt,
            ConditionKind::FilesDamaged,
            ConditionKind::KeyspaceIdShared,
        ];
        let mut conditions = Vec::from(kinds.map(|kind| Condition {
            code: kind.code().to_owned(),
            severity: Severity::Degraded,
            detail: "keyspace `payroll`".to_owned(),
            since: Default::default(),
        }));
        without_names(&mut conditions);
        assert_eq!(conditions.len(), 5);
        assert!(conditions.iter().all(|condition| !condition.detail.contains("payroll")));
    }
}
