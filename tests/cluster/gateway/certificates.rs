//! TLS versions, and the expiry of the gateway certificate.

use std::sync::Arc;

use atoll_node::control::pki::issue::{Validity, issue_for_gateway};
use atoll_protocol::time::WallTime;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio_rustls::TlsConnector;

use super::{Gateway, TLS, atoll};
use crate::harness::{CLUSTER, Cluster, admin_port, http, is_available, name, now, tls, until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn tls_1_2_is_offered_unless_it_is_turned_off() {
    for setting in ["", "tls_version_min = '1.3'"] {
        let mut cluster = Cluster::single().await;
        atoll(&cluster.cli(), "cert gateway db.test").await;
        let gateway = Gateway::enable(&mut cluster, &format!("{TLS}{setting}")).await;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(cluster.path("certs/ca.crt")).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .with_protocol_versions(&[&rustls::version::TLS12])
        .unwrap();
        let connector = TlsConnector::from(Arc::new(
            config.with_root_certificates(roots).with_no_client_auth(),
        ));
        let handshake =
            connector.connect("db.test".try_into().unwrap(), gateway.connect().await).await;
        let mut stream = if setting.is_empty() {
            handshake.unwrap()
        } else {
            handshake.unwrap_err();
            cluster.node(0).prints(&["TLS handshake failed", "gateway.tls_version_min"]).await;
            tls(&cluster, &gateway.address, "db.test", None).await.unwrap()
        };
        // The console is served under the names of the certificate.
        for (request, status) in [
            ("GET /console/\nHost: db.test", 200),
            ("GET /console/\nHost: other.test", 403),
            ("GET /\nAccept: text/html", 307),
            ("GET /", 404),
        ] {
            gateway.send_on(&mut stream, request, b"").await.is(status);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_expired_certificate_is_reported_and_blocks_neither_start_nor_renewal() {
    let mut cluster = Cluster::single().await;
    let cli = cluster.cli();
    let days_ago = |days: u64| WallTime::from_micros(now().as_micros() - days * 86_400_000_000);
    let validity = Validity { not_before: days_ago(9), not_after: days_ago(2) };
    let certs = cluster.certificates();
    issue_for_gateway(
        &certs,
        &certs,
        &name(CLUSTER),
        &name("gateway"),
        &["db.test".to_owned()],
        validity,
    )
    .unwrap();
    let gateway = Gateway::enable(&mut cluster, TLS).await;
    atoll(&cli, "config check eu-0.toml").await.expect_words(&["warning", "gateway.crt"]);
    tls(&cluster, &gateway.address, "db.test", None).await.unwrap_err();

    let admin = admin_port(&cli, 0).await;
    let remains = async |certificate: &str, days: std::ops::Range<f64>| {
        let metric = format!("atoll_tls_{certificate}_remaining_seconds");
        until(&metric, async || {
            let (_, page) = http(&admin, "GET /metrics").await;
            let line = page.lines().find(|line| line.starts_with(&metric)).ok_or("absent")?;
            let seconds: f64 = line.rsplit(' ').next().unwrap().parse().unwrap();
            if days.contains(&(seconds / 86_400.0)) { Ok(()) } else { Err(line.to_owned()) }
        })
        .await;
    };
    remains("gateway_certificate", -2.5..-1.5).await;
    let _connected = cluster.client().await;
    for other in ["certificate", "ca", "client_certificate"] {
        remains(other, 0.0..f64::MAX).await;
    }
    atoll(&cli, "cert renew certs/gateway.crt --days 3").await;
    remains("gateway_certificate", 2.5..3.5).await;
    tls(&cluster, &gateway.address, "db.test", None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_whole_pool_resumes_one_session() {
    if !is_available("openssl version", "the test of TLS resumption") {
        return;
    }
    let mut cluster = Cluster::single().await;
    atoll(&cluster.cli(), "cert gateway db.test").await;
    let gateway = Gateway::enable(&mut cluster, TLS).await;
    let (session, request) = (cluster.path("session.pem"), cluster.path("request"));
    std::fs::write(&request, "GET / HTTP/1.1\r\nHost: db.test\r\nConnection: close\r\n\r\n")
        .unwrap();
    for version in ["-tls1_2", "-tls1_3"] {
        for (option, expected) in
            [("-sess_out", "New,"), ("-sess_in", "Reused,"), ("-sess_in", "Reused,")]
        {
            let mut openssl = tokio::process::Command::new("openssl");
            openssl.args(["s_client", "-ign_eof", "-connect", &gateway.address, version, option]);
            openssl.arg(&session).stdin(std::fs::File::open(&request).unwrap());
            let output = openssl.output().await.unwrap();
            let text = String::from_utf8_lossy(&output.stdout);
            assert!(text.contains(expected) && text.contains("HTTP/1.1 404"), "{version}: {text}");
        }
    }
}
