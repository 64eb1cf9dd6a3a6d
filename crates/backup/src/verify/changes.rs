//! Checks the change log: after the anchor of a backup, every object must have its predecessor and be readable.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;

use super::{VerifyReport, mark_damage};
use crate::chain::READS_IN_FLIGHT;
use crate::error::Error;
use crate::format::Anchor;
use crate::format::changes::Link;
use crate::host::Event;
use crate::repository::Repository;
use crate::timestamp::format_time;

/// An object that a restore may read.
struct Needed {
    link: Link,
    bytes: u64,
    lacks_predecessor: bool,
}

/// Checks the objects from `anchors` on, and reads a random `percent` of them. Their problems name no backup.
pub(super) async fn verify(
    repository: &Repository,
    anchors: &[Anchor],
    percent: u8,
    report: &mut VerifyReport,
) -> Result<(), Error> {
    if anchors.is_empty() {
        return Ok(());
    }
    let listed = needed(repository, anchors).await?;
    let mut sample: Vec<_> = listed.values().collect();
    sample.sort_by_cached_key(|_| repository.host.random());
    sample.truncate((listed.len() * usize::from(percent)).div_ceil(100));
    let bytes: u64 = sample.iter().map(|object| object.bytes).sum();
    report.objects += listed.len();
    report.read_objects += sample.len();
    report.read_bytes += bytes;
    repository.host.report(Event::Begin(bytes));
    let mut failed = VerifyReport::default();
    for objects in sample.chunks(READS_IN_FLIGHT) {
        let results = join_all(objects.iter().map(|object| read(repository, object))).await;
        for (object, result) in objects.iter().zip(results) {
            result.or_else(|error| failed.add(object.link.name(), error, Vec::new()))?;
        }
    }
    // A prune may have run meanwhile, and a listing can miss an object that is written during it.
    let remaining = needed(repository, anchors).await?;
    failed.problems.retain(|problem| remaining.contains_key(&problem.object));
    report.problems.extend_from_slice(&failed.problems);
    let mut damaged = BTreeSet::from_iter(failed.problems.iter().map(|problem| &problem.object));
    for (name, object) in &remaining {
        if object.lacks_predecessor
            && listed.get(name).is_some_and(|object| object.lacks_predecessor)
        {
            damaged.insert(name);
            let Link { chain, previous, .. } = object.link.clone();
            let name = format!("changes/{chain}/{:016}-*", previous.as_micros());
            let error = Error::damaged(
                &name,
                format!("with the changes up to {} is missing", format_time(previous)),
            );
            report.add(name, error, Vec::new())?;
        }
    }
    let sampled: Vec<_> = sample.iter().map(|object| object.link.name()).collect();
    if let Err(error) = mark_damage(repository, &sampled, &damaged).await {
        let notice = format!("the result was not recorded for the follower: {error}");
        repository.host.report(Event::Notice(&notice));
    }
    Ok(())
}

async fn needed(
    repository: &Repository,
    anchors: &[Anchor],
) -> Result<BTreeMap<String, Needed>, Error> {
    let mut needed = BTreeMap::new();
    for (id, chain) in repository.chains().await? {
        let present = anchors
            .iter()
            .filter(|anchor| anchor.chain == id && chain.0.contains_key(&anchor.time));
        let Some(first) = present.map(|anchor| anchor.time).min() else { continue };
        for (_, (link, bytes)) in chain.0.range(first..) {
            let lacks_predecessor = link.previous > first && !chain.0.contains_key(&link.previous);
            needed.insert(
                link.name(),
                Needed { link: link.clone(), bytes: *bytes, lacks_predecessor },
            );
        }
    }
    Ok(needed)
}

async fn read(repository: &Repository, Needed { link, bytes, .. }: &Needed) -> Result<(), Error> {
    let changes = repository.read_changes(link).await?;
    repository.host.report(Event::Advance { units: *bytes, bytes: *bytes });
    if changes.pages().any(|page| page.is_none()) {
        return Err(link.malformed());
    }
    Ok(())
}
