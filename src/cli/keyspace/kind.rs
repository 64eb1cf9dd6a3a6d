//! `--kind`, for every command that creates a keyspace.

use std::collections::BTreeMap;

use atoll_client::KeyspaceDefinition;
use atoll_client::admin::{KeyspaceId, KeyspaceSettings};
use atoll_protocol::ids::Name;
use atoll_protocol::types::Kind;
use atoll_protocol::units::is_word;

use crate::cli::exit::Error;

/// The values of `--kind` in help texts.
pub(in crate::cli) const NAMES: &str = "siblings|lww|merged|serial";

pub(in crate::cli) fn parse(text: &str) -> Result<Kind, &'static str> {
    [Kind::Siblings, Kind::Lww, Kind::Merged, Kind::Serial]
        .into_iter()
        .find(|kind| is_word(text, kind.name()))
        .ok_or("it is not a kind of keyspace: write `siblings`, `lww`, `merged` or `serial`")
}

/// The kind of `keyspace`, which also depends on a setting.
pub(in crate::cli) fn of(
    keyspace: &KeyspaceDefinition,
    settings: &BTreeMap<KeyspaceId, KeyspaceSettings>,
) -> Kind {
    Kind::of(keyspace, settings.get(&keyspace.id))
}

/// Fails if the existing keyspace `name` is not of the `wanted` kind.
pub(in crate::cli) fn check(name: &Name, found: Kind, wanted: Kind) -> Result<(), Error> {
    if found == wanted {
        return Ok(());
    }
    let [found, wanted] = [found, wanted].map(Kind::name);
    Err(Error::usage(
        format!("keyspace `{name}` is of the kind {found}, not {wanted}, and that is permanent"),
        format!("use --kind {found}, or name a new keyspace"),
    ))
}
