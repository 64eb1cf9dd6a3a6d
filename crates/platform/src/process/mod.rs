//! The process table and inherited signal dispositions, for supervising a command.
//!
//! Linux has both in `/proc`. The fallbacks run `ps` and `sh`.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::{fs, io};

#[cfg(test)]
mod tests;

/// One row of the process table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Process {
    /// Process ID.
    pub id: i32,
    /// The parent's process ID.
    pub parent: i32,
    /// Process group ID.
    pub group: i32,
    /// The state as `ps` shows it: `T` is stopped, and `Z` is a zombie.
    pub state: char,
}

/// Makes this process the parent of its orphaned descendants, and returns whether that succeeded. The fallback never succeeds.
pub fn become_subreaper() -> bool {
    #[cfg(target_os = "linux")]
    if super::USES_LINUX {
        return rustix::process::set_child_subreaper(Some(rustix::process::getpid())).is_ok();
    }
    false
}

/// Lists all visible processes. One that starts or exits during the call may be missing.
///
/// # Errors
/// `/proc` cannot be read, or `ps` fails.
pub fn list() -> io::Result<Vec<Process>> {
    if !super::USES_LINUX {
        return list_with_ps();
    }
    let read = |entry: fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        // The name before the state is in parentheses, and may contain any byte.
        parse(id, String::from_utf8_lossy(&stat).rsplit_once(')')?.1)
    };
    Ok(fs::read_dir("/proc")?.flatten().filter_map(read).collect())
}

/// Returns those of `signals` that this process ignores, such as SIGHUP under `nohup`.
pub fn ignored_signals(signals: &[i32]) -> Vec<i32> {
    let mask = super::read_kernel_file("/proc/self/status").and_then(|status| {
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
        u128::from_str_radix(mask.trim(), 16).ok()
    });
    match mask {
        Some(mask) => {
            signals.iter().copied().filter(|signal| mask >> (signal - 1) & 1 == 1).collect()
        }
        None => ignored_by_shell(Command::new("/bin/sh"), signals).unwrap_or_default(),
    }
}

fn list_with_ps() -> io::Result<Vec<Process>> {
    let ps = Command::new("/bin/ps")
        .args(["-A", "-o", "pid=", "-o", "state=", "-o", "ppid=", "-o", "pgid="])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        // Keeps Ctrl-C and Ctrl-Z away from it.
        .process_group(0)
        .spawn()?;
    let ps_id = ps.id().cast_signed();
    let output = ps.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("ps failed: {}", output.status)));
    }
    let read = |line: &str| {
        let (id, fields) = line.trim_start().split_once(' ')?;
        parse(id.parse().ok().filter(|id| *id != ps_id)?, fields)
    };
    Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(read).collect())
}

/// Parses `STATE PARENT GROUP`.
fn parse(id: i32, fields: &str) -> Option<Process> {
    let mut fields = fields.split_whitespace();
    let state = fields.next()?.chars().next()?;
    let parent = fields.next()?.parse().ok()?;
    let group = fields.next()?.parse().ok()?;
    Some(Process { id, parent, group, state })
}

/// A POSIX shell cannot trap a signal that was ignored when it started.
fn ignored_by_shell(mut shell: Command, signals: &[i32]) -> io::Result<Vec<i32>> {
    let script =
        r#"for signal do trap 'signal=' "$signal"; kill "-$signal" $$; echo "$signal"; done"#;
    let output =
        shell.args(["-c", script, "sh"]).args(signals.iter().map(i32::to_string)).output()?;
    Ok(String::from_utf8_lossy(&output.stdout).lines().flat_map(str::parse).collect())
}
