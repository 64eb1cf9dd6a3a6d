//! The nginx configuration of `docs/deploy/proxy.md`, in front of three nodes.

use std::collections::BTreeSet;

use super::{Gateway, KEYS, TLS, atoll};
use crate::harness::{
    Cluster, Process, Seats, Start, free_address, is_available, shell, tls, until,
};

const NGINX: &str = "PATH=$PATH:/usr/sbin exec nginx";
const HOST: &str = "db.example.com";

/// Starts nginx with the manual's example, in which only addresses and paths are replaced. Returns its address.
async fn start_nginx(cluster: &Cluster, nodes: &[Gateway]) -> (Process, String) {
    let (_, example) =
        include_str!("../../../docs/deploy/proxy.md").split_once("```nginx\n").unwrap();
    let mut site = example.split_once("```").unwrap().0.replace("/etc/nginx/atoll/", "certs/");
    for (number, node) in (1..).zip(nodes) {
        site = site.replace(&format!("10.0.0.{number}:7480"), &node.address);
    }
    assert!(!site.contains(":7480") && site.contains("listen 443"), "every address is replaced");
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {kind};"))
        .concat();
    until("nginx has a free port", async || {
        let address = free_address().to_string();
        let site = site.replace("listen 443", &format!("listen {address}"));
        // The example must override compression of all types, which weakens ETags.
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; error_log stderr notice; events {{}}
             http {{ access_log off; gzip on; gzip_types *; {temporary} {site} }}"
        );
        cluster.write("nginx.conf", config);
        let mut command = shell(&format!("{NGINX} -e stderr -p \"$PWD\" -c nginx.conf"));
        let mut process =
            Process::spawn(command.current_dir(cluster.path("")), &cluster.log("nginx")).unwrap();
        match process.started("getrlimit").await {
            Start::Serving => Ok((process, address)),
            Start::Ended { output, .. } => Err(output),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_nginx_example_serves_data_sessions_and_the_console() {
    if !is_available(&format!("{NGINX} -v"), "the test of the nginx example") {
        return;
    }
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = cluster.cli();
    atoll(&cli, &format!("cert gateway atoll-gateway {HOST}")).await;
    atoll(&cli, &format!("cert gateway {HOST} --name proxy")).await;
    atoll(&cli, "keyspace create plans --conflict serial").await;
    let created = atoll(&cli, "password create app").await;
    let password = created.text().trim();
    let mut nodes = Vec::new();
    for node in 0..3 {
        nodes.push(
            Gateway::enable_on(&mut cluster, node, &format!("{TLS}session_bytes_max = 3000")).await,
        );
    }
    let (_nginx, address) = start_nginx(&cluster, &nodes).await;
    let send = async |secret: &str, lines: &str, body: &str| {
        let mut stream = tls(&cluster, &address, HOST, None).await.unwrap();
        let lines = format!("{lines}\nHost: {HOST}\nAccept-Encoding: gzip");
        nodes[0].with_password(Some(secret)).send_on(&mut stream, &lines, body.as_bytes()).await
    };

    let mut token = "new".to_owned();
    for key in 0..100 {
        let put = format!("PUT {KEYS}/user//{key:06}\nAtoll-Session: {token}");
        token = send(password, &put, "v").await.is(204).header("atoll-session").to_owned();
    }
    assert_eq!(atoll(&cli, "get user//000099 -o raw").await.text().trim(), "v");
    let batch = format!(r#"{{"operations": []}}{}"#, " ".repeat(2 << 20));
    send(password, "POST /v1/keyspaces/default/batch", &batch).await.is(200);

    let plan = "/v1/keyspaces/plans/keys/ada";
    send(password, &format!("PUT {plan}"), &"free ".repeat(100)).await.is(204);
    let read = send(password, &format!("GET {plan}"), "").await.is(200);
    for status in [204, 412] {
        send(password, &format!("PUT {plan}\nIf-Match: {}", read.header("etag")), "pro")
            .await
            .is(status);
    }

    let printed = atoll(&cli, "console --print-url").await;
    let (_, link) = printed.text().trim().split_once("#login=").unwrap();
    let login = format!("POST /v1/console/session\nOrigin: https://{HOST}");
    let session = send(link, &login, "").await.is(200).json();
    let mut answering = BTreeSet::new();
    for _ in 0..6 {
        let shown = send(session["token"].as_str().unwrap(), "GET /v1/console/session", "").await;
        answering.insert(shown.is(200).json()["node"].to_string());
    }
    assert_eq!(answering.len(), 3);

    assert!(cluster.stop(2).await.success());
    let app = nodes[0].with_password(Some(password));
    let mut stream = tls(&cluster, &address, HOST, None).await.unwrap();
    for _ in 0..3 {
        app.send_on(&mut stream, &format!("GET {KEYS}/user//000000"), b"").await.is(200);
    }
}
