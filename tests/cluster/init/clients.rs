//! Applications connect with what `atoll app create` gives them.

use serde_json::Value;

use super::Desk;
use crate::harness::{Process, ROOT, Seats, is_available};

#[tokio::test(flavor = "multi_thread")]
async fn an_application_gets_only_its_grant_and_keeps_its_credentials() {
    let _seats: Seats = Seats::one().await;
    let desk: Desk = Desk::new(2).await;
    let _nodes: Vec<Process> = desk.start(2).await;
    let first: Value = desk.ok("app create web --redis -o json").await.json();
    let url = first["ATOLL_REDIS"].as_str().unwrap();
    assert!(url.starts_with("rediss://web:") && url.ends_with("/0"), "{url}");
    assert_eq!(desk.ok("app create web --redis -o json").await.json(), first);
    desk.ok("password revoke web").await;
    assert_ne!(
        desk.ok("app create web -o json").await.json()["ATOLL_PASSWORD"],
        first["ATOLL_PASSWORD"]
    );

    desk.ok("set k v -k web").await;
    desk.ok("app create reports -k web --access read --sdk").await;
    desk.ok("app create reports -k web --sdk").await;
    let reports = "--profile shop/apps/reports/client.toml --deadline 20s";
    assert_eq!(desk.ok(&format!("get k -k web -o raw {reports}")).await.text(), "v");
    desk.run(&format!("set k w -k web {reports}")).await.expect_code(7);
    desk.ok("keyspace create payroll").await;
    desk.refused(&format!("get k -k payroll {reports}"), "payroll").await;

    desk.ok("keyspace open payroll").await;
    desk.refused("app create other -k payroll", "lock out").await;
    desk.refused("app create other -k typo --access read", "no keyspace").await;
    desk.refused("app create other --out shop/apps/web", "not empty").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn java_and_chromium_verify_the_gateway_certificate() {
    let _seats: Seats = Seats::all().await;
    let desk: Desk = Desk::new(1).await;
    let _nodes: Vec<Process> = desk.start(1).await;
    desk.ok("app create web --redis").await;
    let run = async |script: &str| desk.bash(&format!(". shop/apps/web/env\n{script}")).await;
    if is_available("java --list-modules | grep jdk.compiler", "Java as a TLS client") {
        run(
            "keytool -importcert -noprompt -file $ATOLL_CA -keystore atoll.p12 -storepass changeit",
        )
        .await;
        let trust =
            "-Djavax.net.ssl.trustStore=atoll.p12 -Djavax.net.ssl.trustStorePassword=changeit";
        let replies = run(&format!("java {trust} '{ROOT}/tests/cluster/init/Connect.java'")).await;
        assert_eq!(replies, "TLSv1.2 +OK\nTLSv1.3 +OK\nHTTP 200\n");
    }
    if is_available("type chromium certutil timeout", "Chromium as a TLS client") {
        let open = "timeout 90 chromium --headless --no-sandbox --no-proxy-server --disable-background-networking \
            --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' --dump-dom $ATOLL_HTTP/console/";
        run("mkdir -p .pki/nssdb; certutil -d sql:.pki/nssdb -N --empty-password").await;
        let untrusted = run(&format!("{open} 2>&1 || true")).await;
        assert!(untrusted.contains("ERR_CERT_AUTHORITY_INVALID"), "{untrusted}");
        run("certutil -d sql:.pki/nssdb -A -n atoll -t C,, -i $ATOLL_CA").await;
        let page = run(open).await;
        assert!(page.contains("app.js") && !page.contains("ERR_"), "{page}");
    }
}
