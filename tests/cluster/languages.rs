//! The packages in `bindings/`, and `examples/`. Languages that are not installed are skipped.

use std::fs;
use std::path::Path;

use crate::harness::{
    DevCluster, HAS_PYTHON_PACKAGE, Process, ROOT, Seats, Start, is_available, shell,
};

pub(crate) const HAS_GO: &str = "go version";

pub(crate) const HAS_TYPESCRIPT: &str = concat!(
    "'",
    env!("CARGO_MANIFEST_DIR"),
    "/bindings/typescript/node_modules/.bin/tsc' --version # run npm ci in bindings/typescript"
);

/// Builds `source` with the package of `language` below `folder`, and returns the command that runs it.
fn install(language: &str, source: &Path, folder: &Path) -> String {
    let source = source.display();
    if language == "python" {
        return format!("python3 '{source}'");
    }
    let app = format!("{}/{language}", folder.display());
    let script = format!("'{ROOT}/tests/conformance/install' {language} '{source}' '{app}'");
    let installed = shell(&script).output().unwrap();
    assert!(installed.status.success(), "{language}: {installed:?}");
    format!("'{app}/run'")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_first_typescript_and_go_programs_work_with_two_writers() {
    let (seats, out) = (Seats::one().await, tempfile::tempdir().unwrap());
    let mut programs: Vec<String> = Vec::new();
    for (language, extension, probe) in [("typescript", "ts", HAS_TYPESCRIPT), ("go", "go", HAS_GO)]
    {
        if is_available(probe, &format!("the first {language} program")) {
            let page = fs::read_to_string(format!("{ROOT}/docs/clients/{language}.md")).unwrap();
            let (_, rest) = page.split_once(&format!("```{language}\n")).unwrap();
            let source = out.path().join(format!("first.{extension}"));
            fs::write(&source, rest.split_once("```").unwrap().0).unwrap();
            programs.push(install(language, &source, out.path()));
        }
    }
    let cluster =
        DevCluster::start(seats, include_str!("../../topology/single-dc.toml"), &[]).await;
    let exports = cluster.cli().ok(&["dev", "env", "--dir", "dev"]).await;
    let keys = cluster.client("eu").await.keyspace("default");
    for run in programs {
        keys.delete("tags:42").await.unwrap();
        for sibling in [r#"["left"]"#, r#"["right"]"#] {
            keys.put("tags:42", sibling).await.unwrap();
        }
        let mut twice = shell(&format!("{}{run} & {run} && wait $!", exports.text()));
        let log = out.path().join("first.log");
        let (status, output) = Process::spawn(&mut twice, &log).unwrap().ended().await;
        let is_complete =
            ["Ada", "admin", "left", "right"].iter().all(|word| output.matches(*word).count() == 2);
        assert!(status.success() && is_complete, "{run}: {output}");
    }
}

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
    cluster.cli().ok(&["keyspace", "create", "stock", "--kind", "serial"]).await;
    let fields = ["--field", "owner:string", "--field", "total:number"];
    cluster
        .cli()
        .ok(&[&["index", "create", "by_owner", "-k", "stock"], &fields[..]].concat())
        .await;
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
    let (seats, out) = (Seats::all().await, tempfile::tempdir().unwrap());
    let mut installed: Vec<(&str, String)> = Vec::new();
    for (language, probe, file) in [
        ("python", HAS_PYTHON_PACKAGE, "python/session_store.py"),
        ("typescript", HAS_TYPESCRIPT, "node/session-store.mjs"),
        ("go", HAS_GO, "go/main.go"),
    ] {
        if is_available(probe, &format!("the {language} example")) {
            let source = Path::new(ROOT).join("examples").join(file);
            installed.push((language, install(language, &source, out.path())));
        }
    }
    let cluster =
        DevCluster::start(seats, include_str!("../../topology/three-dcs.toml"), &[]).await;
    let exports = cluster.cli().ok(&["dev", "env", "--dir", "dev"]).await;
    let (stdin, keep_running) = std::io::pipe().unwrap();
    let mut running = Vec::new();
    for (language, run) in installed {
        let mut example = shell(&format!("{}exec {run} --pause", exports.text()));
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
