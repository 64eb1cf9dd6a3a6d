//! Listing, renewal and CA rotation.

use std::collections::BTreeMap;

use atoll_client::{Client, ProfileFile, Role};
use atoll_node::control::pki::issue::{PemCertificate, Validity, issue_for_gateway, read_revoked};
use atoll_protocol::time::WallTime;
use serde_json::Value;

use super::Desk;
use super::site::Site;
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
    desk.refused("cert renew --days 9000 --offline", "after its CA").await;
    desk.refused("cert renew shop/certs/foreign.crt", "another CA").await;
    desk.ok("cert renew --within 30d --offline").await.expect_words(&["renewed 1 certificate\n"]);
    desk.ok("cert renew --offline").await.expect_words(&["renewed 4 certificates"]);
    for (file, row) in list(&desk).await {
        let is_kept = ["certs/ca.crt", "certs/stolen.crt", "certs/foreign.crt"].contains(&&*file);
        assert_eq!(row["serial"] == before[&file]["serial"], is_kept, "{file}");
        assert_eq!(row["names"], before[&file]["names"]);
        assert_ne!(row["status"], "expired");
    }
    desk.ok("config check shop/eu-1/atoll.toml").await;
    desk.ok("cert revoke shop/certs/admin.crt --offline")
        .await
        .expect_words(&["also revoked", "replaced/admin-"]);
}

/// Renews the certificate `file`, and keeps a copy of the present one as `copy`.
async fn renew(desk: &Desk, file: &str, copy: &str) {
    desk.write(copy, &desk.read(file));
    desk.ok(&format!("cert renew {file} --offline")).await;
}

/// Whether the list in `shop/certs` has each of `files`.
fn revoked<const N: usize>(desk: &Desk, files: [&str; N]) -> [bool; N] {
    let lists = read_revoked(&desk.path("shop/certs")).unwrap();
    files.map(|file| lists.since(PemCertificate::read(&desk.path(file)).unwrap().der()).is_some())
}

#[tokio::test]
async fn a_revocation_covers_the_earlier_certificates_of_its_holder_and_no_later_one() {
    let desk: Desk = Desk::new(1).await;
    let (web, other) = ("shop/certs/web.crt", "shop/certs/other.crt");
    desk.ok("cert client web").await;
    desk.ok("cert client other").await;
    renew(&desk, other, "other-1").await;
    for copy in ["web-1", "web-2", "web-3"] {
        renew(&desk, web, copy).await;
    }
    desk.ok("cert revoke web-2 --offline").await.expect_words(&["also revoked", "replaced/web-"]);
    let all = ["web-1", "web-2", "web-3", web, "other-1"];
    assert_eq!(revoked(&desk, all), [true, true, false, false, false]);

    // Each CA of a rotation revokes its own.
    desk.write("web-4", &desk.read(web));
    desk.ok("cert rotate-ca start --force").await;
    desk.ok("cert rotate-ca switch --force").await;
    let revoke = format!("cert revoke {web} --offline");
    desk.bash("mv shop/certs/rotation/ca.key .").await;
    desk.refused(&revoke, "atoll cert revoke --serial").await;
    assert_eq!(revoked(&desk, ["web-4", web]), [false, false]);
    desk.bash("mv ca.key shop/certs/rotation").await;
    desk.ok(&revoke).await;
    assert_eq!(revoked(&desk, ["web-3", "web-4", web, "other-1"]), [true, true, true, false]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_earlier_certificate_in_use_is_not_revoked() {
    let _seats: Seats = Seats::one().await;
    let site = Site::found().await;
    let node = "shop/eu-1/certs/eu-1.crt";
    renew(&site, node, "node-1").await;
    for options in ["", " --offline"] {
        site.refused(&format!("cert revoke {node}{options}"), "node eu-1 may still use").await;
    }
    renew(&site, node, "node-2").await;
    site.install_all().await;
    site.retry("cert revoke node-2").await;
    assert_eq!(revoked(&site, ["node-1", "node-2", node]), [true, true, false]);

    let admin = "shop/certs/admin.crt";
    site.bash("cp -rp shop earlier").await;
    renew(&site, admin, "admin-1").await;
    let revoke = format!("cert revoke {admin} --ca-dir shop/certs --profile earlier/client.toml");
    site.refused(&revoke, "this command's profile uses").await;
    assert_eq!(revoked(&site, ["admin-1", admin]), [false, false]);
}

#[tokio::test]
async fn gateway_certificates_that_apple_rejects_cause_a_warning() {
    let desk: Desk = Desk::new(1).await;
    for (line, warns) in [
        ("cert renew --offline --days 824", false),
        ("cert renew --offline --days 825", true),
        ("cert gateway db.test --days 1825", true),
        ("cert renew shop/certs/admin.crt --days 1825", false),
    ] {
        assert_eq!(desk.ok(line).await.stderr.contains("macOS"), warns, "{line}");
    }
}

#[tokio::test]
async fn a_certificate_of_a_retired_ca_is_renewed_only_by_name_and_in_place() {
    let desk: Desk = Desk::empty();
    for line in [
        "cert ca --cluster shop",
        "cert client web",
        "cert client outside --out elsewhere",
        "cert revoke certs/web.crt --offline",
    ] {
        desk.ok(line).await;
    }
    for step in ["start", "switch", "finish"] {
        desk.refused(&format!("cert rotate-ca {step}"), "cannot check the nodes").await;
        desk.ok(&format!("cert rotate-ca {step} --force")).await;
    }
    desk.ok("cert renew").await.expect_words(&["working offline", "renewed 0"]);
    desk.refused("cert renew elsewhere/outside.crt", "another CA").await;
    desk.ok("cert renew certs/web.crt").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn renewal_and_rotation_follow_the_running_nodes() {
    let _seats: Seats = Seats::one().await;
    let mut site = Site::found().await;
    site.bash("rm shop/eu-1/certs/gateway.*").await;
    site.ok("cert gateway former-address.test --out shop/eu-1/certs").await;
    site.install_all().await;
    site.grow(&["us/a/us-1"]).await;
    until("the URL is found to be invalid", async || {
        let said = site.ok("app create web").await.stderr;
        if said.contains("eu-1 is not valid for 127.0.0.1") { Ok(()) } else { Err(said) }
    })
    .await;
    site.ok("cert renew --within 1d").await.expect_words(&["renewed 1 certificate\n"]);
    assert_eq!(list(&site).await["eu-1/certs/gateway.crt"]["names"][1], "127.0.0.1");
    site.ok("app create worker --sdk").await;
    let seed = site.addresses["us-1"].to_string();
    assert!(site.read("shop/apps/worker/client.toml").contains(&seed));
    site.ok("app create stolen --sdk").await;
    site.ok("cert revoke shop/apps/stolen/stolen.crt").await;

    // Without an admin certificate, the check uses a temporary one.
    site.bash("mv shop/certs/admin.key .").await;
    site.ok("cert rotate-ca start").await;
    site.bash("mv admin.key shop/certs").await;
    site.install("shop/eu-1", "eu-1").await;
    let before = list(&site).await;
    site.refused("cert rotate-ca switch", "us-1 does not trust").await;
    assert_eq!(list(&site).await, before);
    site.ok("topology remove-dc us").await;
    site.ok("topology show --wait").await;
    site.kill("us-1");
    assert!(!site.ok("cert renew").await.expect_words(&["was removed"]).text().contains("us-1"));
    assert!(!site.read("shop/apps/worker/client.toml").contains(&seed));
    site.retry("cert rotate-ca switch").await;
    site.refused("cert rotate-ca finish", "eu-1 still uses a node certificate").await;
    let removed = site.ok("app remove worker --confirm worker -o json").await.json();
    assert_eq!(removed["certificates"].as_array().unwrap().len(), 3, "of both CAs");
    site.install_all().await;
    site.retry("cert rotate-ca finish").await;

    site.refused("app create stolen --sdk", "atoll app rotate stolen").await;
    site.ok("app rotate stolen").await;
    site.ok("set k v -k stolen --deadline 20s --profile shop/apps/stolen/client.toml").await;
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
    desk.ok("cert renew --offline").await;
    desk.bash("openssl verify -CAfile shop/certs/ca.crt shop/eu-1/certs/eu-1.crt").await;
    desk.bash(
        "openssl verify -x509_strict -CAfile shop/certs/gateway-ca.crt shop/eu-1/certs/gateway.crt",
    )
    .await;
    let text = desk.bash("openssl x509 -text -in shop/eu-1/certs/gateway.crt").await;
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
        let said = desk.ok(&format!("cert rotate-ca {step}")).await.stderr;
        assert_eq!(said.contains("admin is connected with"), step == "finish", "{said}");
        for (node, offset) in nodes.iter().zip(offsets) {
            until("the node uses the new files", async || {
                let log = node.output().split_off(offset);
                let since: Option<&str> =
                    log.split_once("certificates loaded").map(|(_, since)| since);
                let is_done = since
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
