//! Reads process usage and machine information from `/proc`, or with `ps` on systems without it.
//!
//! Invariants
//! - The usage of an exited process is `None`, never zero.

use atoll_platform::{USES_LINUX, read_kernel_file};
use serde::{Deserialize, Serialize};

use crate::measure::Usage;

#[cfg(test)]
mod tests;

/// The machine that a report was made on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Machine {
    pub(crate) host: String,
    pub(crate) system: String,
    pub(crate) kernel: String,
    pub(crate) architecture: String,
    pub(crate) processor: String,
    pub(crate) cores: usize,
    pub(crate) memory_bytes: u64,
}

/// The total CPU time and resident memory of process `pid`, or of this process if `None`.
pub(crate) fn usage(pid: Option<u32>) -> Option<Usage> {
    if !USES_LINUX {
        return usage_from_ps(pid);
    }
    let folder = pid.map_or_else(|| "/proc/self".to_owned(), |pid| format!("/proc/{pid}"));
    let stat = read_kernel_file(format!("{folder}/stat"))?;
    let memory = read_kernel_file(format!("{folder}/statm"))?;
    let ticks = rustix::param::clock_ticks_per_second();
    let page = u64::try_from(rustix::param::page_size()).ok()?;
    parse_usage(&stat, &memory, (ticks, page))
}

fn usage_from_ps(pid: Option<u32>) -> Option<Usage> {
    let mut ps = std::process::Command::new("ps");
    ps.args(["-o", "rss=", "-o", "time=", "-p", &pid.unwrap_or_else(std::process::id).to_string()]);
    let mut usage = parse_ps(str::from_utf8(&ps.output().ok()?.stdout).ok()?)?;
    if pid.is_none() {
        let precise = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
        usage.cpu_seconds = std::time::Duration::try_from(precise).ok()?.as_secs_f64();
    }
    Some(usage)
}

/// Parses resident KiB and a CPU time of the form `[[DAYS-]HOURS:]MINUTES:SECONDS`.
fn parse_ps(line: &str) -> Option<Usage> {
    let (kib, time) = line.trim().split_once(' ')?;
    let parts = time.trim().rsplit([':', '-']).zip([1.0, 60.0, 3_600.0, 86_400.0]);
    let seconds = parts.map(|(part, unit)| Some(part.parse::<f64>().ok()? * unit));
    Some(Usage {
        cpu_seconds: seconds.sum::<Option<f64>>()?,
        memory_bytes: kib.parse::<u64>().ok()? * 1_024,
    })
}

/// Parses `stat` and `statm`, given the clock ticks per second and the page size in bytes.
fn parse_usage(stat: &str, statm: &str, (ticks, page): (u64, u64)) -> Option<Usage> {
    // Skip the process name, which is in parentheses. It may itself contain parentheses, so split at the last one.
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let field = |place: usize| fields.get(place)?.parse::<u64>().ok();
    // `utime` and `stime` are fields 14 and 15 in proc(5), and `fields` starts at field 3.
    let spent = field(11)? + field(12)?;
    let resident: u64 = statm.split_whitespace().nth(1)?.parse().ok()?;
    Some(Usage { cpu_seconds: spent as f64 / ticks as f64, memory_bytes: resident * page })
}

/// Describes this machine for the report.
pub(crate) fn machine() -> Machine {
    let names = rustix::system::uname();
    let text = |name: &std::ffi::CStr| name.to_string_lossy().into_owned();
    let processors = read_kernel_file("/proc/cpuinfo").unwrap_or_default();
    let memory = read_kernel_file("/proc/meminfo").unwrap_or_default();
    let kib: u64 = value_of(&memory, "MemTotal")
        .and_then(|text| text.split_whitespace().next()?.parse().ok())
        .unwrap_or(0);
    Machine {
        host: text(names.nodename()),
        system: text(names.sysname()),
        kernel: text(names.release()),
        architecture: text(names.machine()),
        // Linux reports no model name on ARM.
        processor: value_of(&processors, "model name").unwrap_or(std::env::consts::ARCH).to_owned(),
        cores: std::thread::available_parallelism().map_or(1, usize::from),
        memory_bytes: kib * 1_024,
    }
}

/// The value of the first line `name: value`.
fn value_of<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = text.lines().filter_map(|line| line.split_once(':'));
    pairs.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim())
}
