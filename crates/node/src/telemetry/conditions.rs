//! Conditions: active problems of this node, which are logged once and shown by `atoll status` while they last.
//!
//! 1. Code that detects a problem raises its condition. This is idempotent, and only the first call is logged.
//! 2. Code that detects the recovery clears the condition, which is logged too.
//!
//! Invariant: a condition costs a line of log when it changes, never one per request.

use std::sync::Arc;

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{CONDITIONS_MAX, Condition, cut_reason};
use parking_lot::Mutex;

use crate::runtime::env::Env;

/// The conditions of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Conditions {
    env: Env,
    raised: Arc<Mutex<VecMap<Key, Raised>>>,
}

/// The kind and subject of a condition.
type Key = (ConditionKind, String);

#[derive(Debug)]
struct Raised {
    detail: String,
    since: MonoTime,
}

impl Conditions {
    /// Creates an empty set.
    pub fn new(env: Env) -> Self {
        Self { env, raised: Arc::default() }
    }

    /// Raises a condition for `subject`, which is empty for the node itself. `detail` gives the cause and the remedy.
    pub fn raise(&self, trouble: ConditionKind, subject: &str, detail: impl Into<String>) {
        let detail = cut_reason(detail.into());
        let mut raised = self.raised.lock();
        let since = self.env.mono();
        let mut is_new = false;
        let known = raised.entry((trouble, subject.to_owned())).or_insert_with(|| {
            is_new = true;
            Raised { detail: String::new(), since }
        });
        known.detail.clone_from(&detail);
        drop(raised);
        if is_new {
            tracing::warn!(condition = trouble.code(), "{detail}");
        }
    }

    /// Clears a condition, if it is raised.
    pub fn clear(&self, trouble: ConditionKind, subject: &str) {
        let ended = self.raised.lock().remove(&(trouble, subject.to_owned()));
        if let Some(Raised { detail, since }) = ended {
            let lasted = self.env.mono().since(since);
            tracing::info!(condition = trouble.code(), lasted = %format_args!("{:.1}s", lasted.as_secs_f64()), "over: {detail}");
        }
    }

    /// Whether `trouble` was raised, for whatever subject.
    pub fn has(&self, trouble: ConditionKind) -> bool {
        self.raised.lock().keys().any(|(raised, _)| *raised == trouble)
    }

    /// The raised conditions, most severe first.
    pub fn list(&self) -> Vec<Condition> {
        let now = self.env.mono();
        let raised = self.raised.lock();
        let condition = |((trouble, _), raised): (&Key, &Raised)| Condition {
            code: trouble.code().to_owned(),
            severity: trouble.severity(),
            detail: raised.detail.clone(),
            since: now.since(raised.since),
        };
        let mut all: Vec<Condition> = raised.iter().map(condition).collect();
        sort::by_key(&mut all, |condition| std::cmp::Reverse(condition.severity));
        all.truncate(CONDITIONS_MAX);
        all
    }

    /// Reports that another definition has taken the name of `lost`.
    pub(crate) fn raise_defined_twice(&self, lost: &Keyspace) {
        let (name, own) = (&lost.name, lost.own_name());
        let detail = format!(
            "keyspace `{name}` was defined twice, and only one definition has the name. What was written under \
             the other one is in keyspace `{own}`: read it with `atoll get KEY --keyspace {own}`"
        );
        self.raise(ConditionKind::KeyspaceDefinedTwice, own.as_str(), detail);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::env::RealEnv;

    #[tokio::test]
    async fn a_condition_stands_from_the_first_word_to_the_last() {
        let conditions = Conditions::new(RealEnv::create());
        conditions.raise(ConditionKind::KeyspaceDefinedTwice, "carts", "two definitions");
        conditions.raise(ConditionKind::DiskFull, "", "no space");
        conditions.raise(ConditionKind::DiskFull, "", "no inodes");
        let listed = |conditions: &Conditions| -> Vec<(String, String)> {
            conditions.list().into_iter().map(|one| (one.code, one.detail)).collect()
        };
        let pair = |code: &str, detail: &str| (code.to_owned(), detail.to_owned());
        let renamed = pair("keyspace-defined-twice", "two definitions");
        assert_eq!(listed(&conditions), [pair("disk-full", "no inodes"), renamed.clone()]);
        assert!(
            conditions.has(ConditionKind::DiskFull) && !conditions.has(ConditionKind::ClockWrong)
        );
        conditions.clear(ConditionKind::DiskFull, "");
        conditions.clear(ConditionKind::DiskFull, "");
        assert_eq!(listed(&conditions), [renamed]);
    }
}
