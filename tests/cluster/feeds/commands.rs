//! `atoll changes` and `atoll watch`.

use std::fs;
use std::process::Stdio;

use serde_json::Value;
use tokio::io::AsyncReadExt;

use crate::gateway::{Gateway, atoll};
use crate::grants::{run, shop};
use crate::harness::{Cli, Cluster, Outcome, Process, Seats, admin_port, http, until};

async fn catch_up(cli: &Cli, options: &str) -> Outcome {
    run(cli, &format!("changes --until-caught-up -o json {options}")).await
}

fn lines(outcome: Outcome) -> Vec<Value> {
    outcome.expect_code(0).text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

async fn load(cluster: &Cluster, keys: usize, value_bytes: usize) {
    let rows = (0..keys)
        .map(|key| serde_json::json!({"key": format!("k{key}"), "value": "v".repeat(value_bytes)}));
    cluster.write("rows.jsonl", rows.map(|row| row.to_string() + "\n").collect::<String>());
    atoll(&cluster.cli(), "load rows.jsonl").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn segments_divide_the_keys_and_resume_from_their_files() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    load(&cluster, 60, 1).await;
    let read = async || {
        let mut states: Vec<Value> = Vec::new();
        for index in 0..3 {
            states.extend(lines(
                catch_up(&cli, &format!("--from-start --segment {index}/3 --cursor c{index}"))
                    .await,
            ));
        }
        states
    };
    let states = read().await;
    assert_eq!(states.len(), 60);
    assert!((0..60).all(|key| states.iter().any(|state| state["key"] == format!("k{key}"))));
    atoll(&cli, "delete k7").await;
    let states = read().await;
    assert!(
        matches!(&states[..], [state] if state["key"] == "k7" && state["deleted"] == true),
        "{states:?}"
    );
    catch_up(&cli, "--segment 1/3 --cursor c0")
        .await
        .expect_code(2)
        .expect_words(&["another feed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_cursor_file_is_refused_and_kept() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    catch_up(&cli, "--cursor c").await.expect_code(0);
    let intact = fs::read(cluster.path("c")).unwrap();
    let mut altered = intact.clone();
    altered[20] = if intact[20] == b'A' { b'B' } else { b'A' };
    for damaged in [&altered[..], &intact[..40], b"", b"\xff\n"] {
        let path = cluster.write("c", damaged);
        catch_up(&cli, "--cursor c --from-start")
            .await
            .expect_code(2)
            .expect_words(&["damaged", "remove c"]);
        assert_eq!(fs::read(path).unwrap(), damaged);
    }
    catch_up(&cli, "--cursor missing/c").await.expect_code(2).expect_words(&["writable directory"]);
    catch_up(&cli, "--level ONE").await.expect_code(2).expect_words(&["use LOCAL_QUORUM"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cursor_expires_unless_deletions_are_kept() {
    let mut cluster = Cluster::start_varied(Seats::one().await, &[("eu", 1)], &[], |raw| {
        raw.repair.purge_after = Some("3s".to_owned());
    })
    .await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    let cli = cluster.cli();
    atoll(&cli, "keyspace create kept --keep-deletions 90m").await;
    assert!(atoll(&cli, "keyspace show kept").await.text().contains("keep_deletions: 1h 30m\n"));
    assert_eq!(
        atoll(&cli, "keyspace show kept -o json").await.json()["keep_deletions_seconds"],
        5_400
    );
    atoll(&cli, "set k v -k kept").await;
    catch_up(&cli, "-k kept --cursor kept").await.expect_code(0);
    atoll(&cli, "delete k -k kept").await;
    let cursor = lines(catch_up(&cli, "--cursor c --marks").await)[0]["cursor"].take();
    let body = format!(r#"{{"cursor": {cursor}, "wait_seconds": 0}}"#);
    let expired = until("the cursor expires", async || {
        let response = gateway.send("POST /v1/keyspaces/default/changes", &body).await;
        if response.status == 410 { Ok(response) } else { Err(response.json().to_string()) }
    });
    expired.await.refused(410, "cursor-expired");
    for options in ["--cursor c --from-start", &format!("--after {}", cursor.as_str().unwrap())] {
        catch_up(&cli, options)
            .await
            .expect_code(10)
            .expect_words(&["expired", "--keep-deletions"]);
    }
    assert_eq!(lines(catch_up(&cli, "-k kept --cursor kept").await)[0]["deleted"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_grant_ends_a_watch() {
    let cluster = Cluster::single().await;
    let admin = cluster.cli();
    atoll(&admin, "keyspace create mail").await;
    atoll(&admin, "keyspace grant mail shop read").await;
    let mut command = shop(&cluster).command(&["watch", "ada/", "-k", "mail"]);
    let mut watch = Process::spawn(command.as_std_mut(), &cluster.path("watch.log")).unwrap();
    watch.prints(&["watching"]).await;
    atoll(&admin, "set bob/1 hidden -k mail").await;
    atoll(&admin, "set ada/1 hello -k mail").await;
    watch.prints(&["ada/1  hello"]).await;
    atoll(&admin, "keyspace revoke mail shop").await;
    atoll(&admin, "set ada/10 hidden -k mail").await;
    let (status, output) = watch.ended().await;
    assert!(status.code() == Some(2) && !output.contains("hidden"), "{status}: {output}");
    let first = atoll(&admin, "watch ada/1 --exact --from-start --count 1 -k mail").await;
    assert_eq!(first.text(), "set      ada/1  hello\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_stalled_consumer_holds_one_page_and_loses_nothing() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    load(&cluster, 300, 9_000).await;
    let mut command = cli.command(&["changes", "--from-start", "--cursor", "c", "-o", "json"]);
    let mut stalled = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    // The first page is larger than the pipe.
    stalled.stdout.as_mut().unwrap().read_u8().await.unwrap();
    catch_up(&cli, "--cursor c").await.expect_code(2).expect_words(&["another process"]);
    load(&cluster, 400, 1).await;
    let (_, metrics) = http(&admin_port(&cli, 0).await, "GET /metrics").await;
    let pages =
        metrics.lines().find(|line| line.starts_with("atoll_coordinator_feed_pages")).unwrap();
    assert!(pages.ends_with(" 1"), "{pages}");
    drop(stalled.stdout.take());
    assert!(stalled.wait().await.unwrap().success());
    assert!(!cluster.path("c").exists(), "the page was not delivered");
    assert_eq!(lines(catch_up(&cli, "--from-start --cursor c").await).len(), 400);
}
