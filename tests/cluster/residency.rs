//! Residency rules through the command line.

use std::path::Path;

use serde_json::json;

use crate::grants::run;
use crate::harness::{Cli, Cluster, Seats, name, until};

const MARKER: &str = "leonie.koehler";

/// One node in `eu` and one in `us`, once they accept rules. Returns a command line in `us`.
async fn regions() -> (Cluster, Cli) {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let cli = cluster.cli_with(|profile| profile.dc = Some(name("us")));
    until("a rule is accepted", async || {
        let created = run(&cli, "keyspace create people --kind lww --residency eu").await;
        let is_created =
            created.code == Some(0) || run(&cli, "keyspace show people").await.code == Some(0);
        is_created.then_some(()).ok_or(format!("{created:?}"))
    })
    .await;
    (cluster, cli)
}

async fn placement(cli: &Cli, keyspace: &str) -> serde_json::Value {
    let shown = run(cli, &format!("keyspace show {keyspace} -o json")).await.expect_code(0).json();
    json!([shown["replication_factor"], shown["residency"], shown["residency_state"]])
}

fn has_marker(path: &Path) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_marker(&entry.path())),
        Err(_) => {
            std::fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(MARKER))
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn missing_keys_go_only_to_a_keyspace_whose_rule_is_as_strict() {
    let (_cluster, cli) = regions().await;
    for line in [
        "set ada one -k people",
        "backup create home --no-encryption --location eu",
        "keyspace create review --kind lww --rf eu=1,us=0",
    ] {
        run(&cli, line).await.expect_code(0);
    }
    let restore = "backup restore home --no-encryption -k people --as review --only-missing";
    let fix = "atoll keyspace alter review --residency eu";
    for (cause, rule) in [("no residency rule", "eu,us"), ("a wider residency rule", "eu")] {
        run(&cli, restore).await.expect_code(2).expect_words(&[cause, fix]);
        run(&cli, "get ada -k review").await.expect_code(3);
        run(&cli, &format!("keyspace alter review --residency {rule}")).await.expect_code(0);
    }
    run(&cli, restore).await.expect_code(0);
    assert_eq!(run(&cli, "get ada -k review -o raw").await.text(), "one");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_guards_factors_names_and_backups() {
    let (_cluster, cli) = regions().await;
    let at_home = json!([{"eu": 1}, ["eu"], "holds"]);
    assert_eq!(placement(&cli, "people").await, at_home);
    run(&cli, "set ada one -k people").await.expect_code(0);
    assert_eq!(run(&cli, "get ada -k people -o raw").await.text(), "one");
    for (line, cause) in [
        ("topology factor people us=1", "--residency eu,us"),
        ("topology plan --factor people:us=1", "--residency eu,us"),
        ("topology plan --add eu/a/eu-9=127.0.0.1:9 --factor people:eu=2,us=1", "permits only eu"),
        ("keyspace create other --residency eu --rf us=1", "permits only eu"),
        ("keyspace create other --residency mars", "no datacenter `mars`"),
        ("keyspace alter default --residency eu", "`default`"),
        ("redis create 3 people --residency us", "another residency rule"),
        ("backup create abroad --no-encryption --location mars", "not a datacenter"),
    ] {
        run(&cli, line).await.expect_code(2).expect_words(&[cause]);
    }
    let status = run(&cli, "status").await;
    assert!(
        status.text().contains("eu (holds)") && !status.text().contains("topology factor"),
        "{status:?}"
    );

    run(&cli, "backup create unknown --no-encryption")
        .await
        .expect_code(4)
        .expect_words(&["`people`", "--location"]);
    run(&cli, "backup create abroad --no-encryption --location us")
        .await
        .expect_code(0)
        .expect_words(&["`people` was left out"]);
    run(&cli, "backup create home --no-encryption --location eu").await.expect_code(0);
    let verified = run(&cli, "backup verify home --no-encryption --live -o json").await;
    assert_eq!(verified.expect_code(0).json()["differing_keys"]["people"], 0);
    run(&cli, "backup restore home --no-encryption -k people --as copy --rf us=1")
        .await
        .expect_code(2);
    run(&cli, "backup restore home --no-encryption -k people --as copy").await.expect_code(0);
    assert_eq!(placement(&cli, "copy").await, at_home);
    assert_eq!(run(&cli, "get ada -k copy -o raw").await.text(), "one");

    run(&cli, "keyspace drop people --confirm people").await.expect_code(0);
    run(&cli, "keyspace create people").await.expect_code(0).expect_words(&["--location eu"]);
    assert_eq!(placement(&cli, "people").await, at_home);
    run(&cli, "keyspace alter people --residency us --rf us=1").await.expect_code(0);
    run(&cli, "backup restore home --no-encryption -k people --as moved")
        .await
        .expect_code(2)
        .expect_words(&["--residency"]);
    run(&cli, "backup restore home --no-encryption -k people --as moved --rf us=1")
        .await
        .expect_code(0);
    assert_eq!(placement(&cli, "moved").await, json!([{"us": 1}, ["us"], "holds"]));
    run(&cli, "keyspace alter people --residency none").await.expect_code(0);
    assert_eq!(placement(&cli, "people").await, json!([{"us": 1}, null, null]));
    assert!(run(&cli, "audit").await.text().contains("keyspace.residency"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_rule_holds_only_once_the_files_abroad_are_clean() {
    let (mut cluster, cli) = regions().await;
    run(&cli, "keyspace create early --kind lww").await.expect_code(0);
    run(&cli, &format!("set {MARKER} {MARKER} -k early --level ALL")).await.expect_code(0);
    run(&cli, "set greeting hello --level ALL").await.expect_code(0);
    let abroad = cluster.path("us-0");
    assert!(has_marker(&abroad));
    run(&cli, "keyspace alter early --residency eu")
        .await
        .expect_code(0)
        .expect_words(&["adopting", "us-0"]);
    until("the replica has left", async || {
        // The default level works in every stage of the change.
        run(&cli, &format!("get {MARKER} -k early")).await.expect_code(0);
        let shown = placement(&cli, "early").await;
        (shown[0] == json!({"eu": 1})).then_some(()).ok_or(shown.to_string())
    })
    .await;
    cluster.kill(1);
    cluster.restart(1).await;
    until("the rule holds", async || {
        let shown = placement(&cli, "early").await;
        (shown[2] == "holds").then_some(()).ok_or(shown.to_string())
    })
    .await;
    assert!(!has_marker(&abroad));
    assert_eq!(run(&cli, &format!("get {MARKER} -k early -o raw")).await.text(), MARKER);
    assert_eq!(run(&cli, "get greeting --level LOCAL_ONE -o raw").await.text(), "hello");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_rule_also_removes_the_earlier_keyspace_of_its_name() {
    let (cluster, cli) = regions().await;
    run(&cli, "keyspace create users").await.expect_code(0);
    run(&cli, &format!("set {MARKER} Paris -k users --level ALL")).await.expect_code(0);
    run(&cli, "keyspace drop users --confirm users").await.expect_code(0);
    let erase = "keyspace erase users --confirm users";
    run(&cli, "keyspace create users --residency eu").await.expect_code(0).expect_words(&[erase]);
    let status = run(&cli, "status").await;
    assert!(status.text().contains(erase), "{status:?}");
    assert!(has_marker(&cluster.path("us-0")));
    run(&cli, erase).await.expect_code(0);
    until("the rule holds", async || {
        let shown = placement(&cli, "users").await;
        (shown[2] == "holds").then_some(()).ok_or(shown.to_string())
    })
    .await;
    assert!(!has_marker(&cluster.path("us-0")));
}

#[tokio::test(flavor = "multi_thread")]
async fn factors_that_omit_a_datacenter_are_refused() {
    let (_cluster, cli) = regions().await;
    for command in ["keyspace create patients", "redis create 3 patients"] {
        run(&cli, &format!("{command} --rf eu=1"))
            .await
            .expect_code(2)
            .expect_words(&["--rf eu=1,us=1", "--rf eu=1,us=0"]);
    }
    run(&cli, "keyspace create patients --rf eu=1,us=0").await.expect_code(0);
    assert_eq!(placement(&cli, "patients").await[0], json!({"eu": 1}));
    run(&cli, "keyspace create doctors --rf eu=1 --residency eu").await.expect_code(0);
}
