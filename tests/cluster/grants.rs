//! Grants say which client certificate may read, write or administer a keyspace.

use atoll_protocol::identity::Role;

use crate::harness::{Cli, Cluster, Outcome, name};

/// The command line of the client `shop`, which has no admin certificate.
pub(crate) fn shop(cluster: &Cluster) -> Cli {
    let issued = cluster.issue(Role::Client { name: name("shop") });
    cluster.cli_with(|profile| {
        (profile.certificate, profile.key) = (issued.certificate, issued.key);
        profile.admin = None;
    })
}

pub(crate) async fn run(cli: &Cli, line: &str) -> Outcome {
    cli.run(&line.split(' ').collect::<Vec<_>>()).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_client_without_a_grant_does_not_learn_of_the_keyspace() {
    let cluster = Cluster::single().await;
    let (admin, shop) = (cluster.cli(), shop(&cluster));
    run(&admin, "keyspace create payroll").await.expect_code(0);
    run(&shop, "set k v --keyspace payroll").await.expect_code(0);
    run(&admin, "keyspace grant payroll finance write").await.expect_code(0);

    for command in [
        "get k --keyspace",
        "set k v --keyspace",
        "delete k --keyspace",
        "touch k --ttl 1h --keyspace",
        "scan --keyspace",
        "export --keyspace",
        "explain k --keyspace",
        "keyspace show",
        "keyspace usage",
        "keyspace open",
        "keyspace restore",
    ] {
        let hidden = run(&shop, &format!("{command} payroll")).await.expect_code(2);
        let missing = run(&shop, &format!("{command} nothing")).await.expect_code(2);
        assert_eq!(hidden.stderr.replace("payroll", "nothing"), missing.stderr, "{command}");
    }
    for report in
        ["keyspace list", "keyspace usage", "status", "ring", "topology show", "tombstones"]
    {
        let told = run(&shop, &format!("{report} -o json")).await.expect_code(0);
        assert!(!told.text().contains("payroll") && !told.text().contains("finance"), "{told}");
    }
    run(&shop, "set k v").await.expect_code(0);
    assert!(run(&admin, "keyspace list").await.text().contains("payroll"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_allows_what_it_names() {
    let cluster = Cluster::single().await;
    let (admin, shop) = (cluster.cli(), shop(&cluster));
    run(&admin, "keyspace create carts").await.expect_code(0);
    let commands =
        ["scan --keyspace carts", "set k v --keyspace carts", "keyspace alter carts --ttl 1d"];
    for (change, codes) in [
        ("grant carts shop read", [0, 7, 7]),
        ("grant carts shop write", [0, 0, 7]),
        ("grant carts shop administer", [0, 0, 0]),
        ("revoke carts shop", [2, 2, 2]),
        ("open carts", [0, 0, 7]),
    ] {
        run(&admin, &format!("keyspace {change}")).await.expect_code(0);
        for (command, code) in commands.into_iter().zip(codes) {
            run(&shop, command).await.expect_code(code);
        }
    }

    // The grant to a new keyspace says nothing of a dropped one of that name.
    for change in ["drop carts --confirm carts", "create carts", "grant carts shop administer"] {
        run(&admin, &format!("keyspace {change}")).await.expect_code(0);
    }
    for command in ["keyspace restore carts --as mine", "keyspace erase carts --confirm carts"] {
        run(&shop, command).await.expect_code(2).expect_words(&["no dropped keyspace"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_default_applies_to_new_keyspaces_and_is_shown() {
    let mut cluster = Cluster::single().await;
    let admin: Cli = cluster.cli();
    let shop: Cli = shop(&cluster);
    run(&admin, "keyspace default-access closed")
        .await
        .expect_code(0)
        .expect_words(&["still open", "default"]);
    cluster.kill(0);
    cluster.restart(0).await;
    run(&admin, "keyspace create carts --comment new")
        .await
        .expect_code(0)
        .expect_words(&["admins only"]);
    run(&shop, "set k v -k carts").await.expect_code(2).expect_words(&["no grant"]);
    run(&shop, "set k v").await.expect_code(0);
    run(&admin, "keyspace grant carts shpo read")
        .await
        .expect_code(0)
        .expect_words(&["check the name"]);
    for (change, code, shown) in [
        ("grant carts shop write", 0, "closed: shop, shpo"),
        ("close carts", 0, "closed: shop, shpo"),
        ("open carts", 0, "open to all clients"),
        ("close carts", 2, "closed: admins only"),
        ("default-access open", 2, "closed: admins only"),
        ("grant carts shop read", 7, "closed: shop"),
    ] {
        run(&admin, &format!("keyspace {change}")).await.expect_code(0);
        run(&shop, "set k v -k carts").await.expect_code(code);
        let listed: Outcome = run(&admin, "keyspace list").await;
        assert!(listed.text().lines().nth(1).unwrap().ends_with(shown), "{change}: {listed}");
    }
    let seen: serde_json::Value = run(&shop, "keyspace list -o json").await.json();
    assert!(
        seen[0]["access"] == "closed"
            && seen[0]["clients"].is_null()
            && seen[1]["access"] == "open",
        "{seen}"
    );
}
