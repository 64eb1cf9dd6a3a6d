//! The same workload through every driver, against real servers.

use std::path::Path;
use std::process::Command;

use atoll_launcher::{Process, Start, free_address, until};

use crate::cluster::{Cluster, Outcome, loadgen};
use crate::{ended, fact};

const ALL_BUT_SCANS: &str = "--mix get=1,put=1,insert=1,update=1,delete=1,add=1,mget=1,mput=1";
const SHORT: &str = "--closed 2 --processes 2 --ops 120 --warmup 0s --force --verify --keys 40 --value fixed:50 --out out -o json";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[track_caller]
fn assert_verified(outcome: Outcome) {
    let summary = outcome.expect(0).json();
    assert_eq!(ended(&summary), (120, 0), "{summary}");
    assert!(
        fact(&summary, "bytes_read") > 0 && summary["verification"]["keys"].as_u64() > Some(40),
        "{summary}"
    );
    assert_eq!(summary["verification"]["inconclusive"], 0, "{summary}");
}

#[test]
fn every_operation_runs_through_the_sdk_and_the_gateways() {
    let cluster = Cluster::start();
    let password = cluster.variable("ATOLL_PASSWORD");
    let http = cluster.variable("ATOLL_HTTP").replace("//", &format!("//client:{password}@"));
    cluster.atoll(&words("keyspace create all --kind merged --group-bytes 11"));
    let run = |line: String| cluster.loadgen(&words(&format!("run {SHORT} {line}")));
    for target in [
        ",scan=1 --key-prefix a/ --keyspace all".to_owned(),
        format!(",scan=1 --key-prefix b/ --keyspace all --target {http}"),
        format!(" --key-prefix c/ --keyspace redis --target {http}"),
        format!(" --key-prefix d/ --target {}", cluster.variable("ATOLL_REDIS")),
    ] {
        assert_verified(run(format!("--ttl 1h {ALL_BUT_SCANS}{target}")));
        assert!(!String::from_utf8(cluster.read("out/report.json")).unwrap().contains(&password));
    }
    let available = cluster.variable("ATOLL_REDIS_AVAILABLE");
    for (options, code, problem) in [
        ("--mix add=1".to_owned(), 2, "--kind merged"),
        (format!("--mix add=1 --target {http}"), 2, "--kind merged"),
        (format!("--mix put=1,scan=1 --target {http}"), 2, "--group-bytes 13"),
        (format!("--mix put=1,scan=1 --target {available}"), 2, "cannot run `scan`"),
        (format!("--mix update=1 --target {available}"), 2, "cannot run `update`"),
        (format!("--mix put=1 --level ALL --target {available}"), 2, "no consistency levels"),
        (format!("--mix put=1 {http}"), 2, "http://***@"),
        (format!("--mix put=1 --target {}", http.replace('@', "x@")), 7, "LOADGEN_PASSWORD"),
    ] {
        let refused = run(options).expect(code);
        assert!(
            refused.stderr.contains(problem) && !refused.stderr.contains(&password),
            "{refused:?}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn each_step_of_a_sweep_inserts_new_keys() {
    let cluster = Cluster::start();
    let sweep = "sweep --mix insert=1 --rates 100..100 --ops 10 --warmup 0s --force --slo p50<1us --retries 2";
    cluster.loadgen(&words(sweep)).expect(8);
    assert_eq!(cluster.atoll(&["export"]).lines().count(), 30);
}

/// Starts a Redis that requires TLS and a password. Returns its port too, or `None` if it is not installed.
async fn start_redis(folder: &Path, more: &str) -> Option<(Process, u16)> {
    if Command::new("redis-server").arg("--version").output().is_err() {
        let mut skip = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/skip"));
        assert!(
            skip.args(["loadgen against Redis", "redis-server is missing"])
                .status()
                .unwrap()
                .success()
        );
        return None;
    }
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    std::fs::write(folder.join("crt"), own.cert.pem()).unwrap();
    std::fs::write(folder.join("key"), own.signing_key.serialize_pem()).unwrap();
    let started = until("Redis has a free port", async || {
        let (port, bus) = (free_address().port(), free_address().port());
        let options = format!(
            "--bind 127.0.0.1 --port 0 --tls-port {port} --tls-cert-file crt --tls-key-file key --tls-auth-clients no --requirepass sesame \
             --cluster-port {bus} {more}"
        );
        let mut command = Command::new("redis-server");
        let mut process = Process::spawn(
            command.args(words(&options)).current_dir(folder),
            &folder.join(format!("{port}.log")),
        )
        .unwrap();
        match process.started("Ready to accept connections").await {
            Start::Serving => Ok((process, port)),
            Start::Ended { output, .. } => Err(output),
        }
    });
    Some(started.await)
}

#[tokio::test]
#[ignore = "slow"]
async fn redis_is_driven_over_tls_and_an_eviction_is_a_loss() {
    let folder = tempfile::TempDir::new().unwrap();
    let Some((_redis, port)) = start_redis(folder.path(), "").await else { return };
    let url = format!("rediss://default:sesame@127.0.0.1:{port}");
    let run = |line: &str, event: &str| {
        let (line, event) = (
            format!("{line} --deadline 30s --target {url}"),
            format!("0s:redis-cli --cacert crt -u {url} {event}"),
        );
        loadgen(folder.path(), &[&words(&line)[..], &["--event", &event]].concat())
    };
    assert!(run("load", "ping").expect(7).stderr.contains("--tls-ca"));
    assert_verified(run(
        &format!("run {SHORT} {ALL_BUT_SCANS} --tls-ca crt"),
        "config set maxmemory 4mb maxmemory-policy allkeys-lru",
    ));
    for file in ["out/report.json", "out/report.html"] {
        let text = std::fs::read_to_string(folder.path().join(file)).unwrap();
        assert!(text.contains("default:***@") && !text.contains("sesame"), "{file}");
    }
    // The read-back waits for this event, which waits for the last insert.
    let redis = format!("redis-cli --cacert crt -u {url}");
    let event = format!(
        "ping; until [ $({redis} keys 'late*' | wc -l) = 120 ]; do :; done; {redis} flushall"
    );
    let flushed =
        run(&format!("run {SHORT} --mix insert=1 --key-prefix late --tls-ca crt"), &event)
            .expect(8);
    assert!(flushed.stderr.contains("120 of 120 keys do not hold"), "{flushed:?}");
    let evicted =
        run("load --keys 100 --value fixed:64k --closed 1 --verify --tls-ca crt", "ping").expect(8);
    assert!(
        evicted.stderr.contains("of 100 keys do not hold what was acknowledged"),
        "{evicted:?}"
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn a_broken_connection_to_a_redis_cluster_repeats_no_addition() {
    let folder = tempfile::TempDir::new().unwrap();
    let options = "--cluster-enabled yes --tls-cluster yes --tls-ca-cert-file crt";
    let Some((_redis, port)) = start_redis(folder.path(), options).await else { return };
    let url = format!("rediss://default:sesame@127.0.0.1:{port}");
    let redis = format!("redis-cli --no-auth-warning --cacert crt -u {url}");
    let form = format!("{redis} cluster addslotsrange 0 16383; {redis} cluster info");
    until("the cluster serves", async || {
        let output = Command::new("sh").args(["-c", &form]).current_dir(&folder).output().unwrap();
        let info = String::from_utf8(output.stdout).unwrap();
        if info.contains("cluster_state:ok") { Ok(()) } else { Err(info) }
    })
    .await;
    let line = format!(
        "run --mix add=8,mget=1,mput=1 --closed 16 --ops 5k --keys 20 --warmup 0s --force --verify --slo errors<=100% \
         --deadline 30s --tls-ca crt --target {url} -o json --event"
    );
    let event = format!("0s:{redis} -r 10 -i 0.05 client kill type normal");
    let summary = loadgen(folder.path(), &[&words(&line)[..], &[&event]].concat()).expect(0).json();
    assert_eq!(summary["verification"]["wrong"], 0, "{summary}");
}
