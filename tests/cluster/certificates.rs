//! Certificates change while the cluster serves, and no request fails for it.

use std::fs;

use atoll_client::Client;
use atoll_protocol::identity::Role;
use rustix::process::Signal;

use crate::harness::{Cluster, Load, Seats, name, until};

/// What the nodes have said of their links, to find out why a request failed.
fn links(cluster: &Cluster) -> String {
    let logs = cluster
        .members
        .iter()
        .map(|member| fs::read_to_string(cluster.log(&member.id)).unwrap_or_default());
    let lines = logs.flat_map(|log| log.lines().map(str::to_owned).collect::<Vec<_>>());
    lines
        .filter(|line| line.contains("connect") || line.contains("WARN"))
        .collect::<Vec<_>>()
        .join("\n")
}

fn role_of(cluster: &Cluster, index: usize) -> Role {
    let member = &cluster.members[index];
    Role::Node { dc: name(&member.dc), rack: name(&member.rack), node: name(&member.id) }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn renewed_certificates_are_taken_under_load() {
    // Of two replicas a quorum needs both, so that every lost message would show.
    let cluster = Cluster::start(Seats::one().await, &[("eu", 2)], &[]).await;
    let client = cluster.client().await;
    let load = Load::start(&client);
    let certificate =
        |index: usize| cluster.certificates().join(format!("{}.crt", cluster.members[index].id));

    // Half a file is refused, and the node goes on with what it has.
    let whole = fs::read(certificate(0)).unwrap();
    fs::write(certificate(0), &whole[..whole.len() / 2]).unwrap();
    cluster.node(0).prints(&["certificates-refused", "the old ones stay in use"]).await;
    fs::write(certificate(0), &whole).unwrap();
    cluster.node(0).prints(&["certificates loaded"]).await;
    cluster.node(0).prints(&["over: the certificates were not loaded"]).await;

    // SIGHUP has them loaded also if nothing has changed.
    cluster.node(1).signal(Signal::HUP);
    cluster.node(1).prints(&["SIGHUP"]).await;
    cluster.node(1).prints(&["certificates loaded"]).await;

    // A log level in the configuration is taken, too.
    let config = cluster.config(&cluster.members[1].id);
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, format!("{text}\n[telemetry]\nlog_level = \"info,atoll_quic=debug\"\n"))
        .unwrap();
    cluster.node(1).prints(&["log level changed", "atoll_quic=debug"]).await;

    for index in 0..2 {
        cluster.renew(role_of(&cluster, index));
        load.goes_on().await;
    }
    // Connections that showed the old certificates are replaced.
    for index in 0..2 {
        cluster
            .node(index)
            .prints(&["peer disconnected", "a newer connection took its place", "was_last=false"])
            .await;
    }
    load.goes_on().await;
    let failures = load.failures().await;
    assert_eq!(failures, Vec::<String>::new(), "{}", links(&cluster));
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_certificate_is_refused_everywhere_and_no_other_one() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    cluster.stop(2).await;
    let stolen = cluster.issue(Role::Client { name: name("stolen") });
    let thief = cluster.cli_with(|profile| {
        (profile.certificate, profile.key) = (stolen.certificate.clone(), stolen.key.clone());
    });
    let (client, cli) = (cluster.client().await, cluster.cli());
    let mut profile = cluster.profile();
    (profile.certificate, profile.key) = (stolen.certificate.clone(), stolen.key.clone());
    let open = Client::from_profile(&profile, atoll_client::Role::Client).unwrap();
    let (open, load) = (open.connect().await.unwrap(), Load::start(&client));
    open.keyspace("default").put("k", "v").await.unwrap();

    let file = stolen.certificate.to_str().unwrap();
    // One node is away: it is told of, and the others refuse the certificate at once.
    let revoked = cli.run(&["cert", "revoke", file]).await.expect_code(8);
    revoked.expect_words(&["2 of 3 nodes refuse it now", "eu-2 was not told"]);
    for index in 0..2 {
        cluster.node(index).prints(&["connection closed", "client/stolen", "Revoked"]).await;
    }
    until("open connections are of no use", async || {
        match open.keyspace("default").get("k").await {
            Ok(_) => Err("it is still served".to_owned()),
            Err(_) => Ok(()),
        }
    })
    .await;
    thief.run(&["get", "k"]).await.expect_code(7).expect_words(&["revoked"]);
    let listed = cli.ok(&["cert", "revoked"]).await;
    assert!(listed.text().contains("atoll://reef/client/stolen"), "{listed}");

    // The node that was away learns it when it is back, and keeps it without the file.
    fs::remove_file(cluster.certificates().join("revoked.crl")).unwrap();
    cluster.restart(2).await;
    cluster.node(2).prints(&["revoked certificates are refused"]).await;
    load.goes_on().await;
    let failures = load.failures().await;
    assert_eq!(failures, Vec::<String>::new(), "{}", links(&cluster));
    client.close().await;
    for index in [0, 1, 2] {
        cluster.stop(index).await;
    }
    cluster.restart(2).await;
    let refused = thief.run(&["status"]).await.expect_code(7);
    refused.expect_words(&["revoked"]);
}
