//! Keys are found: groups, ranges, prefixes and whole keyspaces.

use std::collections::BTreeSet;

use atoll_client::{Client, Level};

use crate::harness::{Cli, Cluster, Seats};

/// The keys that a scan prints, in its order.
async fn keys(cli: &Cli, arguments: &[&str]) -> Vec<String> {
    let arguments =
        [&["scan", "--keyspace", "mail", "--keys-only", "-o", "json"], arguments].concat();
    let found = cli.ok(&arguments).await;
    let key = |line: &str| {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        line["key"].as_str().unwrap().to_owned()
    };
    found.text().lines().map(key).collect()
}

/// Three users with ten letters each.
async fn write_mail(client: &Client) -> BTreeSet<String> {
    let letters = (0..30).map(|number| format!("user:{}/{:02}", number % 3, number / 3));
    let letters: BTreeSet<String> = letters.collect();
    for key in &letters {
        client.keyspace("mail").set(key, format!("to {key}")).await.unwrap();
    }
    letters
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_a_group_are_found_in_their_order() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    let refused = cli.run(&["keyspace", "create", "mail", "--group-by", "//"]).await.expect_code(2);
    refused.expect_words(&["one ASCII character", "--group-by /"]);
    let created = cli.ok(&["keyspace", "create", "mail", "--group-by", "/"]).await;
    assert!(created.text().contains("before /"), "{created}");
    let letters = write_mail(&client).await;

    let group: Vec<String> =
        letters.iter().filter(|key| key.starts_with("user:1/")).cloned().collect();
    assert_eq!(keys(&cli, &["user:1/"]).await, group);
    assert_eq!(
        keys(&cli, &["user:1/", "--from", "user:1/03", "--to", "user:1/06"]).await,
        group[3..6]
    );

    // In two parts, the second one from the cursor of the first.
    let arguments = ["scan", "user:1/", "--keyspace", "mail", "--limit", "4", "-o", "json"];
    let first = cli.ok(&arguments).await;
    assert_eq!(first.text().lines().count(), 4);
    let talk = first.stderr.clone();
    let (_, cursor) = talk.trim().rsplit_once(' ').unwrap();
    assert_eq!(keys(&cli, &["user:1/", "--after", cursor]).await, group[4..]);
    let other = ["scan", "user:2/", "--keyspace", "mail", "--after", cursor];
    cli.run(&other).await.expect_code(2).expect_words(&["cursor belongs to a scan of other keys"]);

    let newest: Vec<String> = group.iter().rev().cloned().collect();
    let range = ["user:1/0", "--reverse", "--from", "user:1/03", "--to", "user:1/06"];
    assert_eq!(keys(&cli, &range).await, newest[4..7]);
    let last = cli.ok(&["scan", "user:1/", "-k", "mail", "--reverse", "--limit", "4"]).await;
    let (_, cursor) = last.stderr.trim().rsplit_once(' ').unwrap();
    assert_eq!(keys(&cli, &["user:1/", "--reverse", "--after", cursor]).await, newest[4..]);
    let forward = ["scan", "user:1/", "-k", "mail", "--after", cursor];
    cli.run(&forward).await.expect_code(2).expect_words(&["direction"]);
    let unsorted = ["scan", "user:1", "-k", "mail", "--reverse"];
    cli.run(&unsorted).await.expect_code(2).expect_words(&["within one group", "`/`"]);

    // What one letter's reader has seen says nothing of another letter.
    let seen = client.keyspace("mail").get(&group[0]).await.unwrap();
    let stranger = client.keyspace("mail").put(&group[1], "x").resolves(&seen).await.unwrap_err();
    assert!(stranger.to_string().contains("context"), "{stranger}");
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn reverse_scans_pass_tombstones_that_a_replica_has_missed_in_every_kind_of_keyspace() {
    const KINDS: [&str; 4] = ["siblings", "lww", "merged", "serial"];
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    let all: Vec<String> = (0..40).rev().map(|number| format!("g/{number:02}")).collect();
    let (deleted, kept) = all.split_at(30);
    for kind in KINDS {
        cli.ok(&["keyspace", "create", kind, "--kind", kind, "--group-by", "/"]).await;
        for key in &all {
            client.keyspace(kind).set(key, key.clone()).await.unwrap();
        }
    }
    client.close().await;
    cluster.kill(2);
    let client = cluster.client().await;
    for kind in KINDS {
        for key in deleted {
            client.keyspace(kind).delete(key).await.unwrap();
        }
    }
    cluster.restart(2).await;
    cluster.connected().await;

    for kind in KINDS {
        // The scan at ALL repairs every replica, so the one at ONE must agree with it.
        for (level, size) in [(Level::Quorum, 1), (Level::All, 3), (Level::One, 100)] {
            let scan = client.keyspace(kind).scan().prefix("g/").reverse();
            let mut items = scan.level(level).page_size(size).items();
            for key in kept {
                let item = items.next().await.unwrap().unwrap();
                assert_eq!(item.key(), key.as_bytes(), "{kind} at {level}");
                assert_eq!(item.versions().bytes().unwrap(), key.as_bytes());
            }
            assert_eq!(items.next().await.unwrap(), None);
        }
    }
    client.close().await;
}

/// The lines that an export prints, sorted.
async fn exported(cli: &Cli, arguments: &[&str]) -> Vec<String> {
    let printed = cli.ok(&[&["export"], arguments].concat()).await;
    let mut lines: Vec<String> = printed.text().lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_exported_is_loaded_again() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    for name in ["mail", "copy", "table"] {
        cli.ok(&["keyspace", "create", name]).await;
    }
    write_mail(&client).await;
    let mail = client.keyspace("mail");
    for value in ["milk", "honey", "\"a,b\"\nc"] {
        mail.put("list", value).await.unwrap();
    }
    mail.set([0xFF, 0], vec![0, 0xFE]).await.unwrap();
    mail.put("soon", "gone").ttl(std::time::Duration::from_secs(10_000)).await.unwrap();
    mail.set("empty", "").await.unwrap();

    let lines = exported(&cli, &["--keyspace", "mail"]).await;
    assert_eq!(lines.len(), 34);
    assert!(lines.iter().any(|line| line == r#"{"key":"user:0/00","value":"to user:0/00"}"#));
    for (format, keyspace) in [("jsonl", "copy"), ("csv", "table")] {
        let printed = cli.ok(&["export", "--keyspace", "mail", "--format", format]).await;
        let file = cluster.path(&format!("mail.{format}"));
        // Other programs change the case of headings.
        std::fs::write(&file, printed.text().replace("key,value,atoll", "KEY,VALUE,ATOLL"))
            .unwrap();
        let file = file.to_str().unwrap();
        cli.ok(&["load", file, "--strict", "--keyspace", keyspace]).await;
        assert_eq!(exported(&cli, &["--keyspace", keyspace]).await, lines, "{format}");
    }
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_whole_keyspace_is_found_although_a_replica_has_missed_some() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    cli.ok(&["keyspace", "create", "mail"]).await;
    client.keyspace("default").set("elsewhere", "x").await.unwrap();
    cluster.kill(2);
    let mut letters = write_mail(&client).await;
    let gone = letters.pop_first().unwrap();
    client.keyspace("mail").delete(&gone).await.unwrap();
    cluster.restart(2).await;
    cluster.connected().await;

    let all = keys(&cli, &["--level", "QUORUM"]).await;
    assert_eq!(all.len(), letters.len(), "each once");
    assert_eq!(all.into_iter().collect::<BTreeSet<_>>(), letters);
    assert_eq!(cli.ok(&["scan", "--keyspace", "mail", "--count"]).await.text().trim(), "29");
    let mut parts = BTreeSet::new();
    for segment in ["0/3", "1/3", "2/3"] {
        parts.extend(keys(&cli, &["--segment", segment, "--level", "ALL"]).await);
    }
    assert_eq!(parts, letters);

    // An item is what a get returns: a write can follow it.
    let mail = client.keyspace("mail");
    let mut items = mail.scan().prefix("user:2/0").level(Level::Quorum).page_size(3).items();
    let mut count = 0;
    while let Some(item) = items.next().await.unwrap() {
        let key = String::from_utf8(item.key().to_vec()).unwrap();
        assert_eq!(item.versions().bytes().unwrap(), format!("to {key}").as_bytes());
        mail.put(&key, "read").resolves(item.versions()).await.unwrap();
        assert_eq!(mail.get(&key).await.unwrap().bytes().unwrap(), "read");
        count += 1;
    }
    assert_eq!(count, 10);
    client.close().await;
}
