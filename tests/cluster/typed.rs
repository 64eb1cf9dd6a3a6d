//! What people type who know other stores.

use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn set_get_and_delete_work_as_everywhere() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    for value in ["v1", "v2", "-h", "-5", "--x"] {
        cli.ok(&["set", "k", value]).await;
        let got = cli.ok(&["get", "k", "-o", "raw"]).await;
        let shown = (got.stdout.as_slice(), got.stderr.as_str());
        assert_eq!(shown, (value.as_bytes(), ""), "the value alone");
    }
    cli.ok(&["put", "k", "sibling"]).await;
    let set = cli.ok(&["set", "k", "v3", "-o", "json"]).await;
    assert_eq!((set.json()["siblings"].as_u64(), set.stderr.as_str()), (Some(1), ""), "{set}");
    cli.ok(&["rm", "k"]).await;
    let put = cli.ok(&["put", "k", "v4"]).await;
    assert_eq!(put.stderr, "", "a deletion is no sibling");
    // Equal values are one.
    let put = cli.ok(&["put", "k", "v4"]).await;
    assert_eq!(put.stderr, "");
    assert_eq!(cli.ok(&["get", "k", "-o", "raw"]).await.stdout, b"v4");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn words_have_more_than_one_spelling() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    cli.ok(&["set", "k", "v", "--ttl", "30M", "--level", "each-quorum"]).await;
    for level in ["local-quorum", "Local Quorum", "LOCAL_QUORUM", "quorum"] {
        cli.ok(&["get", "k", "--level", level, "-o", "RAW"]).await;
    }
    let made = ["keyspace", "create", "big", "--record-bytes-max", "64 KiB", "--conflict", "LWW"];
    cli.ok(&made).await;
    let shown = cli.ok(&["keyspace", "show", "big", "-o", "json"]).await.json();
    assert_eq!((&shown["record_bytes_max"], &shown["conflict"]), (&65_536.into(), &"lww".into()));
    let unknown = cli.run(&["ls"]).await.expect_code(2);
    unknown.expect_words(&["unrecognized subcommand", "`atoll scan` lists keys"]);
    let completions = cli.ok(&["completions", "bash"]).await;
    assert!(completions.text().contains("keyspace"), "{completions}");
    assert!(cli.ok(&["man", "set"]).await.text().starts_with(".ie"), "it is a man page");
}
