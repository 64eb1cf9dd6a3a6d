//! What `atoll init` and `atoll install` write, keep and refuse.

use std::fs;
use std::net::SocketAddr;

use super::Desk;
use crate::harness::{Outcome, Process, Seats, free_address};

const CHECKSUMS: &str = "find shop -type f -not -path '*/eu-2/*' | sort | xargs cksum";

#[tokio::test]
async fn a_second_run_adds_nodes_and_overwrites_nothing() {
    let desk: Desk = Desk::empty();
    let node = |n: u8| {
        format!("[[node]]\nid = 'eu-{n}'\ndc = 'eu'\nrack = 'a'\naddress = 'db.test:740{n}'\n")
    };
    let topology = format!("\u{feff}cluster = 'shop'\r\n[[dc]]\nname = 'eu'\n{}", node(1));
    desk.write("t.toml", &topology);
    desk.ok("init --topology t.toml --out shop --gateways http").await;
    let before = desk.bash(CHECKSUMS).await;
    desk.write("t.toml", &(topology + &node(2)));
    let second: Outcome = desk.ok("init --topology t.toml --out shop --offline").await;
    assert!(second.text().contains("atoll topology add eu/a/eu-2 db.test:7402"), "{second}");
    assert!(second.text().contains("topology replace OLD eu/a/eu-2 db.test:7402"), "{second}");
    let config = desk.ok("config print shop/eu-2/atoll.toml").await.text().to_owned();
    for setting in ["join = true", "http = \"[::]:7481\"", "session_bytes_max = 3000"] {
        assert!(config.contains(setting), "{config}");
    }
    assert_eq!(
        desk.bash("cd shop/eu-2; grep -rl PRIVATE . | sort").await,
        "./certs/eu-2.key\n./certs/gateway.key\n"
    );
    for (options, reason) in [
        ("--cluster other --node eu/a/eu-3=c.test", "belongs to cluster `shop`"),
        ("--partitions 8 --node eu/a/eu-3=c.test", "partitions"),
        ("--node eu/a/eu-1=c.test", "already exists"),
        ("--node eu/a/eu-3=c.test --node eu/a/certs=d.test", "reserved"),
        ("--node eu/a/eu-3=db.test:7401", "db.test:7401"),
        ("--node eu/a/eu-3=c.test --gateways http=6379,redis", "used twice"),
    ] {
        desk.refused(&format!("init --out shop --offline {options}"), reason).await;
    }
    assert_eq!(desk.bash(CHECKSUMS).await, before);
    fs::remove_file(desk.path("shop/init.toml")).unwrap();
    desk.refused("init --topology t.toml --out shop", "no init.toml").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_of_a_second_run_joins() {
    let _seats: Seats = Seats::one().await;
    let desk: Desk = Desk::new(2).await;
    let _nodes: Vec<Process> = desk.start(2).await;
    let address: SocketAddr = free_address();
    let printed: Outcome = desk.ok(&format!("init --out shop --node us/a/us-1={address}")).await;
    assert!(!printed.text().contains("topology replace"), "a new datacenter: {printed}");
    let joiner: Process = desk.spawn("us-1");
    for command in printed.text().lines().filter_map(|line| line.strip_prefix("  atoll topology")) {
        desk.ok(&format!("topology {command}")).await;
    }
    joiner.prints(&["joining"]).await;
    desk.healthy().await;
}

#[tokio::test]
async fn install_keeps_edits_and_refuses_the_wrong_folder() {
    let desk: Desk = Desk::new(2).await;
    let install = "install shop/eu-1 --config-dir etc";
    desk.refused(install, "install the atoll package").await;
    desk.bash("mkdir -p etc/certs shop/eu-1/data/store; cp shop/certs/ca.key shop/eu-1/certs")
        .await;
    desk.refused(install, "already has data").await;
    fs::remove_dir_all(desk.path("shop/eu-1/data")).unwrap();
    desk.refused(install, "must not be on a node").await;
    assert_eq!(desk.bash("find etc -type f; rm shop/eu-1/certs/ca.key").await, "");
    desk.ok(install).await;
    desk.ok("config check etc/atoll.toml").await;
    let config = desk.read("etc/atoll.toml");
    assert!(config.contains("data_dir = \"/var/lib/atoll\""), "{config}");

    let moved = config.replace("/var/lib/atoll", "/srv/atoll");
    desk.write("etc/atoll.toml", &format!("{moved}lua = false\n"));
    desk.ok(install).await;
    assert!(desk.read("etc/atoll.toml").contains("lua = false"));
    desk.ok(&format!("{install} --replace-config")).await;
    assert_eq!(desk.read("etc/atoll.toml"), moved);

    desk.refused("install shop/eu-2 --config-dir etc", "this machine is node eu-1").await;
    desk.bash("cp -rp etc missed").await;
    for step in ["start", "switch", "finish"] {
        desk.ok(&format!("cert rotate-ca {step} --force")).await;
        desk.ok(install).await;
        if step != "start" {
            desk.refused("install shop/eu-1 --config-dir missed", "CA rotation").await;
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn the_largest_cluster_gets_three_seeds_per_datacenter() {
    let desk: Desk = Desk::empty();
    let node = |n: u16| {
        format!(
            "[[node]]\nid = 'n{n}'\ndc = 'd{}'\nrack = 'r{}'\naddress = 'n{n}.test:7400'\n",
            n % 2,
            n % 3
        )
    };
    let nodes = String::from_iter((0..1_024).map(node));
    desk.write(
        "t.toml",
        &format!("cluster = 'shop'\n[[dc]]\nname = 'd0'\n[[dc]]\nname = 'd1'\n{nodes}"),
    );
    desk.ok("init --topology t.toml --out shop").await;
    assert_eq!(desk.read("shop/client.toml").matches(".test:7400").count(), 6);
    desk.refused("init --out shop --offline --node d0/r0/extra=extra.test", "1024").await;
}
