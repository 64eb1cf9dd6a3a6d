//! `atoll demo`: the tour, by [`crate::demo`]. It prints by itself; here its end becomes an exit code.

use clap::{ArgAction, Args};

use super::exit::Error;
use super::flags::flag;
use super::output::Console;
use crate::demo::{Show, run};

/// See what Atoll does, in two minutes: three datacenters, an ocean, a disaster
#[derive(Debug, Args)]
pub(super) struct DemoArgs {
    /// Run the three-minute autoscaling demo: traffic grows tenfold and falls again
    #[arg(long = "scale", action = ArgAction::SetTrue, value_parser = flag(Show::Tour, Show::Scaling))]
    show: Show,
}

/// `atoll demo`.
pub(super) async fn demo(args: DemoArgs, console: &mut Console) -> Result<(), Error> {
    let (out, _) = console.writers();
    run(args.show, out).await.map(drop).map_err(Error::Demo)
}
