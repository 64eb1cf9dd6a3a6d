//! Measures the wall and CPU time of a shell command.
//!
//! Several commands run at once, and the standard library does not report the resource usage of one child. The shell's `times` does.
//! It includes all descendants that were waited for.

use std::fmt::{self, Display, Formatter};
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

/// Times in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Times {
    pub(crate) wall: f64,
    pub(crate) cpu: f64,
}

/// A command that has ended.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) passed: bool,
    /// Its stdout and stderr.
    pub(crate) output: String,
    pub(crate) times: Times,
}

/// A shell for [`run`]. In `line`, `"$@"` stands for the arguments that the caller adds.
pub(crate) fn shell(line: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("( {line} ) >&2; code=$?; times; exit $code"), "sh"]);
    shell
}

/// Runs a [`shell`]. Its output goes to the file `log`, because a leftover process would keep a pipe open.
pub(crate) fn run(shell: &mut Command, log: &Path) -> Finished {
    let mut attempt = || -> io::Result<Finished> {
        let started = now();
        let ended = shell.stdin(Stdio::null()).stderr(File::create(log)?).output()?;
        let wall = started.elapsed().as_secs_f64();
        Ok(Finished {
            passed: ended.status.success(),
            output: String::from_utf8_lossy(&std::fs::read(log)?).into_owned(),
            times: Times { wall, cpu: cpu_seconds(&String::from_utf8_lossy(&ended.stdout)) },
        })
    };
    attempt().unwrap_or_else(|error| Finished {
        passed: false,
        output: format!("cannot run a shell with the log {}: {error}", log.display()),
        times: Times::default(),
    })
}

/// The sum of the durations that `times` prints, such as `1m2.50s`.
pub(crate) fn cpu_seconds(times: &str) -> f64 {
    let seconds = |word: &str| {
        let (minutes, seconds) = word.strip_suffix('s')?.split_once('m')?;
        Some(minutes.parse::<f64>().ok()? * 60.0 + seconds.replace(',', ".").parse::<f64>().ok()?)
    };
    times.split_whitespace().filter_map(seconds).sum()
}

#[expect(clippy::disallowed_methods, reason = "a developer's tool may time itself")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

impl Times {
    /// Splits a line that starts with displayed times.
    pub(crate) fn parse(line: &str) -> Option<(Self, &str)> {
        let (wall, rest) = line.split_once(" s wall ")?;
        let (cpu, rest) = rest.split_once(" s CPU ")?;
        Some((Self { wall: wall.trim().parse().ok()?, cpu: cpu.trim().parse().ok()? }, rest.trim()))
    }
}

impl Display for Times {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{:7.1} s wall {:7.1} s CPU", self.wall, self.cpu)
    }
}
