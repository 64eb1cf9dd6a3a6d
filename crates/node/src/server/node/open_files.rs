//! Raises the process's limit on open files. The engine keeps every table and value file open.
//!
//! Systems hand out a low soft limit for the sake of programs that use `select`, and a high hard one for those that raise
//! it. A node raises it as far as it may.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The lowest recommended limit on open files. With 16 MiB tables and 64 MiB value files, it covers about 100 GiB of data plus
/// connections.
const OPEN_FILES_MIN: u64 = 4_096;

/// The soft limit that macOS always accepts. It may report an unlimited hard limit and still refuse that.
const DARWIN_OPEN_MAX: u64 = 10_240;

/// How to change the soft limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    /// It already equals the hard limit.
    Keep,
    /// Raise it to the hard limit; `None` means unlimited.
    Raise(Option<u64>),
}

/// Raises the soft limit to the hard limit, and warns if it is still low.
pub(super) fn raise_open_files() {
    let found = getrlimit(Resource::Nofile);
    if let Plan::Raise(to) = plan(&found) {
        let set = |current| setrlimit(Resource::Nofile, Rlimit { current, ..found });
        let raised = set(to).or_else(|_| set(found.current.max(Some(DARWIN_OPEN_MAX))));
        let (from, to) = (shown(found.current), shown(getrlimit(Resource::Nofile).current));
        match raised {
            Ok(()) => tracing::info!(from, to, "limit on open files raised"),
            Err(error) => tracing::warn!(from, to, %error, "limit on open files not raised"),
        }
    }
    let limit = getrlimit(Resource::Nofile).current;
    if is_low(limit) {
        tracing::warn!(
            limit = shown(limit),
            wanted = OPEN_FILES_MIN,
            "the limit on open files is low: every table and value file is one; raise the hard limit (ulimit -Hn, \
             LimitNOFILE=)"
        );
    }
}

fn plan(found: &Rlimit) -> Plan {
    if found.current == found.maximum { Plan::Keep } else { Plan::Raise(found.maximum) }
}

fn is_low(limit: Option<u64>) -> bool {
    limit.is_some_and(|limit| limit < OPEN_FILES_MIN)
}

fn shown(limit: Option<u64>) -> String {
    limit.map_or_else(|| "unlimited".to_owned(), |limit| limit.to_string())
}

#[cfg(test)]
mod tests {
    use rustix::process::{Resource, Rlimit, getrlimit};

    use super::{Plan, is_low, plan, raise_open_files};

    #[test]
    fn the_soft_limit_follows_the_hard_one() {
        let rows = [
            ((Some(1_024), Some(1_048_576)), Plan::Raise(Some(1_048_576))),
            ((Some(1_024), None), Plan::Raise(None)),
            ((Some(1_024), Some(1_024)), Plan::Keep),
            ((None, None), Plan::Keep),
        ];
        for ((current, maximum), expected) in rows {
            let found = Rlimit { current, maximum };
            assert_eq!(plan(&found), expected, "{found:?}");
        }
    }

    #[test]
    fn low_limits_are_distinguished_from_sufficient_ones() {
        let rows = [(Some(0), true), (Some(4_095), true), (Some(4_096), false), (None, false)];
        for (limit, expected) in rows {
            assert_eq!(is_low(limit), expected, "{limit:?}");
        }
    }

    #[test]
    fn this_process_is_raised_and_a_second_time_changes_nothing() {
        for _ in 0..2 {
            raise_open_files();
            let found = getrlimit(Resource::Nofile);
            assert_eq!(found.current, found.maximum);
        }
    }
}
