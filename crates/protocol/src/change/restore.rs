//! The two decisions of a restore: one closes a keyspace before its first record, and one publishes all keyspaces together.
//!
//! While a keyspace is being restored, its only grant is to a client called `restoring-XXXXXXXX`: the *marker* of that restore. So a
//! repeated command recognizes its own work, and nodes of earlier releases keep clients out.
//!
//! Invariants
//! - A marked keyspace has no default TTL and the largest size limit, so every value is stored as it was.
//! - Only the restore that marked a keyspace can publish it, and only under a free name.
//! - Both steps always propose their edits, because this node's topology may be stale.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Action, Plan, Reason, Rejection};
use crate::collections::VecSet;
use crate::ids::{KeyspaceId, Name};
use crate::keyspace::{Keyspace, KeyspaceMap};
use crate::limits::RECORD_BYTES_MAX_CEILING;
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::{
    Edit, InternalEdit, KeyspaceEdit, PasswordEdit, Refusal, Right, StoredPassword, Topology,
};

const MARKER_PREFIX: &str = "restoring-";

/// Identifies one restore. The same command gives the same marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreMarker(pub u32);

/// A step of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStep {
    /// Closes a keyspace to clients, and lifts its TTL and size limit.
    Begin {
        /// Identifies the restore that closes the keyspace.
        marker: RestoreMarker,
        /// The keyspace.
        id: KeyspaceId,
        /// The name that it must have now.
        name: Name,
    },
    /// Gives keyspaces their names, settings and grants.
    Publish {
        /// Identifies the restore that closed these keyspaces.
        marker: RestoreMarker,
        /// The keyspaces.
        keyspaces: Vec<RestoredKeyspace>,
        /// Passwords to add. A client name that already has a password keeps what it has.
        passwords: Vec<StoredPassword>,
    },
}

/// The final state of a restored keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredKeyspace {
    /// The keyspace that holds the records.
    pub id: KeyspaceId,
    /// Its name.
    pub name: Name,
    /// The default TTL.
    pub ttl: Option<Duration>,
    /// The size limit for key and value.
    pub record_bytes_max: u32,
    /// The keyspace's grants by client name. `None` opens it to all clients.
    pub grants: Option<BTreeMap<Name, Right>>,
}

impl RestoreMarker {
    /// The marker in the grants of a keyspace, if it is being restored.
    pub fn in_grants(grants: Option<&BTreeMap<Name, Right>>) -> Option<Self> {
        grants?.keys().find_map(|client| {
            let marker =
                Self(u32::from_str_radix(client.as_str().strip_prefix(MARKER_PREFIX)?, 16).ok()?);
            (marker.name() == *client).then_some(marker)
        })
    }

    /// The client name that represents this marker in grants.
    ///
    /// # Panics
    /// Never: the name is short and has only legal characters.
    pub fn name(self) -> Name {
        Name::new(&format!("{MARKER_PREFIX}{:08x}", self.0)).expect("a legal name")
    }

    /// The edits that replace all grants with this marker.
    fn close(self) -> [KeyspaceEdit; 2] {
        [KeyspaceEdit::Open, KeyspaceEdit::Grant(self.name(), Right::Read)]
    }
}

pub(super) fn plan(
    step: &RestoreStep,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
) -> Result<Plan, Rejection> {
    let (in_use, mut plan) = (keyspaces.as_changed(topology), Plan::default());
    let mut add = |keyspace, edits: Vec<KeyspaceEdit>| {
        assert!(!edits.is_empty(), "a stale node must ask the voters");
        plan.edits.extend(edits.into_iter().map(|edit| Edit::Keyspace { keyspace, edit }));
    };
    match step {
        RestoreStep::Begin { marker, id, name } => {
            let keyspace = in_use.by_name(name).filter(|keyspace| keyspace.id == *id);
            add(*id, begin(*marker, keyspace.ok_or_else(|| changed(name))?, topology)?);
        }
        RestoreStep::Publish { marker, keyspaces, passwords } => {
            let mut names = VecSet::new();
            for wanted in keyspaces {
                if !names.insert(&wanted.name)
                    || in_use.by_name(&wanted.name).is_some_and(|other| other.id != wanted.id)
                {
                    let found = format!("another keyspace is now called `{}`", wanted.name);
                    return Err(Refusal::new(found, "drop it, and repeat the restore").into());
                }
                let keyspace = in_use.by_id(wanted.id).ok_or_else(|| changed(&wanted.name))?;
                add(wanted.id, publish(*marker, keyspace, wanted, topology)?);
            }
            add_passwords(passwords, topology, &mut plan);
        }
    }
    assert!(!plan.edits.iter().any(Edit::moves_data), "a restore changes no placement");
    Ok(plan)
}

fn begin(
    marker: RestoreMarker,
    keyspace: &Keyspace,
    topology: &Topology,
) -> Result<Vec<KeyspaceEdit>, Rejection> {
    debug_assert!(topology.is_in_use(keyspace.id), "it was found by its name");
    if RestoreMarker::in_grants(topology.grants_of(keyspace.id))
        .is_some_and(|other| other != marker)
    {
        let found = format!("another restore is writing to keyspace `{}`", keyspace.name);
        return Err(Refusal::new(found, "finish that one, or restore under another name").into());
    }
    let mut edits = Vec::from(marker.close());
    edits.push(KeyspaceEdit::RecordBytesMax(
        u32::try_from(RECORD_BYTES_MAX_CEILING).unwrap_or(u32::MAX),
    ));
    edits.extend((!seeded_bug(Mutant::RestoreTakesDefaultTtl)).then_some(KeyspaceEdit::Ttl(None)));
    Ok(edits)
}

fn publish(
    marker: RestoreMarker,
    keyspace: &Keyspace,
    wanted: &RestoredKeyspace,
    topology: &Topology,
) -> Result<Vec<KeyspaceEdit>, Rejection> {
    assert_eq!(keyspace.id, wanted.id, "it was found by its ID");
    let RestoredKeyspace { name, ttl, record_bytes_max, grants, .. } = wanted;
    let present = topology.grants_of(keyspace.id);
    let is_repeat = (&keyspace.name, keyspace.ttl, keyspace.record_bytes_max, present)
        == (name, *ttl, *record_bytes_max, grants.as_ref());
    if !is_repeat && RestoreMarker::in_grants(present) != Some(marker) {
        return Err(changed(name));
    }
    let mut edits = vec![KeyspaceEdit::Ttl(*ttl), KeyspaceEdit::RecordBytesMax(*record_bytes_max)];
    edits.extend((keyspace.name != *name).then(|| KeyspaceEdit::Name(name.clone())));
    edits.extend(marker.close());
    edits.push(if grants.is_some() {
        KeyspaceEdit::Revoke(marker.name())
    } else {
        KeyspaceEdit::Open
    });
    edits.extend(
        grants.iter().flatten().map(|(client, right)| KeyspaceEdit::Grant(client.clone(), *right)),
    );
    Ok(edits)
}

fn add_passwords(passwords: &[StoredPassword], topology: &Topology, plan: &mut Plan) {
    let taken: BTreeSet<Name> =
        topology.passwords().into_iter().map(|password| password.name).collect();
    let missing =
        passwords.iter().filter(|password| topology.password_owner(&password.hash).is_none());
    for StoredPassword { name, hash, created } in missing.cloned() {
        if taken.contains(&name) {
            let detail = format!(
                "password {} of `{name}` was not restored: that client already has a password",
                hash.id()
            );
            plan.actions.push(Action::new("password-kept", detail));
        } else {
            plan.edits.push(Edit::Internal(InternalEdit::Password(PasswordEdit::Create {
                name,
                hash,
                created,
            })));
        }
    }
}

/// The rejection for a keyspace that changed during the restore. It is retryable, because this node may not have seen the
/// previous step yet.
fn changed(name: &Name) -> Rejection {
    let detail = format!(
        "the keyspace for `{name}` was dropped or opened during the restore; repeat the command"
    );
    Rejection::new(Reason::Overtaken, detail)
}
