//! The Python package and `examples/`. Languages that are not installed are skipped.

use crate::harness::{
    DevCluster, HAS_PYTHON_PACKAGE, Process, ROOT, Seats, Start, is_available, shell,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_python_package_passes_its_tests() {
    if !is_available(HAS_PYTHON_PACKAGE, "the Python tests") {
        return;
    }
    let cluster =
        DevCluster::start(Seats::one().await, include_str!("../../topology/single-dc.toml"), &[])
            .await;
    let create = ["keyspace", "create", "serial", "--conflict", "serial", "--group-by", "/"];
    cluster.cli().ok(&create).await;
    cluster.cli().ok(&["keyspace", "create", "merging", "--data-types"]).await;
    let mut pytest = shell(&format!(
        "exec python3 -m pytest -q -p no:cacheprovider '{ROOT}/bindings/python/tests'"
    ));
    pytest.current_dir(cluster.dir()).env("ATOLL_PROFILE", cluster.profile_path());
    let (status, output) =
        Process::spawn(&mut pytest, &cluster.dir().join("pytest.log")).unwrap().ended().await;
    assert!(status.success(), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_examples_survive_the_loss_of_their_own_datacenter() {
    let examples = [
        ("python", HAS_PYTHON_PACKAGE, "true", "python3 session_store.py"),
        ("node", "node -e fetch", "node --check session-store.mjs", "node session-store.mjs"),
        (
            "go",
            "go version",
            r#"test -z "$(gofmt -l .)" && go vet . && go build -buildvcs=false -o "$OUT/go" ."#,
            r#""$OUT/go""#,
        ),
    ];
    let (seats, out) = (Seats::all().await, tempfile::tempdir().unwrap());
    let command = |language: &str, script: &str| {
        let mut command = shell(script);
        command.current_dir(format!("{ROOT}/examples/{language}")).env("OUT", out.path());
        command
    };
    let installed = examples
        .iter()
        .filter(|(language, probe, ..)| is_available(probe, &format!("the {language} example")));
    let installed = Vec::from_iter(installed);
    for (language, _, build, _) in &installed {
        let built = command(language, build).output().unwrap();
        assert!(built.status.success(), "{language}: {built:?}");
    }
    let cluster =
        DevCluster::start(seats, include_str!("../../topology/three-dcs.toml"), &[]).await;
    let exports = cluster.cli().ok(&["dev", "env", "--dir", "dev"]).await;
    let (stdin, keep_running) = std::io::pipe().unwrap();
    let mut running = Vec::new();
    for (language, .., run) in installed {
        let mut example = command(language, &format!("{}exec {run} --pause", exports.text()));
        let log = out.path().join(format!("{language}.log"));
        let mut process = Process::spawn(example.stdin(stdin.try_clone().unwrap()), &log).unwrap();
        let started = process.started("created").await;
        assert!(matches!(started, Start::Serving), "{language}: {started:?}");
        running.push((language, process));
    }
    cluster.cli().ok(&["dev", "kill", "eu", "--dir", "dev"]).await;
    drop(keep_running);
    for (language, mut process) in running {
        let (status, output) = process.ended().await;
        assert!(status.success() && output.contains("ok: 20 sessions"), "{language}: {output}");
    }
}
