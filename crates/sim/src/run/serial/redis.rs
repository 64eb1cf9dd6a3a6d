//! Sends Redis requests, and translates changes of serial keys into them.

use atoll_protocol::change::Change as ClusterChange;
use atoll_protocol::codec;
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::quorum::Level;
use atoll_protocol::record::TAG_BYTES;
use atoll_protocol::redis::cache::{CacheAction, CacheCommand, StoreMode};
use atoll_protocol::redis::{Operation, Script, Step};
use atoll_protocol::serial::{Action, Addition, Change, Outcome, Precondition, Version};
use atoll_protocol::topology::{Database, DatabaseEdit, DatabaseModes, Right};
use atoll_protocol::types::{ItemStatus, Reply};
use atoll_protocol::wire::{self, RedisRequest, Request};
use bytes::Bytes;

use super::client::{SerialClient, keyspace, number};
use crate::check::serial::Told;
use crate::run::epochs::RETRY_DELAY;

/// The number of a run's only database.
pub(super) const DATABASE: u16 = 0;

/// Why a transaction has no replies.
pub(super) enum Failed {
    NotApplied,
    Unknown,
}

pub(super) fn command(line: &str) -> Step {
    Step::Command(line.split_whitespace().map(|word| word.to_owned().into()).collect())
}

/// The Redis transaction step that is equivalent to `change`, if any.
pub(super) fn step_of(key: &str, change: Change, value: i64) -> Option<Step> {
    Some(match (change.action, change.condition) {
        (Action::Read, _) => command(&format!("get {key}")),
        (Action::Delete, Precondition::Present) => command(&format!("getdel {key}")),
        (Action::Add(Addition { amount, min: i64::MIN, .. }), _) if amount % 2 == 0 => {
            command(&format!("incrby {key} {amount}"))
        }
        (Action::Add(Addition { amount, min, .. }), _) => Step::Script(Box::new(Script {
            source: Bytes::new(),
            key: Some(key.to_owned().into()),
            args: vec![amount.to_string().into(), min.to_string().into()],
            right: Right::Write,
        })),
        (Action::Put(None), Precondition::Version(version)) => {
            let action = CacheAction::Store(StoreMode::Set, value.to_string().into(), 7);
            Step::Cache(Box::new(CacheCommand { action, cas: Some(version.0), exptime: Some(0) }))
        }
        (Action::Put(ttl), condition) => {
            let condition = match condition {
                Precondition::Always => "",
                Precondition::Absent => "nx",
                Precondition::Present => "xx",
                _ => return None,
            };
            let ttl = ttl.map(|ttl| format!("px {}", ttl.as_millis())).unwrap_or_default();
            command(&format!("set {key} {value} {condition} {ttl}"))
        }
        _ => return None,
    })
}

impl SerialClient {
    pub(super) async fn create_database(&mut self, keyspace: KeyspaceId) {
        let database = Database { number: DATABASE, keyspace, modes: DatabaseModes::default() };
        let request = Request::Change(ClusterChange::Database(DatabaseEdit::Set(database)));
        while !matches!(
            self.admin.ask(0, &request, Bytes::new()).await,
            Some((wire::Reply::Changed(Ok(_)), _))
        ) {
            self.admin.env.sleep(RETRY_DELAY).await;
        }
    }

    /// Runs two steps as one transaction.
    pub(super) async fn transact(
        &mut self,
        keyspace: Name,
        key: &str,
        level: Option<Level>,
        steps: [Step; 2],
    ) -> Result<[Reply; 2], Failed> {
        let operation = Operation::Transaction(None, steps.into());
        let right = operation.right();
        let request =
            RedisRequest { keyspace, database: DATABASE, key: key.to_owned().into(), right, level };
        let payload = codec::encode_payload(&vec![operation]).expect("it is short");
        match self.ask(&Request::Redis(request), payload).await {
            Some((wire::Reply::Redis, payload)) => {
                match codec::decode_payload::<Vec<Reply>>(&payload).as_deref() {
                    Ok([Reply::Array(replies)]) => {
                        Ok(replies.clone().try_into().expect("each step has a reply"))
                    }
                    // A stall has used up the time of its script.
                    Ok([Reply::Error(error)])
                        if error.starts_with("EXECABORT") && error.contains("BUSY") =>
                    {
                        Err(Failed::NotApplied)
                    }
                    other => panic!("a transaction is answered with {other:?}"),
                }
            }
            Some((wire::Reply::Failed(failure), _)) if !failure.may_have_applied() => {
                Err(Failed::NotApplied)
            }
            _ if right == Right::Read => Err(Failed::NotApplied),
            _ => Err(Failed::Unknown),
        }
    }

    /// Runs `action`, a result of [`step_of`], followed by a dump to get the key's version. `None` if the action was not applied.
    pub(super) async fn run_step(&mut self, key: &str, action: Action, step: Step) -> Option<Told> {
        let (reply, after) = match self.transact(keyspace(), key, None, [step, Step::Dump]).await {
            Ok([Reply::Error(error), _]) if error.starts_with("BUSY") => return None,
            Ok([reply, Reply::Item(after)]) if !matches!(reply, Reply::Error(_)) => (reply, after),
            Ok(other) => panic!("{action:?} is answered with {other:?}"),
            Err(Failed::NotApplied) => return None,
            Err(Failed::Unknown) => return Some(Told::Unknown),
        };
        let (version, value) = (Version(after.version), after.value.get(TAG_BYTES..).map(number));
        let failed = Outcome::ConditionFailed(value.map(|_| version));
        Some(Told::Outcome(match (action, reply) {
            (Action::Read, _) => return Some(Told::Read(value.map(|value| (version, value)))),
            (Action::Add(_), Reply::Integer(sum)) => Outcome::Sum(version, sum),
            (Action::Add(_), _) => {
                self.recorder.reach("script undone");
                Outcome::OutOfBounds(value.unwrap_or(0))
            }
            (_, Reply::Null) => failed,
            (_, Reply::Item(item)) if item.status != ItemStatus::Done => failed,
            _ => Outcome::Applied(version),
        }))
    }
}
