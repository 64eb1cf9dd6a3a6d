//! `atoll sim scale`: how many servers given traffic needs, and how fast they answer, without starting any.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use atoll_node::control::autoscale::model::{
    Faults, Outcome, Policy, Scenario, ServerModel, Traffic, TrafficError, simulate,
};
use atoll_protocol::scale::Rules;
use atoll_protocol::units::{parse_positive_span, parse_size};
use clap::{Args, Subcommand};
use serde::Serialize;

use super::common::ReportArg;
use super::exit::Error;
use super::output::{Align, Columns, Console, ReportFormat, brief, millis, span};

/// Longest period in a traffic file. The simulation's run time is proportional to it.
const TRAFFIC_DAYS_MAX: u64 = 366;

/// Simulate a cluster, without starting one
#[derive(Debug, Args)]
pub(super) struct SimArgs {
    #[command(subcommand)]
    command: What,
}

/// What to simulate.
#[derive(Debug, Subcommand)]
enum What {
    /// Simulate an autoscaling datacenter and compare it with one of fixed size
    Scale(ScaleArgs),
}

/// Traffic, servers, and what is wanted.
///
/// Without a file: three days, with ten times as many requests at noon as at midnight.
#[derive(Debug, Args)]
struct ScaleArgs {
    /// Traffic file with lines of SECONDS,REQUESTS_PER_SECOND
    #[arg(value_name = "TRAFFIC.csv")]
    traffic: Option<PathBuf>,
    /// Capacity of one server in requests per second: the throughput of `loadgen run --closed N` divided by the number of servers
    #[arg(long, value_name = "N", default_value_t = 60_000, value_parser = clap::value_parser!(u32).range(1..))]
    server_requests: u32,
    /// p99 latency of an idle cluster
    #[arg(long, value_name = "DURATION", default_value = "4ms", value_parser = parse_positive_span)]
    idle: Duration,
    /// Target p99 latency
    #[arg(long, value_name = "DURATION", default_value = "25ms", value_parser = parse_positive_span)]
    objective: Duration,
    /// Total size of all records, before replication
    #[arg(long, value_name = "SIZE", default_value = "100GiB", value_parser = parse_size)]
    data: u64,
    /// Number of racks in the datacenter
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=16))]
    racks: u8,
    /// Maximum number of servers per rack
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=100))]
    most: u16,
    /// Provisioning time, from requesting a server until it starts
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = parse_positive_span)]
    start: Duration,
    #[command(flatten)]
    output: ReportArg,
}

/// The answer as JSON.
#[derive(Debug, Serialize)]
struct ScaleJson {
    /// Fewest servers in each rack with which requests are never too slow; none if the most are not enough.
    per_rack_min: Option<u16>,
    runs: Vec<RunJson>,
}

/// One way to size the datacenter.
#[derive(Debug, Serialize)]
struct RunJson {
    name: String,
    seconds_over_objective: u64,
    p99_worst_ms: u64,
    node_hours: f64,
    servers_most: usize,
    changes: usize,
    /// All replicas that were copied, in times of the data.
    moved: f64,
}

impl RunJson {
    fn of(name: impl Into<String>, outcome: &Outcome) -> Self {
        let tenths = |number: f64| (number * 10.0).round() / 10.0;
        Self {
            name: name.into(),
            seconds_over_objective: outcome.over.as_secs(),
            p99_worst_ms: millis(outcome.p99_worst),
            node_hours: tenths(outcome.node_hours),
            servers_most: outcome.servers_most,
            changes: outcome.out + outcome.back,
            moved: tenths(outcome.moved),
        }
    }
}

/// `atoll sim …`.
pub(super) fn sim(args: SimArgs, console: &mut Console) -> Result<(), Error> {
    let What::Scale(args) = args.command;
    let scenario = scenario(&args)?;
    let rules = Rules { objective: args.objective, per_rack_max: args.most, ..Rules::default() };
    let run = |policy| simulate(&Scenario { policy, ..scenario.clone() }).unwrap_or_default();
    let mut runs = Vec::new();
    let mut per_rack_min = None;
    for min in 1..=args.most {
        let outcome = run(Policy::Rules(Rules { per_rack_min: min, ..rules }));
        let is_enough = outcome.over.is_zero();
        if min == 1 || is_enough {
            let name = format!("{min} to {} servers in each rack", args.most);
            runs.push(RunJson::of(name, &outcome));
        }
        if is_enough {
            per_rack_min = Some(min);
            break;
        }
    }
    let most = runs.last().map_or(3, |run| run.servers_most).div_ceil(usize::from(args.racks));
    let most = u16::try_from(most).unwrap_or(args.most);
    let name = format!("always {most} in each rack");
    runs.push(RunJson::of(name, &run(Policy::Fixed(most))));
    print(&ScaleJson { per_rack_min, runs }, args.output.output, console)
}

fn scenario(args: &ScaleArgs) -> Result<Scenario, Error> {
    let server = ServerModel {
        requests_max: f64::from(args.server_requests),
        p99_idle: args.idle,
        starts_after: args.start,
        ..ServerModel::default()
    };
    let traffic = match &args.traffic {
        Some(path) => {
            let file = File::open(path).map_err(Error::io(format!("read {}", path.display())))?;
            read_traffic(path, file)?
        }
        None => {
            let high = server.requests_max * 10.0;
            Traffic::days(high / 10.0, high, 3)
        }
    };
    Ok(Scenario {
        seed: 0,
        traffic,
        server,
        racks: usize::from(args.racks),
        data: args.data,
        policy: Policy::Fixed(1),
        faults: Faults::None,
    })
}

fn read_traffic(path: &Path, file: impl Read) -> Result<Traffic, Error> {
    let text = atoll_format::read_traffic_text(file).map_err(|error| Error::Usage {
        what: format!("cannot read {}: {error}", path.display()),
        fixes: Vec::new(),
    })?;
    let traffic = Traffic::parse(&text).map_err(|error| invalid_traffic(path, &text, &error))?;
    if traffic.span() > Duration::from_hours(24 * TRAFFIC_DAYS_MAX) {
        let what =
            format!("{} covers more than the limit of {TRAFFIC_DAYS_MAX} days", path.display());
        return Err(Error::usage(
            what,
            "check that the times are in seconds, or use a shorter period",
        ));
    }
    Ok(traffic)
}

fn invalid_traffic(path: &Path, text: &str, error: &TrafficError) -> Error {
    let mut what = format!("{}: {error}", path.display());
    let mut fixes =
        vec!["write two plain numbers per line, such as `60,1500`; the first may be a Unix time"];
    if let TrafficError::Line(number) = error
        && let Some(line) = text.lines().flat_map(|line| line.split('\r')).nth(number - 1)
    {
        what = format!("{what}: `{}`", brief(line.as_bytes()));
        fixes.push("remove thousands separators; `1,500` is ambiguous, and so is `1.500` between semicolons");
        fixes
            .push("if there are other numeric columns, add a header with `seconds` and `requests`");
    }
    Error::Usage { what, fixes: fixes.into_iter().map(str::to_owned).collect() }
}

fn print(answer: &ScaleJson, output: ReportFormat, console: &mut Console) -> Result<(), Error> {
    if output == ReportFormat::Json {
        return console.json(answer);
    }
    let mut table = Columns::new(&[
        ("SERVERS", Align::Left),
        ("TOO SLOW", Align::Right),
        ("WORST P99", Align::Right),
        ("NODE HOURS", Align::Right),
        ("MOST", Align::Right),
        ("CHANGES", Align::Right),
        ("DATA MOVED", Align::Right),
    ]);
    for run in &answer.runs {
        table.row([
            run.name.clone(),
            span(Duration::from_secs(run.seconds_over_objective)),
            format!("{}ms", run.p99_worst_ms),
            format!("{:.1}", run.node_hours),
            run.servers_most.to_string(),
            run.changes.to_string(),
            format!("{:.1} ×", run.moved),
        ]);
    }
    console.data(table.render(0))?;
    console.data(match answer.per_rack_min {
        Some(min) => {
            format!("{min} in each rack are enough at any time for this traffic to be served")
        }
        None => "these are not enough servers: allow --most more, or larger ones".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::exit::message;

    fn read(file: impl Read) -> Result<Traffic, String> {
        read_traffic(Path::new("traffic.csv"), file).map_err(|error| message(&error))
    }

    #[test]
    fn traffic_is_read_as_other_programs_write_it() {
        let expected = read(&b"0,5\n60,7\n"[..]).unwrap();
        for text in [
            "\u{feff}0,5\n60,7\n",
            "\"seconds\",\"requests\"\r\n\"0\",\"5\"\r\n\"60\",\"7\"\r\n",
            "sep=;\rtime;rate;\r0;5;\r60;7;\r;;\r",
            "0,5,night; calm\n60,7,\"day,\n90,1\"\n,,\n",
            "seconds;requests\n0,0;5,0\n60;7,00\n",
            "0,\"5,0\"\n60,7",
            "\"requests\" | \"seconds\"\n5 | \"0\"\n\n7 | 60\n",
            "0\t5\n60\t7\n",
            ",Requests per second,errors,Time\n0,5,1,0\n1,7,2,60\n",
            "1798300800,5\n1798300860,7\n",
            "1798300800000,5\n1798300860000,7\n",
        ] {
            assert_eq!(read(text.as_bytes()).unwrap(), expected, "{text}");
            let utf16 = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
            let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(read(&utf16[..]).unwrap(), expected, "{text}");
        }
        assert_eq!(read(&b"Z\xfcrich\n0,5,fr\xfch\n60,7,\0\n"[..]).unwrap(), expected);
    }

    #[test]
    fn bad_or_oversized_traffic_is_refused() {
        assert!(read(&b"0,many\n1,5\n2,5\n"[..]).unwrap_err().contains("line 1"));
        assert!(read(&b"0,5\n1798300800,5\n"[..]).unwrap_err().contains("366 days"));
        assert!(read(&b"0;20.000\n1;5\n"[..]).unwrap_err().contains("thousands"));
        for text in ["0;5\n1;20,000", "0,5\n1,20,000", "0,5\n1,\"20,000\"", "0,5\n1,5,\"a\n2,5"] {
            assert!(read(text.as_bytes()).unwrap_err().contains("line 2"), "{text}");
        }
        assert!(read(&b"0,5\n\n\n1,1\xa0500\n"[..]).unwrap_err().contains("line 4"));
        assert!(read(&b"time,rate,note\n0,5\n1, \"1,500\"\n"[..]).unwrap_err().contains("line 3"));
        assert!(read(&b"\x000\0,\x005\0\n"[..]).unwrap_err().contains("line 1 has a zero byte"));
        assert!(read(std::io::repeat(b'0')).unwrap_err().contains("exceeds the limit"));
    }
}
