//! Which keys of a transaction need their stored value. The others get an empty string in its place.
//!
//! Invariant: that placeholder is never shown or written back. A command that ignores the value leaves the cell unchanged, or
//! replaces all of it. Changing only the expiry writes the value, and a type error depends on it.

use bytes::Bytes;

use super::cache::{CacheAction, StoreMode};
use super::{Command, Step};
use crate::mutants::{Mutant, seeded_bug};

/// What a command does with the values of its keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueUse {
    /// It depends only on existence, version and expiry.
    Ignores,
    /// The same, and it cannot fail, so later commands never see the stored value.
    Deletes,
    Uses,
}

impl ValueUse {
    pub(super) fn of_command(words: &[Bytes]) -> Self {
        let returns_old = || words.iter().skip(3).any(|word| word.eq_ignore_ascii_case(b"get"));
        match words.first().and_then(|name| Command::named(name)).map(|command| command.name) {
            Some("del" | "unlink") => Self::Deletes,
            Some("set") if !returns_old() => Self::Ignores,
            Some("expire") if seeded_bug(Mutant::PlaceholderWrittenBack) => Self::Ignores,
            Some(
                "setex" | "psetex" | "setnx" | "mset" | "msetnx" | "exists" | "touch" | "ttl"
                | "pttl" | "expiretime" | "pexpiretime",
            ) => Self::Ignores,
            _ => Self::Uses,
        }
    }

    pub(super) fn of_step(step: &Step) -> Self {
        match step {
            Step::Command(words) => Self::of_command(words),
            // A failed `cas` reports the flags of the stored value.
            Step::Cache(cache) if cache.cas.is_none() => match cache.action {
                CacheAction::Store(StoreMode::Set, ..) => Self::Ignores,
                CacheAction::Delete => Self::Deletes,
                _ => Self::Uses,
            },
            _ => Self::Uses,
        }
    }
}

/// For each of `keys` keys, whether its stored value is used. `uses` has their indices, in the order of the commands.
pub(super) fn used_values(keys: usize, uses: impl Iterator<Item = (usize, ValueUse)>) -> Vec<bool> {
    let mut first = vec![ValueUse::Ignores; keys];
    for (index, value_use) in uses {
        if let Some(undecided @ ValueUse::Ignores) = first.get_mut(index) {
            *undecided = value_use;
        }
    }
    first.into_iter().map(|value_use| value_use == ValueUse::Uses).collect()
}
