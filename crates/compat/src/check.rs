//! `cargo xtask compat`: lists each interface once, and compares it with the baseline of every release.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use atoll_node::request::service::metric_definitions;
use clap::ValueEnum;

use crate::accepted::{self, Accepted};
use crate::baseline::{Baselines, Release, Released};
use crate::interface::Interface;
use crate::languages::{GO, PYTHON, TYPESCRIPT};
use crate::listing::{Facts, Listing};
use crate::programs::Programs;
use crate::{Result, api, flags, probes, release};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Interfaces to check or record [default: all]
    interfaces: Vec<Interface>,
    /// Add the checked-out commit to the baselines, as a release
    #[arg(long)]
    record: bool,
    /// Clean checkout of the release to record [default: this one]
    #[arg(long, value_name = "DIR", requires = "record")]
    sources: Option<PathBuf>,
    /// Directory with the atoll and loadgen to use for flags and probes [default: this build]
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let programs = Programs::find(args.programs)?;
    if args.record {
        return record(&args.interfaces, args.sources.as_deref(), &programs).await;
    }
    let is_all = args.interfaces.is_empty();
    check(if is_all { Interface::value_variants() } else { &args.interfaces }, &programs).await
}

async fn check(interfaces: &[Interface], programs: &Programs) -> Result<()> {
    let baselines = Baselines::of_repository();
    let accepted = Accepted::read()?;
    let mut problems = 0;
    for &interface in interfaces {
        let released = baselines.released(interface)?;
        if !is_available(interface)? {
            continue;
        }
        let differences = compare(interface, &released, programs, &accepted).await?;
        for line in report(interface, &released, &differences, &accepted) {
            eprintln!("  {line}");
            problems += 1;
        }
    }
    if problems > 0 {
        let fix = "docs/internals/compatibility.md lists compatible alternatives";
        return Err(format!("the differences above do not match {}; {fix}", accepted::FILE).into());
    }
    Ok(())
}

fn is_available(interface: Interface) -> Result<bool> {
    match interface {
        Interface::Python => PYTHON.is_available(),
        Interface::Typescript => TYPESCRIPT.is_available(),
        Interface::Go => GO.is_available(),
        Interface::Rust | Interface::Flags | Interface::Metrics | Interface::Probes => Ok(true),
    }
}

/// The differences of `interface` from each of its `released` listings.
async fn compare(
    interface: Interface,
    released: &[Released],
    programs: &Programs,
    accepted: &Accepted,
) -> Result<Vec<Vec<String>>> {
    let checkout = Path::new(".");
    let listings = || released.iter().map(|old| &old.listing);
    let current = match interface {
        Interface::Rust => {
            // An item is listed under a path that the release had, so each release needs its own listing.
            let docs = api::document(checkout)?;
            return Ok(listings().map(|old| old.breaks(&api::describe(&docs, old))).collect());
        }
        Interface::Python => PYTHON.list(checkout)?,
        Interface::Typescript => TYPESCRIPT.list(checkout)?,
        Interface::Go => GO.list(checkout)?,
        Interface::Flags => flags::list(programs).await?,
        Interface::Metrics => metrics(),
        Interface::Probes => {
            let is_compatible = |subject: &str, facts: &Facts| {
                let mut breaks = listings().flat_map(|old| old.breaks_of(subject, facts));
                breaks.all(|line| accepted.contains(interface, &line))
            };
            probes::list(programs, &is_compatible).await?
        }
    };
    Ok(differences(released, &current))
}

fn differences(released: &[Released], current: &Listing) -> Vec<Vec<String>> {
    released.iter().map(|old| old.listing.breaks(current)).collect()
}

/// Prints a summary for each release, and returns the problems.
fn report(
    interface: Interface,
    released: &[Released],
    differences: &[Vec<String>],
    accepted: &Accepted,
) -> Vec<String> {
    let name = interface.name();
    for (Released { commit, listing }, found) in released.iter().zip(differences) {
        let known = found.iter().filter(|line| accepted.contains(interface, line)).count();
        let (facts, breaks) = (listing.size(), found.len() - known);
        eprintln!("{name} of {commit:.8}: {facts} facts, {breaks} broken, {known} accepted");
    }
    accepted.problems(interface, &differences.iter().flatten().cloned().collect())
}

async fn record(named: &[Interface], sources: Option<&Path>, programs: &Programs) -> Result<()> {
    let baselines = Baselines::of_repository();
    let checkout = sources.unwrap_or(Path::new("."));
    let commit = release::checked_out(checkout)?;
    let releases = baselines.releases()?;
    let known = releases.iter().find(|release| release.commit == commit);
    let interfaces = to_record(named, known).ok_or_else(|| {
        let fix = "record all interfaces, or name a checkout of a release with --sources DIR";
        format!("{commit:.8} is not a release yet; {fix}")
    })?;
    if interfaces.contains(&Interface::Flags) || interfaces.contains(&Interface::Probes) {
        release::check_programs(programs, &commit).await?;
    }
    let mut listings = BTreeMap::new();
    for interface in interfaces {
        let listing = match interface {
            Interface::Rust => api::describe(&api::document(checkout)?, &Listing::default()),
            Interface::Python => PYTHON.list(checkout)?,
            Interface::Typescript => TYPESCRIPT.list(checkout)?,
            Interface::Go => GO.list(checkout)?,
            Interface::Flags => flags::list(programs).await?,
            Interface::Metrics if sources.is_some() && known.is_some() => {
                eprintln!("metrics: unchanged, because they cannot be read from another checkout");
                continue;
            }
            Interface::Metrics => metrics(),
            Interface::Probes => probes::record(programs).await?,
        };
        eprintln!("{} of {commit:.8}: {} facts", interface.name(), listing.size());
        listings.insert(interface, listing);
    }
    baselines.record(&commit, listings)?;
    eprintln!("recorded {commit:.8}");
    Ok(())
}

/// The `named` interfaces, by default those of the `known` release. A new release needs all; `None` if only some are named.
fn to_record(named: &[Interface], known: Option<&Release>) -> Option<Vec<Interface>> {
    let all = Interface::value_variants().iter().copied();
    match known {
        Some(release) if named.is_empty() => {
            Some(all.filter(|interface| release.has(*interface)).collect())
        }
        Some(_) => Some(named.to_vec()),
        None => {
            let is_all = named.is_empty() || all.clone().all(|needed| named.contains(&needed));
            is_all.then(|| all.collect())
        }
    }
}

/// All defined metrics. A scrape shows only those that have samples.
fn metrics() -> Listing {
    let mut listing = Listing::default();
    for metric in metric_definitions() {
        let fact = format!("{}: {:?} [{}]", metric.name, metric.kind, metric.unit);
        listing.add(&metric.prometheus_name(), [fact]);
    }
    listing
}

#[cfg(test)]
mod tests {
    use super::{
        Accepted, Baselines, Interface, Listing, ValueEnum, differences, report, to_record,
    };

    /// Only the first release has `--first`, and only the last has `--last`.
    const RELEASES: [&str; 3] =
        ["get\n  --all\n  --first", "get\n  --all", "get\n  --all\n  --last"];

    fn problems(current: &str) -> Vec<String> {
        let (_directory, baselines) = Baselines::with_flags(&RELEASES);
        let released = baselines.released(Interface::Flags).unwrap();
        let differences = differences(&released, &Listing::parse(current));
        report(Interface::Flags, &released, &differences, &Accepted::default())
    }

    #[test]
    fn an_interface_with_the_facts_of_all_releases_passes() {
        assert_eq!(problems("get\n  --all\n  --first\n  --last\n  --new"), [""; 0]);
    }

    #[test]
    fn removing_a_fact_of_only_the_first_release_is_rejected() {
        assert_eq!(problems("get\n  --all\n  --last"), ["get: `--first` is missing"]);
    }

    #[test]
    fn removing_a_fact_of_only_the_last_release_is_rejected() {
        assert_eq!(problems("get\n  --all\n  --first"), ["get: `--last` is missing"]);
    }

    #[test]
    fn a_new_release_records_all_interfaces_and_a_known_one_its_own() {
        let (_directory, baselines) = Baselines::with_flags(&RELEASES);
        let releases = baselines.releases().unwrap();
        assert_eq!(to_record(&[], None).unwrap(), Interface::value_variants());
        assert_eq!(to_record(&[Interface::Go], None), None);
        assert_eq!(to_record(&[], releases.first()).unwrap(), [Interface::Flags]);
        assert_eq!(to_record(&[Interface::Go], releases.first()).unwrap(), [Interface::Go]);
    }
}
