//! The text of an error.
//!
//! The first line says what happened, the indented ones why and what to do. What lower layers said stays word for word; a
//! line is added where their text does not say what to do.
//!
//! Invariants
//! - A failed write always says whether it may have been applied, and only once.

use atoll_client::admin::{Rejection, RejectionReason};
use atoll_client::{
    Error as ClientError, ErrorCode, ErrorKind, Failure, Level, ProfileError, Tried,
};
use atoll_node::server::config::ConfigError;
use atoll_node::server::node::StartError;

use super::{Error, Intent};

/// The text for stderr, several lines, without a newline at the end.
pub(crate) fn message(error: &Error) -> String {
    let (what, more) = parts(error);
    let mut lines = what.lines();
    let mut out = format!("error: {}", lines.next().unwrap_or_default());
    for line in lines.chain(more.iter().flat_map(|text| text.lines())) {
        out.push_str("\n  ");
        out.push_str(line.trim_end());
    }
    out
}

/// What happened, and the lines below it.
fn parts(error: &Error) -> (String, Vec<String>) {
    let plain = |text: &dyn ToString| (text.to_string(), Vec::new());
    match error {
        Error::Usage { what, fixes } => (what.clone(), fixes.clone()),
        Error::Profile(ProfileError::Content { path, problems }) => {
            let place = path.as_ref().map(|path| format!(" {}", path.display()));
            let what = format!("the profile{} is not usable", place.unwrap_or_default());
            (what, problems.iter().map(ToString::to_string).collect())
        }
        Error::Profile(error) => plain(error),
        Error::Client { error: ClientError::Configuration { problems }, .. } => {
            ("the client is not configured correctly".to_owned(), problems.clone())
        }
        Error::Client { error, intent } => parts_of_client(error, *intent),
        Error::Backup(error) => (error.cause.clone(), error.fixes.clone()),
        Error::Gateway(error) => plain(error),
        Error::Command { code } | Error::Reported { code } => {
            plain(&format!("the command ended with exit code {code}"))
        }
        Error::LeaseLost => {
            plain(&"the lease was not renewed in time, and the command was stopped")
        }
        Error::Timeout { what, details } => (what.clone(), details.clone()),
        Error::NotFound { what } => plain(what),
        Error::Siblings { what, fix } => (what.clone(), vec![fix.clone()]),
        Error::Degraded { problems } => ("the cluster is degraded".to_owned(), problems.clone()),
        Error::Damaged { store, count } => {
            let what = format!("{} is damaged: {count} problem(s)", store.display());
            let more = "nothing was changed; the other replicas of this data are on other nodes";
            (what, vec![more.to_owned()])
        }
        Error::Row { place, cause } => {
            let (what, more) = parts(cause);
            (format!("{place}: {what}"), more)
        }
        Error::Unfinished(error) => {
            let (what, mut more) = parts_of_client(error, Intent::Read);
            more.push("the change is made, and the nodes go on with it; repeat the command to wait for it".to_owned());
            (what, more)
        }
        Error::LoadStopped { hint, cause } | Error::Cursor { hint, cause } => {
            let (what, mut more) = parts(cause);
            more.push(hint.clone());
            (what, more)
        }
        Error::Node(error) => (error.to_string(), advice_to_start(error)),
        Error::Config(ConfigError::Invalid { path, problems }) => {
            let lines = problems.iter().map(|problem| problem.trim_start().to_owned());
            (format!("{path}: {} problem(s)", problems.len()), lines.collect())
        }
        Error::Config(error) => plain(error),
        Error::Check { path, problems } => {
            let what = format!("{}: {} problem(s)", path.display(), problems.len());
            let more = problems.iter().map(|problem| {
                let (what, more) = parts(problem);
                std::iter::once(what).chain(more).collect::<Vec<_>>().join("\n")
            });
            (what, more.collect())
        }
        Error::Cert(error) => plain(error),
        Error::Dev(error) => plain(error),
        Error::Fault(error) => plain(error),
        Error::Demo(error) => plain(error),
        Error::Io { action, source } => (format!("cannot {action}: {source}"), Vec::new()),
        Error::Output(error) => (format!("cannot write to stdout: {error}"), Vec::new()),
    }
}

fn parts_of_client(error: &ClientError, intent: Intent) -> (String, Vec<String>) {
    let (what, mut more) = match error {
        ClientError::Failed { node, failure, .. }
            if error.is_not_understood()
                && !failure.to_string().contains("atoll upgrade finalize") =>
        {
            (
                format!("{node} runs an older release, which does not know this request"),
                vec![format!("it answered: {failure}"), "try: upgrade all nodes first".to_owned()],
            )
        }
        // Requests of released clients get the failure of a put for it.
        ClientError::Failed {
            node,
            failure: Failure::Unknown { level: Level::Quorum, needed, acked, .. },
            ..
        } if intent == Intent::Change => (
            format!("no majority of the voters agreed in time ({acked} of the {needed} needed)"),
            vec![
                format!("answered by {node}"),
                "try: start the voters that are down (`atoll topology show` lists them)".to_owned(),
            ],
        ),
        // The node has run out of time before it could count votes, or could not store its own.
        ClientError::Failed { node, failure: Failure::Unknown { .. }, .. }
            if intent == Intent::Change =>
        {
            let advice = "try: `atoll status`, which names the voters that are down and the disks that are full";
            (
                "the change was not confirmed".to_owned(),
                vec![format!("answered by {node}"), advice.to_owned()],
            )
        }
        ClientError::Failed { node, failure, .. } => {
            (failure.to_string(), vec![format!("answered by {node}")])
        }
        ClientError::Unreachable { hint, tried } => {
            let hint = hint.as_deref().unwrap_or_default();
            // Most reasons begin with the address that was tried.
            let lines =
                tried.iter().map(|Tried { node, reason }| match reason.strip_prefix(node) {
                    Some(_) => reason.clone(),
                    None => format!("{node}: {reason}"),
                });
            (format!("no node could be reached{hint}"), lines.collect())
        }
        _ => (error.to_string(), Vec::new()),
    };
    let last = outcome(error, intent, &what).into_iter().chain(advice(error, intent));
    more.extend(last.map(str::to_owned));
    (what, more)
}

/// What to do about a node that does not start, where the text itself does not say.
fn advice_to_start(error: &StartError) -> Vec<String> {
    match error {
        StartError::Storage(atoll_storage::Error::Locked { .. }) => {
            vec!["another process uses this data directory: stop it, or give this node another data_dir".to_owned()]
        }
        _ => Vec::new(),
    }
}

/// What became of a write or a change, unless `said` says it already.
fn outcome(error: &ClientError, intent: Intent, said: &str) -> Option<&'static str> {
    use RejectionReason::{Cancelled, Undecided};
    match (intent, error.may_have_applied()) {
        (Intent::Read, _) => None,
        (Intent::Write, true) => {
            Some("it may have been applied, now or later: read the key before writing again")
        }
        (Intent::Write, false) => {
            (!said.contains("nothing was written")).then_some("nothing was written")
        }
        _ if matches!(
            error,
            ClientError::Rejected(Rejection { reason: Undecided | Cancelled, .. })
        ) =>
        {
            None
        }
        (Intent::Change, true) => {
            Some("the change may still be made; it is safe to repeat the command")
        }
        (Intent::Change, false) => Some("nothing was changed"),
    }
}

/// What to do about it, where the text itself does not say.
fn advice(error: &ClientError, intent: Intent) -> Option<&'static str> {
    match error.kind() {
        _ if error.code() == Some(ErrorCode::IndexBuilding) => {
            Some("try: again once `atoll index list` shows it as ready")
        }
        ErrorKind::Unavailable if error.to_string().contains("acknowledge-loss") => None,
        ErrorKind::Unavailable if intent == Intent::Change => {
            Some("try: again in a moment; `atoll status` shows the nodes")
        }
        ErrorKind::Deadline if !lower_level_helps(error) => Some("try: a longer --deadline"),
        ErrorKind::Unavailable if !lower_level_helps(error) => {
            Some("try: bring the missing nodes back (`atoll status` names them)")
        }
        ErrorKind::Unavailable => Some(
            "try: a lower --level, or bring the missing nodes back (`atoll status` names them)",
        ),
        ErrorKind::Unreachable => Some("try: see that the nodes run and that UDP reaches them"),
        ErrorKind::Deadline => Some("try: a longer --deadline or a lower --level"),
        ErrorKind::Overloaded => Some("try: again in a moment, with less at once"),
        ErrorKind::Storage | ErrorKind::Internal => Some("the node's log has more"),
        _ => None,
    }
}

/// Whether a lower level is known to need fewer replicas. A failure at `QUORUM` may come from a serial keyspace, which raises
/// lower levels to it.
fn lower_level_helps(error: &ClientError) -> bool {
    let ClientError::Failed { failure, .. } = error else { return false };
    let (Failure::Unavailable { level, .. } | Failure::Deadline { level, .. }) = failure else {
        return false;
    };
    !matches!(level, Level::One | Level::Quorum)
}
