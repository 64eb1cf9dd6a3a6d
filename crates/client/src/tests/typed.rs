//! Updates that fail or keep, typed handles, and retries of batches.

use std::collections::{BTreeMap, BTreeSet};
use std::num::ParseIntError;

use bytes::Bytes;

use super::fake::{Act, FakeCluster};
use super::{PATIENCE, is_put};
use crate::{BatchResult, Decision, Error, ErrorKind, Failure, Keyspace, Level, RequestId};

/// The client never hedges, so each request takes exactly one act of the script.
async fn start() -> (FakeCluster, Keyspace) {
    let cluster = FakeCluster::three();
    let builder = cluster.builder().deadline(PATIENCE).attempt_timeout(PATIENCE);
    let keyspace: Keyspace = builder.connect().await.unwrap().keyspace("default");
    (cluster, keyspace)
}

fn puts(cluster: &FakeCluster) -> usize {
    cluster.data_requests().iter().filter(|(_, request)| is_put(request)).count()
}

#[tokio::test]
async fn an_update_that_fails_or_keeps_writes_nothing() {
    let (cluster, raw) = start().await;
    raw.put("k", "no number").await.unwrap();
    let parse = raw.try_update("k", |values| {
        let number: u64 = values[0].as_str()?.parse()?;
        Ok(Decision::Put(number.to_string().into()))
    });
    let error: Error = parse.await.unwrap_err();
    assert_eq!((error.kind(), error.may_have_applied()), (ErrorKind::Aborted, false));
    assert!(matches!(error, Error::Aborted { cause } if cause.is::<ParseIntError>()));

    let mut seen: usize = 0;
    let keep = raw.try_update("k", |values| {
        seen = values.len();
        Ok(Decision::Keep)
    });
    assert!(!keep.await.unwrap().has_written());
    assert_eq!((seen, puts(&cluster)), (1, 1));
}

#[tokio::test]
async fn a_failure_in_a_later_round_reports_the_earlier_write() {
    let (cluster, raw) = start().await;
    cluster.script([Act::Serve, Act::Overtake(Bytes::from("no number"))]);
    let update = raw.json::<u64>().try_update("k", |_| Ok(Decision::Put(1)));
    let error: Error = update.await.unwrap_err();
    assert!(error.may_have_applied() && error.to_string().contains("codec"), "{error}");
    assert_eq!(raw.get("k").await.unwrap().values().len(), 2);
}

#[tokio::test]
async fn a_rule_applies_to_reads_but_not_to_updates() {
    let (_cluster, raw) = start().await;
    let sets = raw.json::<BTreeSet<u8>>();
    assert_eq!(sets.get("k").await.unwrap(), None);
    sets.set("k", &BTreeSet::from([2])).await.unwrap();
    raw.put("k", "[1]").blind().await.unwrap();
    assert!(matches!(sets.get("k").await, Err(Error::Siblings { count: 2 })));
    assert_eq!(raw.text().newest().get("k").await.unwrap().unwrap(), "[1]");
    let joined = raw.text().merge_with(|older, newer| format!("{older}{newer}"));
    assert_eq!(joined.get("k").await.unwrap().unwrap(), "[2][1]");

    let newest = sets.clone().newest();
    let union =
        newest.try_update("k", |all| Ok(Decision::Put(all.into_iter().flatten().collect())));
    assert!(union.await.unwrap().has_written());
    assert_eq!(sets.get("k").await.unwrap(), Some(BTreeSet::from([1, 2])));
}

#[tokio::test]
async fn a_codec_error_leaves_the_value() {
    let (cluster, raw) = start().await;
    raw.put("k", "no JSON").await.unwrap();
    // The keys of a JSON object cannot be pairs.
    let maps = raw.json::<BTreeMap<(u8, u8), u8>>();
    let set = maps.set("k", &BTreeMap::from([((1, 2), 3)]));
    for error in [
        set.clone().if_absent().await.unwrap_err(),
        set.await.unwrap_err(),
        maps.get("k").await.unwrap_err(),
        maps.try_update("k", |_| Ok(Decision::Delete)).await.unwrap_err(),
    ] {
        assert!(matches!(error, Error::Codec { .. }), "{error}");
    }
    assert_eq!(puts(&cluster), 1);
}

#[tokio::test]
async fn a_batch_repeats_an_unknown_edit_only_with_its_request_id() {
    let (cluster, raw) = start().await;
    let unknown = Failure::Unknown { level: Level::LocalQuorum, dc: None, needed: 2, acked: 1 };
    *cluster.shared.otherwise.lock() = Act::Fail(unknown);
    let once = raw.add("b", 1).once(RequestId::new());
    let batch = raw.batch().with(raw.edit_map("a").add("f", 1)).with(once);
    let again = batch.await.into_result().unwrap_err().into_again();

    *cluster.shared.otherwise.lock() = Act::Serve;
    cluster.shared.edits.lock().clear();
    let results: Vec<Result<BatchResult, Error>> = again.await.into_iter().collect();
    assert!(results[0].as_ref().is_err_and(Error::may_have_applied));
    assert!(matches!(&results[1], Ok(BatchResult::Added(added)) if added.sum() == 7));
    assert_eq!(cluster.shared.edits.lock().len(), 1);
}
