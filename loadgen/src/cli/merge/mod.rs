//! `merge`: joins the reports of a run's shards, as the controller joins the measurements of its processes.
//!
//! Invariant: the result has each shard exactly once, and is invalid if any shard is.

use std::path::PathBuf;
use std::time::Duration;

use super::args::MergeArgs;
use super::run::deliver;
use super::setup::folder;
use crate::controller::Merge;
use crate::error::Error;
use crate::judge::judge;
use crate::measure::Verification;
use crate::plan::{Plan, Shard};
use crate::report::{self, Report};

#[cfg(test)]
mod tests;

/// The settings that depend on where a shard runs.
const LOCAL_SETTINGS: [&str; 4] = ["shard", "clients", "target", "connections"];

pub(super) fn merge(args: MergeArgs) -> Result<(), Error> {
    let folder = folder(args.output.out, None);
    if report::load(&folder).is_ok_and(|existing| existing.plan.shard.is_some()) {
        return Err(Error::file(folder, "it has the report of a shard; choose another --out"));
    }
    let load = |path: PathBuf| Ok((report::load(&path)?, path));
    let parts = args.reports.into_iter().map(load).collect::<Result<_, Error>>()?;
    deliver(&join(ordered(parts)?), &folder, args.output.output)
}

/// Sorts the reports by shard, if they are all shards of one run.
fn ordered(parts: Vec<(Report, PathBuf)>) -> Result<Vec<Report>, Error> {
    let mut shards: Vec<(Shard, Report, PathBuf)> = Vec::new();
    for (report, path) in parts {
        let Some(shard) = report.plan.shard else {
            return Err(Error::file(
                path,
                "it is not a shard; run each part with --shard I/N and the same --start-at",
            ));
        };
        if let Some((_, first, other)) = shards.first()
            && let Some(difference) = difference(&report, first)
        {
            return Err(Error::file(
                path,
                format!("it belongs to another run than {}: {difference}", other.display()),
            ));
        }
        if let Some((.., other)) = shards.iter().find(|(known, ..)| *known == shard) {
            return Err(Error::file(
                path,
                format!("it is shard {shard}, as is {}; name each shard once", other.display()),
            ));
        }
        shards.push((shard, report, path));
    }
    let count = shards.first().map_or(1, |(shard, ..)| shard.count);
    let missing =
        (1..=count).filter(|number| shards.iter().all(|(shard, ..)| shard.number != *number));
    let problems: Vec<_> = missing
        .map(|number| format!("shard {number}/{count} is missing; add its report"))
        .collect();
    shards.sort_by_key(|(shard, ..)| shard.number);
    if problems.is_empty() {
        Ok(shards.into_iter().map(|(_, report, _)| report).collect())
    } else {
        Err(Error::Usage { problems })
    }
}

fn difference(one: &Report, other: &Report) -> Option<String> {
    let (x, y) = (&one.plan, &other.plan);
    let count = |plan: &Plan| plan.shard.map(|shard| shard.count);
    let same = [
        ("--start-at", x.start_at == y.start_at),
        ("the number of shards", count(x) == count(y)),
        ("the command", x.kind == y.kind),
        ("the length", x.extent == y.extent),
        ("--warmup", x.warmup_seconds == y.warmup_seconds),
        ("the traffic", x.traffic == y.traffic),
        ("--seed", x.seed == y.seed),
        (
            "the kind of target",
            (x.target.protocol(), x.target.answers) == (y.target.protocol(), y.target.answers),
        ),
        ("the version of loadgen", one.version == other.version),
    ];
    let plain =
        same.into_iter().filter(|(_, is_same)| !is_same).map(|(name, _)| format!("{name} differs"));
    let settings = x.differences(y).into_iter().filter(|(name, _)| !LOCAL_SETTINGS.contains(name));
    plain
        .chain(
            settings
                .map(|(name, [own, theirs])| format!("{name} is {own} here, and {theirs} there")),
        )
        .next()
}

fn join(mut parts: Vec<Report>) -> Report {
    let mut intervals = Merge::new(parts.len() as u64);
    for interval in parts.iter_mut().flat_map(|part| std::mem::take(&mut part.intervals)) {
        intervals.add(interval);
    }
    let first = parts.first().expect("a run has at least one shard").clone();
    let mut plan = Plan { processes: first.plan.agents(), shard: None, ..first.plan };
    plan.target.dcs = distinct(&parts, |part| &part.plan.target.dcs);
    plan.target.endpoints = distinct(&parts, |part| &part.plan.target.endpoints);
    let mut report = Report {
        version: first.version,
        commit: first.commit,
        began: first.began,
        began_unix: first.began_unix,
        events: distinct(&parts, |part| &part.events),
        nodes: distinct(&parts, |part| &part.nodes),
        // The nodes count the requests of all shards.
        cluster: parts.iter().find_map(|part| part.cluster.clone()),
        objectives: distinct(&parts, |part| &part.objectives),
        verification: parts
            .iter()
            .filter_map(|part| part.verification.clone())
            .reduce(Verification::plus),
        nodes_up: first.nodes_up,
        shards: parts.iter().map(|part| part.machine.clone()).collect(),
        ..Report::new(plan, intervals.finish(), Duration::ZERO, first.machine)
    };
    report.events.sort_by(|a, b| a.due.total_cmp(&b.due));
    report.verdict = judge(&report);
    report.verdict.invalid.clear();
    for (number, part) in (1..).zip(parts) {
        let reasons = part
            .verdict
            .invalid
            .into_iter()
            .chain(part.interrupted.then(|| "it was interrupted".to_owned()));
        report.verdict.invalid.extend(reasons.map(|reason| format!("shard {number}: {reason}")));
    }
    report
}

fn distinct<T: Clone + PartialEq>(parts: &[Report], of: impl Fn(&Report) -> &Vec<T>) -> Vec<T> {
    let mut found = Vec::new();
    for item in parts.iter().flat_map(of) {
        if !found.contains(item) {
            found.push(item.clone());
        }
    }
    found
}
