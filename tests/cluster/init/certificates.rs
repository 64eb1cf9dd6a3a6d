//! Listing, renewal and CA rotation.

use std::collections::BTreeMap;

use atoll_client::{Client, ProfileFile, Role};
use atoll_node::control::pki::issue::{Validity, issue_for_gateway};
use atoll_protocol::time::WallTime;
use serde_json::Value;

use super::Desk;
use crate::harness::{Load, Process, Seats, connect, is_available, name, until};

/// The rows of `cert list`, by path within the cluster directory.
async fn list(desk: &Desk) -> BTreeMap<String, Value> {
    let rows: Value = desk.ok("cert list --ca-dir shop -o json").await.json();
    rows.as_array()
        .unwrap()
        .iter()
        .map(|row| (row["file"].as_str().unwrap().replace("shop/", ""), row.clone()))
        .collect()
}

#[tokio::test]
async fn renewal_covers_expired_but_not_revoked_or_foreign_certificates() {
    let desk: Desk = Desk::new(1).await;
    let certs: std::path::PathBuf = desk.path("shop/certs");
    let past: Validity = Validity::days(WallTime::from_micros(0), 1);
    issue_for_gateway(
        &certs,
        &certs,
        &name("shop"),
        &name("old"),
        &["*.a.test".into(), "::1".into()],
        past,
    )
    .unwrap();
    for line in [
        "cert client stolen",
        "cert revoke shop/certs/stolen.crt --offline",
        "cert ca --cluster shop --dir other",
        "cert admin foreign --ca-dir other --out shop/certs",
    ] {
        desk.ok(line).await;
    }
    let before: BTreeMap<String, Value> = list(&desk).await;
    assert_eq!(before["certs/old.crt"]["status"], "expired");
    assert_eq!(before["certs/stolen.crt"]["status"], "revoked");
    assert_eq!(before["eu-1/certs/gateway.crt"]["kind"], "gateway");
    desk.refused("cert renew --days 9000", "after its CA").await;
    desk.refused("cert renew shop/certs/foreign.crt", "another CA").await;
    desk.ok("cert renew --within 30d").await.expect_words(&["renewed 1 certificate\n"]);
    desk.ok("cert renew").await.expect_words(&["renewed 4 certificates"]);
    for (file, row) in list(&desk).await {
        let is_kept: bool =
            ["certs/ca.crt", "certs/stolen.crt", "certs/foreign.crt"].contains(&&*file);
        assert_eq!(row["serial"] == before[&file]["serial"], is_kept, "{file}");
        assert_eq!(row["names"], before[&file]["names"]);
        assert_ne!(row["status"], "expired");
    }
    desk.ok("config check shop/eu-1/atoll.toml").await;
    desk.ok("cert revoke shop/certs/admin.crt --offline")
        .await
        .expect_words(&["revoke it too", "replaced/admin-"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn an_ed25519_ca_gets_an_ecdsa_gateway_chain() {
    if !is_available("openssl genpkey -algorithm ed25519", "the Ed25519 CA") {
        return;
    }
    let desk: Desk = Desk::empty();
    desk.bash("mkdir -p shop/certs; cd shop/certs; openssl req -x509 -newkey ed25519 -nodes -days 999 -subj /CN=old/O=shop -keyout ca.key -out ca.crt").await;
    desk.init(1).await.expect_words(&["atoll cert gateway-ca"]);
    desk.bash("openssl verify -CAfile shop/certs/ca.crt shop/eu-1/certs/gateway.crt").await;
    desk.ok("cert gateway-ca").await;
    desk.ok("cert renew").await;
    desk.bash("openssl verify -CAfile shop/certs/ca.crt shop/eu-1/certs/eu-1.crt").await;
    desk.bash(
        "openssl verify -x509_strict -CAfile shop/certs/gateway-ca.crt shop/eu-1/certs/gateway.crt",
    )
    .await;
    let text: String = desk.bash("openssl x509 -text -in shop/eu-1/certs/gateway.crt").await;
    assert!(text.contains("P-256") && text.contains("ecdsa-with-SHA256"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_ca_is_rotated_under_load() {
    let _seats: Seats = Seats::one().await;
    // A quorum of two replicas needs both, so any broken link would fail requests.
    let desk: Desk = Desk::new(2).await;
    let nodes: Vec<Process> = desk.start(2).await;
    let profile: ProfileFile = ProfileFile::load(&desk.path("shop/client.toml")).unwrap();
    desk.bash("mkdir old; cp -rp shop/certs shop/client.toml old").await;
    let never_restarted: Client = connect(&profile, Role::Client).await;
    for step in ["start", "switch", "finish"] {
        desk.refused(
            &format!("cert rotate-ca {}", if step == "finish" { "start" } else { "finish" }),
            &format!("rotate-ca {step}"),
        )
        .await;
        let client: Client = connect(&profile, Role::Client).await;
        let load: Load = Load::start(&client);
        let offsets: Vec<usize> = nodes.iter().map(|node| node.output().len()).collect();
        desk.ok(&format!("cert rotate-ca {step}")).await;
        for (node, offset) in nodes.iter().zip(offsets) {
            until("the node uses the new files", async || {
                let log: String = node.output().split_off(offset);
                let since: Option<&str> =
                    log.split_once("certificates loaded").map(|(_, since)| since);
                let is_done: bool = since
                    .is_some_and(|since| step != "switch" || since.contains("peer disconnected"));
                if is_done { Ok(()) } else { Err(log) }
            })
            .await;
        }
        load.goes_on().await;
        assert_eq!(load.failures().await, Vec::<String>::new(), "{step}: {}", nodes[0].output());
        client.close().await;
    }
    desk.healthy().await;
    until("the first client has reconnected", async || {
        never_restarted.keyspace("default").get("load-0").await.map_err(|error| error.to_string())
    })
    .await;
    desk.write("old/certs/ca.crt", &desk.read("shop/certs/ca.crt"));
    desk.run("status --profile old/client.toml").await.expect_code(7);
}
