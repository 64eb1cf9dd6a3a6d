//! `cargo xtask compat`: lists each interface once, and compares it with the baseline of every release.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use atoll_node::request::service::metric_definitions;
use clap::ValueEnum;

use crate::accepted::{self, Accepted};
use crate::baseline::Baselines;
use crate::interface::Interface;
use crate::listing::{Facts, Listing};
use crate::programs::Programs;
use crate::{Result, api, flags, probes, python, release};

const PYTHON_PACKAGE: &str = "bindings/python/atoll";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Interfaces to check or record [default: all]
    interfaces: Vec<Interface>,
    /// Generate the baselines of the checked-out commit, and add it to the releases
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
    let is_all = args.interfaces.is_empty();
    let interfaces = if is_all { Interface::value_variants() } else { &args.interfaces };
    if args.record {
        record(interfaces, args.sources.as_deref(), &programs).await
    } else {
        check(interfaces, &programs).await
    }
}

async fn check(interfaces: &[Interface], programs: &Programs) -> Result<()> {
    let baselines = Baselines::of_repository();
    let releases = baselines.releases()?;
    let accepted = Accepted::read()?;
    let mut problems = 0;
    for &interface in interfaces {
        let name = interface.name();
        let released = releases.iter().map(|commit| baselines.listing(commit, &name));
        let released = released.collect::<Result<Vec<_>>>()?;
        if interface == Interface::Python && !python::is_available()? {
            continue;
        }
        let differences = compare(interface, &released, programs, &accepted).await?;
        for ((commit, listing), found) in releases.iter().zip(&released).zip(&differences) {
            let known = found.iter().filter(|line| accepted.contains(interface, line)).count();
            let (facts, breaks) = (listing.size(), found.len() - known);
            eprintln!("{name} of {commit:.8}: {facts} facts, {breaks} broken, {known} accepted");
        }
        for line in accepted.problems(interface, &BTreeSet::from_iter(differences.concat())) {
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

/// The differences of `interface` from each of its `released` listings.
async fn compare(
    interface: Interface,
    released: &[Listing],
    programs: &Programs,
    accepted: &Accepted,
) -> Result<Vec<Vec<String>>> {
    let current = match interface {
        Interface::Rust => {
            // An item is listed under a path that the release had, so each release needs its own listing.
            let docs = api::document(Path::new("."))?;
            return Ok(released.iter().map(|old| old.breaks(&api::describe(&docs, old))).collect());
        }
        Interface::Python => python::list(Path::new(PYTHON_PACKAGE))?,
        Interface::Flags => flags::list(programs).await?,
        Interface::Metrics => metrics(),
        Interface::Probes => {
            let is_compatible = |subject: &str, facts: &Facts| {
                let mut breaks = released.iter().flat_map(|old| old.breaks_of(subject, facts));
                breaks.all(|line| accepted.contains(interface, &line))
            };
            probes::list(programs, &is_compatible).await?
        }
    };
    Ok(released.iter().map(|old| old.breaks(&current)).collect())
}

async fn record(
    interfaces: &[Interface],
    sources: Option<&Path>,
    programs: &Programs,
) -> Result<()> {
    let baselines = Baselines::of_repository();
    let checkout = sources.unwrap_or(Path::new("."));
    let commit = release::checked_out(checkout)?;
    let is_new = !baselines.releases()?.contains(&commit);
    if is_new && interfaces != Interface::value_variants() {
        let fix = "record all interfaces, or name a checkout of a release with --sources DIR";
        return Err(format!("{commit:.8} is not a release yet; {fix}").into());
    }
    if interfaces.contains(&Interface::Flags) || interfaces.contains(&Interface::Probes) {
        release::check_programs(programs, &commit).await?;
    }
    for &interface in interfaces {
        let listing = match interface {
            Interface::Rust => api::describe(&api::document(checkout)?, &Listing::default()),
            Interface::Python => python::list(&checkout.join(PYTHON_PACKAGE))?,
            Interface::Flags => flags::list(programs).await?,
            Interface::Metrics if sources.is_some() && !is_new => {
                eprintln!("metrics: unchanged, because they cannot be read from another checkout");
                continue;
            }
            Interface::Metrics => metrics(),
            Interface::Probes => probes::record(programs).await?,
        };
        baselines.record(&commit, &interface.name(), &listing)?;
        eprintln!("{} of {commit:.8}: recorded {} facts", interface.name(), listing.size());
    }
    baselines.add_release(&commit)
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
