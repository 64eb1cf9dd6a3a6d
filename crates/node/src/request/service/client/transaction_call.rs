//! The two calls that run a transaction, and what admission needs to know about them without their payload.

use atoll_protocol::ids::Name;
use atoll_protocol::topology::Right;
use atoll_protocol::transaction::{KEYSPACES_MAX, RunAcross, RunTransaction};
use atoll_protocol::wire::Invalid;

use super::admission::Requirements;
use crate::request::grants::KeyspaceUse;

/// A client's transaction in one keyspace, or in several.
pub(super) enum TransactionCall {
    Single(RunTransaction),
    Across(RunAcross),
}

impl TransactionCall {
    /// The highest right that it names.
    pub(super) fn right(&self) -> Right {
        match self {
            Self::Single(call) => call.right,
            Self::Across(call) => {
                call.keyspaces.iter().map(|(_, right)| *right).fold(Right::Read, Right::max)
            }
        }
    }

    /// The number of operations that it announces.
    pub(super) fn count(&self) -> usize {
        match self {
            Self::Single(call) => call.keys.into(),
            Self::Across(call) => call.places.len(),
        }
    }

    /// The grants that it needs.
    ///
    /// # Errors
    /// Its list of keyspaces is malformed.
    pub(super) fn requirements(&self) -> Result<Requirements, Invalid> {
        let call = match self {
            Self::Single(call) => return Ok(Requirements::data(&call.keyspace, call.right, None)),
            Self::Across(call) => call,
        };
        let invalid = |detail: String| Err(Invalid::Message { detail });
        let (keyspaces, count) = (&call.keyspaces, call.keyspaces.len());
        let Some((first, right)) =
            keyspaces.first().filter(|_| (2..=KEYSPACES_MAX).contains(&count))
        else {
            return invalid(format!(
                "a transaction across keyspaces uses 2 to {KEYSPACES_MAX} of them, not {count}"
            ));
        };
        // Under two indices, one key could have two operations.
        let is_repeated =
            |name: &&Name| keyspaces.iter().filter(|(other, _)| other == *name).count() > 1;
        if let Some(name) = keyspaces.iter().map(|(name, _)| name).find(is_repeated) {
            return invalid(format!(
                "the transaction lists the keyspace `{name}` twice; list it once"
            ));
        }
        if let Some(index) = call.places.iter().position(|place| usize::from(*place) >= count) {
            return invalid(format!(
                "the keyspace of operation {index} is not in the transaction's list"
            ));
        }
        let mut requirements = Requirements::data(first, *right, None);
        requirements.uses = uses_of(call);
        Ok(requirements)
    }
}

/// The operations of `call` in each of its keyspaces.
pub(super) fn uses_of(call: &RunAcross) -> Vec<KeyspaceUse> {
    let used = |(place, (keyspace, right)): (usize, &(Name, Right))| {
        let count = call.places.iter().filter(|own| usize::from(**own) == place).count();
        KeyspaceUse {
            keyspace: keyspace.clone(),
            right: Right::Write.min(*right),
            count: u32::try_from(count).unwrap_or(u32::MAX),
        }
    };
    call.keyspaces.iter().enumerate().map(used).collect()
}

#[cfg(test)]
mod tests {
    use atoll_protocol::wire::from_json;
    use serde_json::json;

    use super::*;

    fn across(keyspaces: &[(&str, Right)], places: &[u8]) -> TransactionCall {
        let id = "01890a5d-ac96-774b-bcce-b302099a8057";
        let call = json!({"keyspaces": keyspaces, "places": places, "id": id});
        TransactionCall::Across(from_json(&call.to_string()).unwrap())
    }

    #[test]
    fn each_keyspace_has_its_own_right_and_count() {
        let call = across(&[("stock", Right::Read), ("orders", Right::Write)], &[1, 0, 1]);
        assert_eq!((call.right(), call.count()), (Right::Write, 3));
        let uses = call.requirements().unwrap().uses;
        let uses: Vec<_> =
            uses.iter().map(|used| (used.keyspace.as_str(), used.right, used.count)).collect();
        assert_eq!(uses, [("stock", Right::Read, 1), ("orders", Right::Write, 2)]);
    }

    #[test]
    fn a_malformed_list_of_keyspaces_is_refused() {
        let cases = [
            ([].as_slice(), 0, "not 0"),
            (&["a"], 0, "not 1"),
            (&["a", "b", "c", "d", "e"], 0, "not 5"),
            (&["a", "b", "a"], 0, "`a` twice"),
            (&["a", "b"], 2, "operation 1"),
        ];
        for (names, place, words) in cases {
            let keyspaces: Vec<_> = names.iter().map(|name: &&str| (*name, Right::Write)).collect();
            let refusal = across(&keyspaces, &[0, place]).requirements().err().unwrap();
            assert!(refusal.to_string().contains(words), "{refusal}");
        }
    }
}
