//! Restores the backups in `tests/fixtures`, each into a new cluster. The table in `released_data.rs` runs these checks.

use std::path::Path;

use serde_json::json;

use super::disasters::{FUTURE, fence};
use super::point_in_time::check_history;
use super::{Vault, check_restore, pairs, run, run_all};
use crate::harness::{Cli, Cluster, ROOT};

pub(crate) async fn format_1() {
    check_restore(&fixture("backup-1"), &Cluster::single().await).await;
}

/// The fixture has a complete backup, and a partial one that lacks `limits`.
pub(crate) async fn format_3() {
    let cluster = Cluster::single().await;
    let cli = fixture("backup-3").with(cluster.cli());
    run_all(&cli, &["backup verify", "backup restore --rf eu=1"]).await;
    assert_eq!([pairs(&cli, "default").await, pairs(&cli, "limits").await], [["a=new"], ["a=1"]]);
    assert!(fence(&cluster).await > FUTURE);
}

pub(crate) async fn change_log_1() {
    // format: change log
    let cluster = check_history(&fixture("changes-1")).await;
    let row = run(&cluster.cli(), "export -k redis").await.expect_code(0).json();
    assert!(row["atoll"]["type"] == "hash" && row["value"] == r#"["field","value"]"#, "{row}");
}

pub(crate) async fn of_d5bae545() {
    restore_release(&Cluster::single().await, "d5bae545").await;
}

pub(crate) async fn of_4ed2fce9() {
    let cluster = Cluster::single().await;
    let cli = restore_release(&cluster, "4ed2fce9").await;
    for (line, expected) in
        [("add sliding 1", "6"), ("edit recent --add ada=1", "4"), ("add window 1", "2")]
    {
        let sum = run(&cli, &format!("{line} -k types")).await.expect_code(0);
        assert_eq!(sum.text().trim(), expected, "{line}");
    }
    let renewed = run(&cli, "get sliding -k types -o json").await.expect_code(0).json();
    let expiry = renewed["values"][0]["expires_at"].as_str();
    assert!(expiry.is_some_and(|time| time.starts_with("2126-12-11T03:33:0")), "{renewed}");
}

pub(crate) async fn of_f64c48b9() {
    let cluster = Cluster::single().await;
    let cli = fixture("backup-f64c48b9").with(cluster.cli());
    run_all(&cli, &["backup verify", "backup restore --rf eu=1"]).await;
    let default = ["cart=apples", "cart=pears", "changed=old", "deleted=old", "kept=old"];
    assert_eq!(pairs(&cli, "default").await, default);
    assert_eq!(pairs(&cli, "accounts").await, ["ada=100", "bob=100", "cat=100", "dan=100"]);
    assert_eq!(pairs(&cli, "people").await, ["ada=London"]);
    let people = run(&cli, "keyspace show people -o json").await.expect_code(0).json();
    assert_eq!(people["residency"], json!(["eu"]), "{people}");
}

/// Restores the backup of `commit`, and checks the contents that these fixtures share.
async fn restore_release(cluster: &Cluster, commit: &str) -> Cli {
    let cli = fixture(&format!("backup-{commit}")).with(cluster.cli());
    run_all(&cli, &["backup verify", "backup restore"]).await;
    for (line, expected) in [
        ("add views 1", "13"),
        ("add reset 1", "104"),
        ("edit cart --add apples=1", "6"),
        ("edit scores --type zset --add ada=1", "4.5"),
    ] {
        let sum = run(&cli, &format!("{line} -k types")).await.expect_code(0);
        assert_eq!(sum.text().trim(), expected, "{line}");
    }
    let tags = run(&cli, "get tags -k types --types").await.expect_code(0);
    assert!(tags.text().contains("new"), "{}", tags.text());
    let shown = run(&cli, "keyspace show types -o json").await.expect_code(0).json();
    assert_eq!(shown["quota_bytes"], 1 << 30, "{shown}");
    cli
}

fn fixture(name: &str) -> Vault {
    Vault { root: Path::new(ROOT).join("tests/fixtures").join(name), _temporary: None }
}
