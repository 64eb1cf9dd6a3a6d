//! Runs `tests/conformance` through all SDKs, and is its Rust driver. That folder's README has the protocol.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use atoll_client::{
    BatchRequest, BatchResult, BoxError, Client, Collection, Context, Decision, Error, ErrorCode,
    ErrorKind, Keyspace, Level, Operand, Page, Patch, PatchRejection, Precondition, Profile,
    ProfileFile, RequestId, Role, Session, Transaction, Value, Version,
};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use crate::harness::{HAS_PYTHON_PACKAGE, Process, ROOT, Seats, connect, is_available, shell};
use crate::languages::{HAS_GO, HAS_TYPESCRIPT};

/// More than a pass over the 16 partitions needs.
const EMPTY_PAGES_MAX: usize = 20;

type Results = Result<Vec<String>, Error>;

#[derive(Deserialize)]
struct Request {
    op: String,
    keyspace: String,
    key: String,
    value: String,
    field: String,
    ttl: String,
    renew: String,
    expiry: String,
    condition: String,
    context: String,
    max: String,
    once: String,
    mode: String,
    cursor: String,
    session: String,
    operations: String,
    level: String,
    timeout: String,
    /// Only with `connect`.
    profile: Option<PathBuf>,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn all_sdks_pass_the_same_scenarios() {
    if !is_available("python3 --version", "the conformance suite") {
        return;
    }
    let mut sdks: Vec<&str> = vec!["rust"];
    for (sdk, probe) in
        [("python", HAS_PYTHON_PACKAGE), ("typescript", HAS_TYPESCRIPT), ("go", HAS_GO)]
    {
        sdks.extend(is_available(probe, &format!("the {sdk} conformance")).then_some(sdk));
    }
    let (_seats, folder) = (Seats::one().await, tempfile::tempdir().unwrap());
    let script = format!(
        "exec python3 '{ROOT}/tests/conformance/run.py' '{}' {}",
        env!("CARGO_BIN_EXE_atoll"),
        sdks.join(" ")
    );
    let (ours, theirs) = UnixStream::pair().unwrap();
    let log = folder.path().join("conformance.log");
    // The command is dropped at once, so the socket closes when the suite ends.
    let mut suite = Process::spawn(shell(&script).stdin(OwnedFd::from(theirs)), &log).unwrap();
    Box::pin(serve(ours)).await;
    let (status, output) = suite.ended().await;
    assert!(status.success(), "{output}");
}

async fn serve(socket: UnixStream) {
    socket.set_nonblocking(true).unwrap();
    let (input, mut output) = tokio::net::UnixStream::from_std(socket).unwrap().into_split();
    let mut lines = BufReader::new(input).lines();
    let mut client: Option<Client> = None;
    while let Ok(Some(line)) = lines.next_line().await {
        let request: Request = serde_json::from_str(&line).unwrap();
        let results: Results = if let Some(path) = &request.profile {
            client = Some(connect(&ProfileFile::load(path).unwrap(), Role::Client).await);
            Ok(Vec::new())
        } else {
            Box::pin(request.execute(client.as_ref().unwrap())).await
        };
        let reply = match results {
            Ok(results) => json!({"ok": results}),
            Err(error) => json!({
                "error": kind(&error),
                "may_have_applied": error.may_have_applied(),
                "detail": error.to_string(),
                "operation": failed_operation(&error),
            }),
        };
        output.write_all(format!("{reply}\n").as_bytes()).await.unwrap();
    }
}

impl Request {
    async fn execute(&self, client: &Client) -> Results {
        let session: Option<Session> = match self.session.as_str() {
            "" => None,
            "new" => Some(client.session()),
            token => Some(client.session_from(token.parse().unwrap())),
        };
        let keys: Keyspace = match &session {
            Some(session) => session.keyspace(&self.keyspace),
            None => client.keyspace(&self.keyspace),
        };
        let level: Level = self.level.parse().unwrap();
        let keys = keys.with(Profile::new().level(level).deadline(seconds(&self.timeout).unwrap()));
        let mut results: Vec<String> = match self.op.as_str() {
            "new-id" => vec![RequestId::new().to_string()],
            "set" | "put" | "delete" | "check" | "touch" | "update" => self.write(&keys).await?,
            "add" | "edit-map" | "edit-set" | "edit-zset" | "remove" => self.edit(&keys).await?,
            "batch" => self.batch(&keys).await,
            "atomic" => Box::pin(self.atomic(&keys)).await?,
            "transact" => Box::pin(self.transact(&keys)).await?,
            "steps" => Box::pin(self.steps(&keys)).await?,
            "scan" | "page" => Box::pin(self.scan(&keys)).await?,
            "query" | "query-page" => Box::pin(self.query(&keys)).await?,
            "patch" => Box::pin(self.patch(&keys)).await?,
            "changes" => Box::pin(self.changes(&keys)).await?,
            _ => self.read(&keys).await?,
        };
        results.extend(session.map(|session| session.token().to_string()));
        Ok(results)
    }

    async fn write(&self, keys: &Keyspace) -> Results {
        let (key, value) = (bytes_of(&self.key), bytes_of(&self.value));
        let condition = condition_of(&self.condition);
        match self.op.as_str() {
            "set" => {
                let mut set = keys.set(key, value).only_if(condition);
                if let Some(ttl) = seconds(&self.ttl) {
                    set = set.ttl(ttl);
                }
                set.await.map(nothing)
            }
            "put" => {
                let context: Context = self.context.parse().unwrap();
                keys.put(key, value).after(&context).await.map(nothing)
            }
            "delete" => keys.delete(key).only_if(condition).await.map(nothing),
            "check" => keys.check(key, condition).await.map(nothing),
            "touch" => keys.touch(key, seconds(&self.ttl).unwrap()).await.map(nothing),
            _ => {
                let lists = keys.json::<BTreeSet<String>>().newest();
                let mut update = lists.try_update(key, |found| self.decide(found));
                if let Some(ttl) = seconds(&self.ttl) {
                    update = update.ttl(ttl);
                }
                if self.expiry.contains("keep") {
                    update = update.keep_ttl();
                }
                if self.expiry.contains("remove") {
                    update = update.remove_ttl();
                }
                Ok(vec![update.await?.has_written().to_string()])
            }
        }
    }

    fn decide(&self, found: Vec<BTreeSet<String>>) -> Result<Decision<BTreeSet<String>>, BoxError> {
        match self.mode.as_str() {
            "keep" => Ok(Decision::Keep),
            "delete" => Ok(Decision::Delete),
            "fail" => Err("aborted".into()),
            _ => {
                Ok(Decision::Put(found.into_iter().flatten().chain([self.value.clone()]).collect()))
            }
        }
    }

    async fn edit(&self, keys: &Keyspace) -> Results {
        let (key, field) = (bytes_of(&self.key), bytes_of(&self.field));
        match self.op.as_str() {
            "add" => {
                let mut add = keys.add(key, self.value.parse().unwrap());
                if let Ok(max) = self.max.parse::<i64>() {
                    add = add.at_most(max);
                }
                if let Ok(id) = self.once.parse::<RequestId>() {
                    add = add.once(id);
                }
                add.await.map(|added| vec![added.sum().to_string(), added.is_repeat().to_string()])
            }
            "edit-map" => {
                let mut edit = keys.edit_map(key).add(&field, self.value.parse().unwrap());
                if let Some(ttl) = seconds(&self.renew) {
                    edit = edit.renew_ttl(ttl);
                }
                Ok(texts(edit.await?.sum(field)))
            }
            "edit-set" => keys.edit_set(key).insert(field).await.map(nothing),
            "remove" => keys.edit_set(key).remove(field).await.map(nothing),
            _ => {
                keys.edit_sorted_set(key).set(field, self.value.parse().unwrap()).await.map(nothing)
            }
        }
    }

    async fn read(&self, keys: &Keyspace) -> Results {
        let (key, field) = (bytes_of(&self.key), bytes_of(&self.field));
        Ok(match self.op.as_str() {
            "get" => {
                let handle = match self.mode.as_str() {
                    "newest" => keys.text().newest(),
                    "join" => keys.text().merge_with(|older, newer| format!("{older}{newer}")),
                    _ => keys.text(),
                };
                texts(handle.get(key).await?)
            }
            "read" => {
                let found = keys.get(key).with_types().await?;
                let expiry = found.newest().and_then(Value::expires_at).unwrap_or(UNIX_EPOCH);
                let head: [String; 3] = [
                    found.version().map_or(0, |version| version.0).to_string(),
                    found.context().to_base64url(),
                    expiry.duration_since(UNIX_EPOCH).unwrap().as_secs().to_string(),
                ];
                head.into_iter().chain(found.values().iter().flat_map(contents)).collect()
            }
            "field" => texts(keys.field(key, field).await?.map(show)),
            "contains" => texts([keys.contains(key, field).await?]),
            "score" => texts(keys.score(key, field).await?),
            "rank" => texts(keys.rank(key, field).await?),
            "top" => keys.top(key, 2).await?.into_iter().map(scored).collect(),
            other => panic!("unknown op {other}"),
        })
    }

    async fn batch(&self, keys: &Keyspace) -> Vec<String> {
        let key: &str = &self.key;
        let amount: i64 = self.value.parse().unwrap();
        let batch = keys.batch().with(keys.set(key, "1").if_absent());
        let batch = batch.add(format!("{key}sum"), amount).get(format!("{key}text"));
        let results = batch.with(keys.edit_map(format!("{key}map")).add("n", amount)).await;
        results
            .iter()
            .flat_map(|result| match result {
                Ok(BatchResult::Added(added)) => texts([added.sum()]),
                Ok(BatchResult::Found(found)) => texts(found.values().iter().flat_map(contents)),
                Ok(BatchResult::Edited(edited)) => texts(edited.sum("n")),
                Ok(_) => texts(["written"]),
                Err(error) => texts([kind(error)]),
            })
            .collect()
    }

    async fn atomic(&self, keys: &Keyspace) -> Results {
        let operations = self.operations.split_terminator(';');
        let mut batch =
            operations.fold(keys.batch(), |batch, text| batch.with(operation(keys, text))).atomic();
        if let Ok(id) = self.once.parse::<RequestId>() {
            batch = batch.once(id);
        }
        Ok(texts(batch.await?.iter().map(|result| match result {
            BatchResult::Found(found) => found.bytes().map_or_else(|| "missing".to_owned(), show),
            BatchResult::Written(written) => written.version().unwrap().0.to_string(),
            BatchResult::Added(added) => added.sum().to_string(),
            _ => "done".to_owned(),
        })))
    }

    async fn transact(&self, keys: &Keyspace) -> Results {
        let rounds = AtomicU32::new(0);
        keys.transact(|tx| self.round(keys, tx, rounds.fetch_add(1, Ordering::Relaxed) + 1)).await
    }

    async fn round(&self, keys: &Keyspace, tx: Transaction, round: u32) -> Results {
        let integer =
            |found: Option<Bytes>| found.map_or(0, |text| show(text).parse::<i64>().unwrap());
        let sum_key = format!("{}sum", self.key);
        let step = integer(tx.get(&self.key).await?);
        if round == 1 && !self.value.is_empty() {
            keys.set(&self.key, self.value.clone()).await?;
        }
        let sum = integer(tx.get(&sum_key).await?);
        if self.mode != "keep" {
            tx.set(&sum_key, (sum + step).to_string());
        }
        if self.mode == "fail" && step == 1 {
            return Err(Error::Aborted { cause: BoxError::from("aborted").into() });
        }
        Ok(texts([step, integer(tx.get(&sum_key).await?), round.into()]))
    }

    async fn steps(&self, keys: &Keyspace) -> Results {
        let rounds = AtomicU32::new(0);
        keys.transact(|tx| self.run_steps(keys, tx, rounds.fetch_add(1, Ordering::Relaxed) + 1))
            .await
    }

    async fn run_steps(&self, keys: &Keyspace, tx: Transaction, round: u32) -> Results {
        let mut results = Vec::new();
        for text in self.operations.split(';') {
            let (own, text) = placed(keys, text);
            let tx = tx.keyspace(&own);
            let parts: Vec<_> = text.split(',').map(str::to_owned).collect();
            match parts[0].as_str() {
                "get" => {
                    for value in tx.get_many(parts[1..].to_vec()).await? {
                        results.push(value.map_or_else(|| "missing".to_owned(), show));
                    }
                }
                "set" => tx.set(&parts[1], parts[3].clone()),
                "delete" => tx.delete(&parts[1]),
                _ => {
                    let min = parts[2].parse().unwrap_or(i64::MIN);
                    tx.add_within(&parts[1], parts[3].parse().unwrap(), min..);
                }
            }
        }
        if round == 1 && !self.value.is_empty() {
            keys.set(&self.key, self.value.clone()).await?;
        }
        results.push(round.to_string());
        Ok(results)
    }

    async fn scan(&self, keys: &Keyspace) -> Results {
        let mut scan = keys.scan().prefix(bytes_of(&self.key)).page_size(2);
        if self.mode == "reverse" {
            scan = scan.reverse();
        }
        if !self.cursor.is_empty() {
            scan = scan.after(self.cursor.parse().unwrap());
        }
        if self.op == "page" {
            return Ok(listed(&scan.page().await?));
        }
        let (mut items, mut results) = (scan.items(), Vec::new());
        while let Some(item) = items.next().await? {
            results.push(show(item.key()));
        }
        Ok(results)
    }

    async fn query(&self, keys: &Keyspace) -> Results {
        let mut query = keys.query(&self.field).page_size(2);
        for bound in self.operations.split_terminator(';') {
            let [name, field_type, text] = parts_of(bound);
            let operand: Operand = match field_type {
                "bytes" => bytes_of(text).as_slice().into(),
                "boolean" => (text == "true").into(),
                _ => String::from_utf8(bytes_of(text)).unwrap().into(),
            };
            query = match name {
                "eq" => query.eq(operand),
                "gt" => query.gt(operand),
                "gte" => query.gte(operand),
                "lt" => query.lt(operand),
                "lte" => query.lte(operand),
                _ => query.prefix(operand),
            };
        }
        if !self.key.is_empty() {
            query = query.group(&self.key);
        }
        if self.mode == "reverse" {
            query = query.reverse();
        }
        if !self.cursor.is_empty() {
            query = query.after(self.cursor.parse().unwrap());
        }
        if self.op == "query-page" {
            return Ok(listed(&query.keys_only().page().await?));
        }
        let mut items = query.limit(self.max.parse().unwrap_or(u64::MAX)).items();
        let mut results = Vec::new();
        while let Some(item) = items.next().await? {
            results.push(format!(
                "{}={}",
                show(item.key()),
                show(item.versions().bytes().unwrap())
            ));
        }
        Ok(results)
    }

    async fn patch(&self, keys: &Keyspace) -> Results {
        let mut patch = keys.patch(&self.key, Patch::json(&self.value)?);
        if self.mode == "create" {
            patch = patch.create();
        }
        let patched = if self.mode == "batch" {
            match keys.batch().with(patch).await.into_iter().next().unwrap()? {
                BatchResult::Patched(patched) => patched,
                other => panic!("a patch has returned {other:?}"),
            }
        } else {
            patch.only_if(condition_of(&self.condition)).await?
        };
        let version = patched.written().version().map_or(0, |version| version.0);
        Ok(vec![version.to_string(), show(patched.value())])
    }

    async fn changes(&self, keys: &Keyspace) -> Results {
        let feed = keys.changes().prefix(bytes_of(&self.key));
        let mut feed = match self.cursor.as_str() {
            "" => feed.from_start(),
            cursor => feed.after(cursor.parse().unwrap()),
        };
        let mut results: Vec<String> = Vec::new();
        for _ in 0..EMPTY_PAGES_MAX {
            let page = feed.next_page().await?;
            results = vec![page.cursor().to_string()];
            for state in page.states() {
                results.push(format!("{}={}", show(state.key()), !state.versions().is_none()));
            }
            if !page.states().is_empty() {
                break;
            }
        }
        Ok(results)
    }
}

/// The keyspace of an operation, and the rest of its text.
fn placed<'a>(keys: &Keyspace, text: &'a str) -> (Keyspace, &'a str) {
    let (name, rest) = text.split_once('!').unzip();
    (keys.beside(name.unwrap_or(keys.name())), rest.unwrap_or(text))
}

fn operation(keys: &Keyspace, text: &str) -> BatchRequest {
    let (keys, text) = placed(keys, text);
    let [op, key, guard, value] = parts_of(text);
    let key = bytes_of(key);
    match op {
        "get" => keys.get(key).into(),
        "set" => keys.set(key, bytes_of(value)).only_if(condition_of(guard)).into(),
        "delete" => keys.delete(key).only_if(condition_of(guard)).into(),
        "check" => keys.check(key, condition_of(guard)).into(),
        "patch" => keys.patch(key, Patch::json(value).unwrap()).only_if(condition_of(guard)).into(),
        _ => {
            keys.add(key, value.parse().unwrap()).at_least(guard.parse().unwrap_or(i64::MIN)).into()
        }
    }
}

/// The parts between commas. The last one has the rest of the text.
fn parts_of<const N: usize>(text: &str) -> [&str; N] {
    let mut parts = text.splitn(N, ',');
    std::array::from_fn(|_| parts.next().unwrap_or_default())
}

/// The cursor and the keys.
fn listed(page: &Page) -> Vec<String> {
    let cursor = page.cursor().map(ToString::to_string).unwrap_or_default();
    [cursor].into_iter().chain(page.items().iter().map(|item| show(item.key()))).collect()
}

fn condition_of(text: &str) -> Precondition {
    match text {
        "" => Precondition::Always,
        "absent" => Precondition::Absent,
        "present" => Precondition::Present,
        version => Precondition::Version(Version(version.parse().unwrap())),
    }
}

fn failed_operation(error: &Error) -> Option<usize> {
    match error {
        Error::NotCommitted { index, .. } => Some(*index),
        _ => None,
    }
}

fn kind(error: &Error) -> &'static str {
    match error {
        Error::NotCommitted { cause, .. } => return kind(cause),
        Error::PatchFailed(PatchRejection::KeyMissing) => return "key-not-found",
        Error::PatchFailed(PatchRejection::PathMissing(_)) => return "patch-failed",
        Error::PatchFailed(PatchRejection::NotANumber(_)) => return "wrong-type",
        Error::PatchFailed(PatchRejection::Siblings(_)) => return "siblings",
        _ => {}
    }
    match error.kind() {
        _ if error.code() == Some(ErrorCode::IndexNotFound) => "index-not-found",
        _ if error.is_typed_value() || error.code() == Some(ErrorCode::WrongType) => "wrong-type",
        _ if matches!(error, Error::Codec { .. }) => "codec",
        _ if matches!(error, Error::Siblings { .. }) => "siblings",
        _ if error.code() == Some(ErrorCode::QuotaExceeded) => "quota-exceeded",
        _ if error.code() == Some(ErrorCode::StaleContext) => "stale-context",
        ErrorKind::Aborted => "aborted",
        ErrorKind::ConditionFailed => "condition",
        ErrorKind::Conflict => "conflict",
        ErrorKind::Invalid => "invalid",
        ErrorKind::Unknown => "unknown",
        _ => "other",
    }
}

fn contents(value: &Value) -> Vec<String> {
    match value.collection() {
        Some(Collection::Hash(fields)) => {
            fields.iter().map(|(field, value)| format!("{}={}", show(field), show(value))).collect()
        }
        Some(Collection::Set(members)) => members.iter().map(show).collect(),
        Some(Collection::SortedSet(members)) => members.into_iter().map(scored).collect(),
        _ => vec![show(value.bytes())],
    }
}

fn scored((member, score): (Bytes, f64)) -> String {
    format!("{}={score}", show(member))
}

fn show(bytes: impl AsRef<[u8]>) -> String {
    bytes.as_ref().iter().copied().map(char::from).collect()
}

fn bytes_of(text: &str) -> Vec<u8> {
    text.chars().map(|character| u8::try_from(character).unwrap()).collect()
}

fn seconds(text: &str) -> Option<Duration> {
    text.parse::<u64>().ok().map(Duration::from_secs)
}

fn texts<T: ToString>(results: impl IntoIterator<Item = T>) -> Vec<String> {
    results.into_iter().map(|result| result.to_string()).collect()
}

fn nothing<T>(_: T) -> Vec<String> {
    Vec::new()
}
