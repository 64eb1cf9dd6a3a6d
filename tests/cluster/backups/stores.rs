//! Folders and real S3 servers, and their faults.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};

use rustix::process::Signal;

use super::{Vault, fill, pairs, run, run_all};
use crate::harness::{Cli, Cluster, Process, free_address, is_available, shell};
use crate::topology::succeeds;

/// `cli` for the bucket `bucket` at this port. With an endpoint and keys, no metadata service is asked.
/// The system's root certificates are hidden, because plain HTTP must not need them.
fn with_s3(cli: Cli, port: u16) -> Cli {
    cli.with_env("ATOLL_BACKUP_REPOSITORY", "s3://bucket/some/prefix")
        .with_env("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{port}"))
        .with_env("AWS_ACCESS_KEY_ID", "tester")
        .with_env("AWS_SECRET_ACCESS_KEY", "test-secret")
        .with_env("NO_PROXY", "*")
        .with_env("AWS_CA_BUNDLE", "")
        .with_env("SSL_CERT_FILE", "/dev/null")
        .with_env("SSL_CERT_DIR", "")
}

fn free_tcp_port() -> u16 {
    std::iter::repeat_with(|| free_address().port())
        .find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
        .unwrap()
}

/// Runs all commands against the server that `script` starts for a port.
async fn check_server(script: impl FnOnce(u16) -> String) {
    let (vault, cluster, port) = (Vault::new().await, Cluster::single().await, free_tcp_port());
    let mut server = Process::spawn(
        shell(&script(port)).current_dir(&vault.root),
        &vault.root.join("server.log"),
    )
    .unwrap();
    let cli = with_s3(vault.with(cluster.cli()), port);
    fill(&cluster, "default", 300).await;
    succeeds(&cli, &["backup", "create", "--timeout", "10s"]).await;
    run_all(&cli, &["backup create --full", "delete key-7", "backup create"]).await;
    let pruned = run(&cli, "backup prune --keep-last 1 --lock-timeout 0s -o json")
        .await
        .expect_code(0)
        .json();
    assert!(pruned["deleted_objects"].as_u64() >= Some(2), "{pruned}");
    run_all(&cli, &["backup verify", "backup restore --as copy"]).await;
    assert_eq!(pairs(&cli, "copy").await, pairs(&cli, "default").await);

    run(&cli.clone().with_env("AWS_SECRET_ACCESS_KEY", "wrong"), "backup create")
        .await
        .expect_code(1)
        .expect_words(&["403", "credentials"]);
    server.signal(Signal::STOP);
    run(&cli, "backup create --timeout 2s")
        .await
        .expect_code(1)
        .expect_words(&["cannot write", "no backup was created"]);
    server.signal(Signal::CONT);
    assert_eq!(
        run(&cli, "backup list -o json").await.expect_code(0).json().as_array().unwrap().len(),
        1
    );
    server.kill();
    run(&cli, "backup list --timeout 1s").await.expect_code(1).expect_words(&["cannot list"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn rclone_serves_as_a_repository() {
    if is_available("rclone serve s3 --help | grep -q auth-key", "backups to rclone's S3 server") {
        check_server(|port| format!("mkdir -p s3/bucket && exec rclone serve s3 s3 --config '' --addr 127.0.0.1:{port} --auth-key tester,test-secret")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn seaweedfs_serves_as_a_repository() {
    if is_available("weed version", "backups to SeaweedFS") {
        check_server(|port| {
            let others = ["master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"];
            let others = others.map(|flag| format!("-{flag}={}", free_tcp_port())).join(" ");
            format!(
                "AWS_ACCESS_KEY_ID=tester AWS_SECRET_ACCESS_KEY=test-secret exec weed server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 \
                 -master.peers=none -master.telemetry=false -master.volumeSizeLimitMB=8 -volume.max=30 -filer.localSocket=filer.sock -s3.localSocket=s3.sock \
                 -s3 -s3.port.iceberg=0 -s3.port={port} {others}"
            )
        }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn damage_a_wrong_key_and_a_failed_write_are_reported() {
    let (vault, cluster) = (Vault::new().await, Cluster::single().await);
    let cli = vault.with(cluster.cli());
    run_all(&cli, &["set secret-key secret-value", "backup create", "backup keygen other.key"])
        .await;
    run(&cli, "backup keygen other.key").await.expect_code(2).expect_words(&["already exists"]);
    for command in
        ["create", "create --full", "list", "verify", "prune --keep-last 1", "restore --as copy"]
    {
        run(&cli, &format!("backup {command} --key-file other.key"))
            .await
            .expect_code(7)
            .expect_words(&["wrong key"]);
    }
    assert_eq!(vault.objects("").len(), 3, "a manifest, a key list and the values");
    for path in vault.objects("") {
        let (intact, name) =
            (fs::read(&path).unwrap(), path.file_name().unwrap().to_str().unwrap());
        assert!(!intact.windows(6).any(|bytes| bytes == b"secret"));
        fs::write(&path, [&intact[..50], &[!intact[50]], &intact[51..]].concat()).unwrap();
        assert!(run(&cli, "backup verify").await.expect_code(8).text().contains(name));
        fs::write(&path, intact).unwrap();
    }
    let data = vault.root.join("repository/data");
    fs::remove_dir_all(&data).unwrap();
    run(&cli, "backup restore --as copy").await.expect_code(8).expect_words(&["is missing"]);
    assert!(!run(&cli, "keyspace list").await.text().contains("copy"));
    fs::write(&data, "not a folder").unwrap();
    run(&cli, "backup create").await.expect_code(1).expect_words(&["no backup was created"]);
    let markers = vault.objects("damaged").len();
    assert_eq!(vault.objects("").len() - markers, 1, "no new manifest, and no lock");
}
