//! `atoll app list`, `rotate` and `remove`, and credentials that change outside them.

use serde_json::{Value, json};

use super::Desk;
use super::site::Site;
use crate::harness::Seats;

async fn listed(desk: &Desk, name: &str) -> Value {
    let rows = desk.ok("app list -o json").await.json();
    rows.as_array().unwrap().iter().find(|row| row["name"] == name).cloned().unwrap_or_default()
}

/// The exit code of a write with the profile in `folder`.
async fn write_as(desk: &Desk, folder: &str) -> Option<i32> {
    desk.run(&format!("set k v -k worker --deadline 20s --profile {folder}/client.toml")).await.code
}

#[tokio::test(flavor = "multi_thread")]
async fn applications_are_rotated_and_removed() {
    let _seats = Seats::one().await;
    let site = Site::found().await;
    for command in ["rotate typo", "rotate typo --finish", "remove typo --confirm typo"] {
        site.refused(&format!("app {command}"), "atoll app list").await;
    }
    assert!(!site.path("shop/apps/typo").exists());
    rotate_passwords(&site).await;
    rotate_certificates(&site).await;
    remove(&site).await;
}

async fn rotate_passwords(desk: &Desk) {
    let first = desk.ok("app create web -k pages -o json").await.json();
    let second = desk.ok("app rotate web -o json").await.json();
    assert_ne!(second["ATOLL_PASSWORD"], first["ATOLL_PASSWORD"]);
    assert_eq!(listed(desk, "web").await["passwords"], 2);
    desk.refused("app rotate web", "web --finish").await;
    for revoked in [1, 0] {
        let finished = desk.ok("app rotate web --finish -o json").await.json();
        assert_eq!(finished["passwords"].as_array().unwrap().len(), revoked);
    }
    assert_eq!(desk.ok("app create web -k pages -o json").await.json(), second);

    // A rotation with `atoll password`, which the folder does not see.
    let saved = desk.ok("password list web -o json").await.json();
    desk.ok("password create web").await;
    desk.refused("app rotate web --finish", "newest password").await;
    desk.ok(&format!("password revoke web --id {}", saved[0]["id"].as_str().unwrap())).await;
    for _ in 0..2 {
        let repeated = desk.ok("app create web -k pages -o json").await;
        let settings = repeated.expect_words(&["omit the password"]).json();
        assert_eq!(settings["ATOLL_HTTP"], first["ATOLL_HTTP"]);
    }
    desk.refused("app rotate web --finish", "start a rotation").await;
    assert_eq!(listed(desk, "web").await["passwords"], 1);

    desk.bash("rm -r shop/apps/web").await;
    assert_eq!(desk.ok("app rotate web -o json").await.json()["ATOLL_KEYSPACE"], "pages");
}

async fn rotate_certificates(desk: &Desk) {
    desk.ok("app create worker --sdk").await;
    desk.bash("cp -rp shop/apps/worker first").await;
    assert!(!desk.ok("app rotate worker").await.text().contains("PASSWORD"));
    assert_eq!(write_as(desk, "first").await, Some(0));
    desk.ok("app rotate worker --finish").await;
    assert_eq!(write_as(desk, "first").await, Some(7));
    assert_eq!(write_as(desk, "shop/apps/worker").await, Some(0));
}

async fn remove(desk: &Desk) {
    desk.bash("cp -rp shop/apps/worker second; touch shop/apps/web/notes").await;
    for line in ["app rotate worker", "keyspace grant pages worker read", "client limit worker 99"]
    {
        desk.ok(line).await;
    }
    desk.refused("app remove worker", "--confirm worker").await;
    desk.refused("app remove worker --confirm worker --out shop/apps/web", "not the folder").await;
    let row = listed(desk, "worker").await;
    assert_eq!(row["grants"], json!({"pages": "read", "worker": "write"}));
    assert_eq!(row["certificates"], 2);

    desk.bash("mv shop/certs/ca.key .").await;
    desk.refused("app remove worker --confirm worker", "restore ca.key").await;
    desk.bash("mv ca.key shop/certs").await;
    desk.ok("app remove worker --confirm worker").await.expect_words(&["revoked 2 certificates"]);
    assert_eq!(write_as(desk, "second").await, Some(7));
    assert_eq!(listed(desk, "web").await["passwords"], 2);
    desk.ok("app remove web --confirm web").await;
    assert_eq!(desk.ok("app list -o json").await.json(), json!([]));
    assert_eq!(desk.bash("find shop/apps -type f").await, "shop/apps/web/notes\n");
    assert_eq!(desk.ok("get k -k worker -o raw").await.text(), "v");
}
