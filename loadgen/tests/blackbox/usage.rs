//! Tests that need no cluster. Invalid arguments produce exit code 2, the cause and a suggested fix.

use crate::cluster::{Outcome, loadgen};
use crate::ended;

fn run(arguments: &[&str]) -> Outcome {
    let folder = tempfile::TempDir::new().unwrap();
    loadgen(folder.path(), arguments)
}

#[test]
fn mistakes_end_with_code_2_and_the_fix() {
    let base = ["run", "--rate", "1k", "--mix", "get=1"];
    for (arguments, words) in [
        (&["run", "--mix", "get=1"][..], &["--rate"][..]),
        (&["run", "--rate", "x", "--mix", "get=1"], &["`x` is not a count", "20k"]),
        (&["run", "--rate", "1k"], &["--workload a", "--mix get=95,put=5"]),
        (&["run", "--rate", "1k", "--workload", "g"], &["a, b, c, d, e or f"]),
        (&["run", "--rate", "1k", "--mix", "read=1"], &["`read` is not an operation"]),
        (&["run", "--rate", "1k", "--mix", "get=1", "--dist", "pareto"], &["zipf:0.99"]),
        (&["run", "--rate", "1k", "--mix", "get=1", "--event", "boom"], &["30s:"]),
        (
            &["run", "--rate", "1k", "--mix", "get=1", "--node-pid", "4000000000"],
            &["no such process"],
        ),
        (&["run", "--rate", "1k", "--mix", "get=1", "--dev", "nowhere"], &["--dev takes"]),
        (&["run", "--rate", "1k", "--closed", "3", "--mix", "get=1"], &["cannot be used with"]),
        (&["sweep", "--rates", "1k..2k", "--mix", "get=1"], &["--slo"]),
        (&["sweep", "--slo", "p99>1ms", "--rates", "1k..2k"], &["p99<10ms"]),
        (&["show", "nowhere"], &["nowhere", "--out"]),
        (&["compare", "nowhere", "nowhere"], &["nowhere"]),
        (&["hdr", "nowhere"], &["nowhere"]),
        (&["frobnicate"], &["frobnicate"]),
    ] {
        let outcome = run(arguments).expect(2);
        for word in words {
            assert!(outcome.stderr.contains(word), "{arguments:?}: {outcome:?}");
        }
    }
    let lost = run(&base).expect(2);
    assert!(lost.stderr.contains("client.toml"), "{lost:?}");
}

#[test]
fn the_generator_alone_needs_no_cluster() {
    let folder = tempfile::TempDir::new().unwrap();
    let quick =
        ["--no-cluster", "--duration", "500ms", "--warmup", "100ms", "--force", "-o", "json"];
    let mixed = ["run", "--mix", "get=2,put=1,insert=1,update=1,delete=1", "--rate", "2k"];
    // On a busy machine over 1% of the requests may be late, which makes the run invalid (exit code 8).
    let open = loadgen(folder.path(), &[&mixed[..], &quick].concat());
    assert!(matches!(open.code, Some(0 | 8)), "{open:?}");
    let summary = open.json();
    assert_eq!(summary["arrivals"], 1_000, "{summary}");
    assert!(summary["warnings"].to_string().contains("NO CLUSTER"), "{summary}");
    assert_eq!(ended(&summary).1, 0, "without a cluster nothing fails: {summary}");
    assert_eq!(ended(&summary).0 + summary["dropped"].as_u64().unwrap(), 1_000, "{summary}");
    let sweep =
        ["sweep", "--rates", "1k..1k:x2", "--mix", "get=1", "--slo", "scheduling.max<0.001us"];
    let sweep = loadgen(folder.path(), &[&sweep[..], &quick].concat()).expect(8);
    assert!(sweep.stderr.contains("scheduling.max"), "no machine is as precise: {sweep:?}");
    assert!(sweep.json()["steps"][0]["warnings"].to_string().contains("NO CLUSTER"), "{sweep:?}");
    assert!(sweep.stderr.contains("warning: NO CLUSTER"), "{sweep:?}");
    let checked = ["run", "--mix", "put=1", "--rate", "1k", "--validate"];
    let checked = loadgen(folder.path(), &[&checked[..], &quick].concat()).expect(2);
    assert!(checked.stderr.contains("--validate"), "{checked:?}");
}

#[test]
fn help_and_version_are_data() {
    assert!(run(&["--help"]).expect(0).text().contains("sweep"));
    let commit = option_env!("ATOLL_BUILD_COMMIT").map(|commit| format!(" ({commit})"));
    let version = format!("loadgen {}{}", env!("CARGO_PKG_VERSION"), commit.unwrap_or_default());
    assert_eq!(run(&["--version"]).expect(0).text().trim(), version);
    assert!(!run(&["--help"]).text().contains("agent"), "it is not for people");
}

#[test]
fn files_of_other_kinds_are_refused() {
    let folder = tempfile::TempDir::new().unwrap();
    std::fs::write(folder.path().join("x.hlog"), "hello").unwrap();
    std::fs::write(folder.path().join("x.hgrm"), "hello").unwrap();
    std::fs::write(folder.path().join("report.json"), r#"{"schema": "other/9"}"#).unwrap();
    for (arguments, word) in [
        (["hdr", "x.hlog"], "interval"),
        (["hdr", "x.hgrm"], "percentile"),
        (["show", "report.json"], "other/9"),
    ] {
        let outcome = loadgen(folder.path(), &arguments).expect(2);
        assert!(outcome.stderr.contains(word), "{outcome:?}");
    }
}

#[test]
fn an_interrupted_run_keeps_its_report() {
    for processes in ["1", "2"] {
        let folder = tempfile::TempDir::new().unwrap();
        let run = ["run", "--no-cluster", "--mix", "get=1", "--rate", "1k", "--duration", "10m"];
        let more = ["--warmup", "0s", "--processes", processes, "--out", "cut", "-o", "json"];
        let event = ["--event", "1s:kill -INT $PPID"];
        let cut = loadgen(folder.path(), &[&run[..], &more, &event].concat()).expect(130);
        let summary = cut.json();
        assert!(summary["warnings"].to_string().contains("INTERRUPTED"), "{summary}");
        assert!(ended(&summary).0 > 0, "{summary}");
        assert!(folder.path().join("cut/report.json").exists());
    }
}

#[test]
fn a_released_report_opens_with_a_note_on_its_puts() {
    let old = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/blackbox/report-d5bae545.json");
    assert!(run(&["show", old]).expect(0).text().contains("excludes their context reads"));
    let folder = tempfile::TempDir::new().unwrap();
    let new = "run --no-cluster --mix put=1 --closed 1 --ops 9 --warmup 0s --level ALL --deadline 2s --keyspace carts --out new";
    loadgen(folder.path(), &new.split(' ').collect::<Vec<_>>()).expect(0);
    let notes = loadgen(folder.path(), &["compare", old, "new"]).expect(0).stderr;
    for note in
        ["first run, the latency of puts", "level differs", "deadline differs", "keyspace differs"]
    {
        assert!(notes.contains(note) && !notes.contains("second run"), "{notes}");
    }
    assert!(notes.contains("warning: new: NO CLUSTER"), "{notes}");
}

#[test]
#[ignore = "slow"]
fn shards_share_a_rate_file_and_merge() {
    let folder = tempfile::TempDir::new().unwrap();
    std::fs::write(folder.path().join("day.csv"), "time,rate\n0,0\n600,400\n1200,0\n2400,0\n")
        .unwrap();
    let run = |line: &str| loadgen(folder.path(), &line.split(' ').collect::<Vec<_>>());
    // A shard that is not ready in time exits with code 2. Then both try again with more time.
    let has_run = [2, 8, 60].into_iter().any(|lead| {
        let start = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + lead;
        let line = format!("run --no-cluster --mix get=1 --rate-file day.csv --duration 2s --warmup 0s --force --start-at {start}");
        let shard = |number: u8| run(&format!("{line} --shard {number}/2 --out {number}")).code != Some(2);
        std::thread::scope(|scope| {
            let other = scope.spawn(|| shard(2));
            shard(1) & other.join().unwrap()
        })
    });
    assert!(has_run);
    assert!(run("merge 2").expect(2).stderr.contains("shard 1/2 is missing"));
    assert!(run("merge 1 2 --out 1").expect(2).stderr.contains("another --out"));
    assert_eq!(run("show 1 -o json").json()["arrivals"], 100);
    let whole = run("merge 1 2 -o json").json();
    assert_eq!((ended(&whole), whole["seconds"].as_f64()), ((200, 0), Some(2.0)), "{whole}");
}
