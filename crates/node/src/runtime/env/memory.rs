//! The memory of this process and its limit, as Linux reports them.
//!
//! The limit is the least of the physical memory and the limits of the process's control group (v1 or v2) and its ancestors.
//! On other systems nothing is known.

use std::path::Path;

/// Where control groups are mounted.
const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Memory figures of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// Resident set size, in bytes.
    pub resident: Option<u64>,
    /// The memory limit, in bytes.
    pub limit: Option<u64>,
}

impl Memory {
    /// The memory use and limit of this process. Reads a few files in `/proc` and `/sys`.
    pub fn of_process() -> Self {
        Self::from_files(&|path| atoll_platform::read_kernel_file(path))
    }

    fn from_files(read: &dyn Fn(&Path) -> Option<String>) -> Self {
        let field = |path: &str, name| kibibytes(&read(Path::new(path))?, name);
        let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
        let limits = groups.lines().filter_map(|line| cgroup_limit(line, read));
        Self {
            resident: field("/proc/self/status", "VmRSS:"),
            limit: limits.chain(field("/proc/meminfo", "MemTotal:")).min(),
        }
    }
}

/// The bytes in a line such as `VmRSS: 1024 kB`.
fn kibibytes(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1_024)
}

/// The least limit of the group in a line of `/proc/self/cgroup` and of its ancestors. In a container the group's own folder
/// may be mounted as the root, which is the last ancestor.
fn cgroup_limit(line: &str, read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
    let (mount, files): (_, &[&str]) = match controllers {
        "" => ("", &["memory.max", "memory.high"]),
        _ if controllers.split(',').any(|name| name == "memory") => {
            ("memory", &["memory.limit_in_bytes"])
        }
        _ => return None,
    };
    let root = Path::new(CGROUP_ROOT).join(mount);
    let folders = Path::new(group.trim_start_matches('/')).ancestors().map(|path| root.join(path));
    let paths = folders.flat_map(|folder| files.iter().map(move |file| folder.join(file)));
    // Without a limit, v2 says `max`, and v1 a number far above the physical memory.
    paths.filter_map(|path| read(&path)?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory(files: &[(&str, &str)]) -> Memory {
        let machine =
            [("/proc/meminfo", "MemTotal:  8 kB\n"), ("/proc/self/status", "VmRSS:\t 2 kB\n")];
        Memory::from_files(&|path| {
            let found = files.iter().chain(&machine).find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_least_limit_counts() {
        assert_eq!(Memory::from_files(&|_| None), Memory::default());
        assert_eq!(memory(&[]), Memory { resident: Some(2_048), limit: Some(8_192) });
        let v2 = [
            ("/proc/self/cgroup", "0::/a/b\n"),
            ("/sys/fs/cgroup/a/b/memory.max", "max\n"),
            ("/sys/fs/cgroup/a/memory.max", "4096\n"),
        ];
        assert_eq!(memory(&v2).limit, Some(4_096));
        let v1 = |limit| {
            let group = ("/proc/self/cgroup", "5:cpu:/other\n4:memory:/docker/id\n");
            memory(&[group, ("/sys/fs/cgroup/memory/memory.limit_in_bytes", limit)]).limit
        };
        assert_eq!(v1("1000\n"), Some(1_000));
        assert_eq!(v1("9223372036854771712\n"), Some(8_192));
    }
}
