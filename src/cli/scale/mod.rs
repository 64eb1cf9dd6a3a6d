//! `atoll scale …`: how datacenters get more and fewer servers with their traffic.
//!
//! Rules and announcements are a part of the topology, so that all but showing them needs the profile's admin certificate. Nodes
//! decide by themselves (`crates/node/src/control/autoscale`).

use std::time::Duration;

use atoll_client::admin::{
    Change, Peak, ScaleEdit, ScaleRules, Scaling, ScalingStatus, TopologyEdit,
};
use atoll_client::{Client, Role};
use atoll_node::runtime::env::RealEnv;
use atoll_protocol::ids::Name;
use atoll_protocol::units::parse_positive_span;
use clap::{Args, Subcommand};

use super::common::ReachArgs;
use super::context::connect;
use super::exit::Error;
use super::output::Console;

mod outlook;
mod status;
mod when;

use when::parse_moment;

/// How long announced traffic lasts, if nothing else is said.
const PEAK: &str = "2h";

/// Show and change how datacenters get more and fewer servers with their traffic
#[derive(Debug, Args)]
pub(super) struct ScaleArgs {
    #[command(subcommand)]
    command: What,
}

/// What to do with it.
#[derive(Debug, Subcommand)]
enum What {
    /// Show each datacenter's utilization, and recent scaling changes with their reasons
    Status(ReachArgs),
    /// Show how many servers higher traffic would need
    Plan(ReachArgs),
    /// Enable autoscaling for a datacenter, or change its policy; needs the profile's admin certificate
    Set(SetArgs),
    /// Announce a traffic peak, so that servers are added in advance; needs the profile's admin certificate
    Announce(AnnounceArgs),
    /// Pause autoscaling until `resume`; needs the profile's admin certificate
    Pause(DcArgs),
    /// Resume autoscaling; needs the profile's admin certificate
    Resume(DcArgs),
}

/// Have a datacenter scale by itself, or change its rules; needs the profile's admin certificate
///
/// What is not named stays as it is. Its nodes need a command that starts and ends servers: `scale.command` in their configuration.
#[derive(Debug, Args)]
struct SetArgs {
    /// Datacenter name
    #[arg(value_name = "DC")]
    name: Name,
    /// Minimum number of servers per rack
    #[arg(long, value_name = "SERVERS")]
    min: Option<u16>,
    /// Maximum number of servers per rack
    #[arg(long, value_name = "SERVERS")]
    max: Option<u16>,
    /// Target p99 latency
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    objective: Option<Duration>,
    /// Lead time until new servers have their data
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_span)]
    lead: Option<Duration>,
    /// Divide all durations of the scaling policy by this factor, for testing
    #[arg(long, value_name = "FACTOR")]
    haste: Option<u32>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// Announce traffic, so that servers come before it; needs the profile's admin certificate
#[derive(Debug, Args)]
struct AnnounceArgs {
    /// Expected traffic as a multiple of the current traffic, such as 4x; `none` cancels all announcements
    #[arg(value_name = "FACTOR", value_parser = parse_times)]
    times: Times,
    /// Start time: a delay (2h), a UTC time of day (18:00) or a timestamp (2027-01-31T18:00:00Z)
    #[arg(value_name = "WHEN", default_value = "0s", value_parser = parse_moment)]
    when: when::Moment,
    /// Duration of the peak
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_positive_span, default_value = PEAK)]
    lasts: Duration,
    /// Datacenter name [default: all datacenters with autoscaling]
    #[arg(long, value_name = "DC")]
    only: Option<Name>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// How much traffic is announced.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Times {
    None,
    Of(f64),
}

/// Which datacenter.
#[derive(Debug, Args)]
struct DcArgs {
    /// Datacenter name [default: all datacenters with autoscaling]
    #[arg(value_name = "DC")]
    name: Option<Name>,
    #[command(flatten)]
    reach: ReachArgs,
}

/// `atoll scale …`.
pub(super) async fn scale(args: ScaleArgs, console: &mut Console) -> Result<(), Error> {
    let reach = match &args.command {
        What::Status(reach) | What::Plan(reach) => reach,
        What::Set(SetArgs { reach, .. })
        | What::Announce(AnnounceArgs { reach, .. })
        | What::Pause(DcArgs { reach, .. })
        | What::Resume(DcArgs { reach, .. }) => reach,
    };
    let role = if matches!(args.command, What::Status(_) | What::Plan(_)) {
        Role::Client
    } else {
        Role::Admin
    };
    let (client, output) = (connect(&reach.connect, role).await?, reach.output.output);
    let topology = client.topology().await.map_err(Error::read)?;
    let status = client.scaling().await.map_err(Error::read)?;
    let edits = match args.command {
        What::Status(_) => Vec::new(),
        What::Plan(_) => {
            client.close().await;
            return outlook::print(topology.scaling(), &status, output, console);
        }
        What::Set(args) => {
            vec![(args.name.clone(), ScaleEdit::Rules(rules(&args, topology.scaling())))]
        }
        What::Announce(args) => announcements(&args, topology.scaling(), &status)?,
        What::Pause(DcArgs { name, .. }) => {
            let why = "an administrator has said so; `atoll scale resume` ends it";
            for_each(name, topology.scaling(), &ScaleEdit::Pause(why.to_owned()))?
        }
        What::Resume(DcArgs { name, .. }) => {
            for_each(name, topology.scaling(), &ScaleEdit::Resume)?
        }
    };
    let scaling = if edits.is_empty() { topology } else { change(&client, edits).await? };
    client.close().await;
    status::print(scaling.scaling(), &status, output, console)
}

async fn change(
    client: &Client,
    edits: Vec<(Name, ScaleEdit)>,
) -> Result<atoll_client::admin::Topology, Error> {
    let edits = edits.into_iter().map(|(dc, edit)| TopologyEdit::Scale { dc, edit });
    let changed = client.change(Change::Edits(edits.collect())).await;
    Ok(changed.map_err(Error::change)?.1)
}

/// The rules that `args` ask for.
fn rules(args: &SetArgs, scaling: &Scaling) -> ScaleRules {
    let present = scaling.of(&args.name).map(|dc| dc.rules).unwrap_or_default();
    ScaleRules {
        objective: args.objective.unwrap_or(present.objective),
        per_rack_min: args.min.unwrap_or(present.per_rack_min),
        per_rack_max: args.max.unwrap_or(present.per_rack_max),
        lead: args.lead.unwrap_or(present.lead),
        haste: args.haste.unwrap_or(present.haste),
    }
}

/// `edit` for `dc`, or for every datacenter that scales by itself.
fn for_each(
    dc: Option<Name>,
    scaling: &Scaling,
    edit: &ScaleEdit,
) -> Result<Vec<(Name, ScaleEdit)>, Error> {
    let dcs: Vec<Name> = match dc {
        Some(dc) => vec![dc],
        None => scaling.dcs().map(|(dc, _)| dc.clone()).collect(),
    };
    if dcs.is_empty() {
        return Err(Error::usage(
            "no datacenter scales by itself",
            "give one its rules first: atoll scale set DC",
        ));
    }
    Ok(dcs.into_iter().map(|dc| (dc, edit.clone())).collect())
}

/// What is announced, in servers: so many times what is needed now.
fn announcements(
    args: &AnnounceArgs,
    scaling: &Scaling,
    status: &[ScalingStatus],
) -> Result<Vec<(Name, ScaleEdit)>, Error> {
    let Times::Of(times) = args.times else {
        return for_each(args.only.clone(), scaling, &ScaleEdit::Withdraw);
    };
    let Some(from) = args.when.after(RealEnv::create().wall()) else {
        return Err(Error::usage("that time has passed", "announce what is to come"));
    };
    let announce = |dc: Name| {
        let demand = status.iter().find(|status| status.dc == dc).and_then(|status| status.demand);
        let Some(demand) = demand else {
            let found = format!("no node of `{dc}` says how busy it is");
            return Err(Error::usage(found, "see `atoll scale status`, and try again"));
        };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            clippy::cast_precision_loss,
            reason = "servers are few"
        )]
        let demand = (demand as f64 * times).ceil() as u64;
        let peak = Peak { from, to: from.after(args.lasts), demand };
        Ok((dc, ScaleEdit::Announce(peak)))
    };
    let dcs = for_each(args.only.clone(), scaling, &ScaleEdit::Withdraw)?;
    dcs.into_iter().map(|(dc, _)| announce(dc)).collect()
}

/// Reads `4x`, or `none`.
fn parse_times(text: &str) -> Result<Times, String> {
    if text == "none" {
        return Ok(Times::None);
    }
    let number = text.strip_suffix(['x', 'X']).and_then(|text| text.parse::<f64>().ok());
    let times = number.filter(|times| times.is_finite() && (0.1..=1_000.0).contains(times));
    times
        .map(Times::Of)
        .ok_or_else(|| "write how many times as much, such as 4x, or `none`".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_is_announced_in_times() {
        assert_eq!(parse_times("4x"), Ok(Times::Of(4.0)));
        assert_eq!(parse_times("1.5X"), Ok(Times::Of(1.5)));
        assert_eq!(parse_times("none"), Ok(Times::None));
        for wrong in ["4", "x", "0x", "-2x", "NaNx", "1e9x"] {
            assert!(parse_times(wrong).is_err(), "{wrong}");
        }
    }
}
