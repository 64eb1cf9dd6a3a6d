//! `cargo xtask compat`: lists each interface, and compares it with its baseline in `tests/compat/released`.

use std::fs;
use std::path::{Path, PathBuf};

use atoll_node::request::service::metric_definitions;
use clap::ValueEnum;

use crate::listing::Listing;
use crate::programs::Programs;
use crate::{Result, api, flags, probes, python, release};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Interfaces to check [default: all]
    interfaces: Vec<Interface>,
    /// Replace the baselines. Without a list of interfaces, also record HEAD as the release
    #[arg(long)]
    record: bool,
    /// Directory with the atoll and loadgen to use for flags and probes [default: this build]
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Interface {
    Rust,
    Python,
    Flags,
    Metrics,
    Probes,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let programs = Programs::find(args.programs)?;
    let is_all = args.interfaces.is_empty();
    let mut breaks = 0;
    for &interface in if is_all { Interface::value_variants() } else { &args.interfaces } {
        let name = format!("{interface:?}").to_lowercase();
        let path = format!("tests/compat/released/{name}.txt");
        if args.record {
            fs::write(&path, list(interface, &programs, None).await?.to_string())?;
            eprintln!("{name}: wrote {path}");
        } else if interface != Interface::Python || python::is_available() {
            let text = fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
            let released = Listing::parse(&text);
            let found = released.breaks(&list(interface, &programs, Some(&released)).await?);
            eprintln!("{name}: {} of {} released facts are broken", found.len(), released.size());
            found.iter().for_each(|line| eprintln!("  {line}"));
            breaks += found.len();
        }
    }
    if args.record && is_all {
        release::record()?;
    }
    if breaks > 0 {
        let commit = release::commit()?;
        let fix = "docs/internals/compatibility.md lists compatible alternatives";
        return Err(format!("these changes break users of release {commit:.8}; {fix}").into());
    }
    Ok(())
}

/// Lists `interface` for a comparison with `released`, or else as a new baseline.
async fn list(
    interface: Interface,
    programs: &Programs,
    released: Option<&Listing>,
) -> Result<Listing> {
    match (interface, released) {
        (Interface::Rust, _) => api::list(released.unwrap_or(&Listing::default())),
        (Interface::Python, _) => python::list(Path::new("bindings/python/atoll")),
        (Interface::Flags, _) => flags::list(programs).await,
        (Interface::Metrics, _) => Ok(metrics()),
        (Interface::Probes, Some(released)) => probes::list(programs, released).await,
        (Interface::Probes, None) => probes::record(programs).await,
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
