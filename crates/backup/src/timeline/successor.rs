//! A name that has passed to another keyspace since its newest backup. A plain restore could mean either keyspace.
//!
//! A successor that a restore created continues the saved keyspace. Nothing records that, but an ID derives from the name and the settings
//! at creation. So such a successor has the saved settings, and an ID that none of its names yields: it was created under a temporary one.

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{DEFAULT_RECORD_BYTES_MAX, Keyspace};

use super::{Span, Timeline};
use crate::error::Error;
use crate::format::Manifest;
use crate::timestamp::format_time;

/// The highest [number](Keyspace::numbered) that is tried for a reused name: one for each keyspace that a cluster can have.
const REUSES_MAX: u16 = 1_024;

impl Timeline {
    /// Fails if `chosen` and `backup` have unrelated keyspaces called `name`, and `chosen` lacks the saved one.
    pub(super) fn check_successor(
        &self,
        chosen: &Manifest,
        backup: &Manifest,
        name: &Name,
    ) -> Result<(), Error> {
        let (Some(successor), Some(saved)) = (chosen.keyspace(name), backup.keyspace(name)) else {
            return Ok(());
        };
        let (successor, saved) = (&successor.definition, &saved.definition);
        if chosen.keyspace_by_id(saved.id).is_some() {
            return Ok(());
        }
        let mut spans = self.spans();
        spans.retain(|span| span.branch.header.catalog.is_of_cluster_of(chosen));
        let mut own = spans.iter().filter(|span| span.feed.keyspace == successor.id);
        if has_same_settings(successor, saved)
            && !own.any(|span| was_created_as(successor, span.name))
        {
            return Ok(());
        }
        spans.retain(|span| span.feed.keyspace == saved.id && span.name == name);
        let last = spans.iter().filter_map(Span::period).map(|period| *period.end()).max();
        let id = &backup.id;
        let mut error = Error::invalid(
            format!(
                "keyspace `{name}` was dropped or renamed after backup {id}, and another keyspace got its name; nothing was restored"
            ),
            format!("for the earlier keyspace as it was saved, add --backup {id}"),
        );
        error.fixes.extend(last.map(|time| {
            format!("for the earlier keyspace with its changes, add --at {}", format_time(time))
        }));
        Err(error.and_fix("for the later keyspace, add --at latest"))
    }
}

fn has_same_settings(left: &Keyspace, right: &Keyspace) -> bool {
    left.replication_factor == right.replication_factor
        && left.conflict == right.conflict
        && left.ttl == right.ttl
        && left.record_bytes_max == right.record_bytes_max
}

/// Whether `name` yields the ID of `keyspace`, with the present or the default TTL and size limit.
fn was_created_as(keyspace: &Keyspace, name: &Name) -> bool {
    let Ok(grouping) = keyspace.id.grouping() else { return true };
    let is_origin = |first: Keyspace| {
        let id = first.derive_grouped_id(grouping);
        let id = if keyspace.id.is_serial() { id.to_serial() } else { id };
        id == keyspace.id
            || (2..=REUSES_MAX).any(|number| first.numbered(number, grouping).id == keyspace.id)
    };
    [keyspace.ttl, None].into_iter().any(|ttl| {
        [keyspace.record_bytes_max, DEFAULT_RECORD_BYTES_MAX].into_iter().any(|record_bytes_max| {
            is_origin(Keyspace { name: name.clone(), ttl, record_bytes_max, ..keyspace.clone() })
        })
    })
}
