//! Rate limits of QUIC clients, and the reports that name the busiest ones.

use atoll_client::{Client, Error, Role};
use atoll_protocol::ids::Epoch;
use atoll_protocol::limits::Limit;
use atoll_protocol::wire::{self, Envelope, Failure, Reply, Request};
use atoll_quic::Alpn;
use bytes::Bytes;
use futures_util::future::join_all;
use serde_json::Value;

use crate::grants::{run, shop};
use crate::harness::{Cli, Cluster, admin_port, http, raw, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_client_gets_retryable_refusals_and_leads_the_reports() {
    let cluster = Cluster::single().await;
    let admin: Cli = cluster.cli();
    let client: Client = cluster.client().await;
    let flood = async || -> Vec<Error> {
        let gets = (0..100).map(async |_| client.keyspace("default").get("hot").await.err());
        join_all(gets).await.into_iter().flatten().collect()
    };
    run(&admin, "client limit client 0").await.expect_code(2).expect_words(&["unlimited"]);
    run(&admin, "client limit client 5").await.expect_code(0);
    let errors: Vec<Error> = flood().await;
    assert!(!errors.is_empty());
    for error in errors {
        assert!(
            error.retry_after().is_some() && error.to_string().contains("rate limit"),
            "{error}"
        );
    }
    run(&shop(&cluster), "put k v").await.expect_code(0);

    until("the reports name the client", async || {
        flood().await;
        let top: Value = run(&admin, "top -o json").await.expect_code(0).json();
        let is_named = top["clients"][0]["rate_limit"] == 5
            && top["keyspaces"][0]["name"] == "default"
            && top["keys"][0]["key"] == "hot";
        is_named.then_some(()).ok_or(top.to_string())
    })
    .await;
    let (_, metrics) = http(&admin_port(&admin, 0).await, "GET /metrics").await;
    let series = |labels: &str| metrics.lines().find(|line| line.contains(labels)).unwrap();
    assert!(series(r#"client="shop",operation="write""#).ends_with(" 1"));
    assert!(!series(r#"client="client",reason="rate_limit""#).ends_with(" 0"));

    assert_eq!(run(&admin, "client list -o json").await.json()[0]["rate_limit"], 5);
    run(&admin, "client limit client unlimited").await.expect_code(0);
    assert!(flood().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_released_client_is_refused_with_a_limit_that_it_knows() {
    let cluster = Cluster::single().await;
    run(&cluster.cli(), "client limit client 1").await.expect_code(0);
    let paths = cluster.profile().credentials(Role::Client).unwrap();
    let (_endpoint, connection) =
        raw::connect(cluster.members[0].address, &paths, Alpn::Client).await.unwrap();
    until("it is refused", async || {
        let envelope = Envelope { request: 1, epoch: Epoch(1), budget: None };
        connection
            .send(wire::to_frame(&Request::Keyspaces, Bytes::new(), envelope).unwrap())
            .unwrap();
        match wire::from_frame(&connection.recv().await.unwrap()).unwrap() {
            Reply::Failed(Failure::Overloaded { what: Limit::OperationsInflight, .. }) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_set_is_admitted_as_a_whole_at_the_lowest_limit() {
    let cluster = Cluster::single().await;
    let once = atoll_client::Profile::new().attempts_max(1);
    let keyspace = cluster.client().await.keyspace("default").with(once);
    run(&cluster.cli(), "client limit client 1").await.expect_code(0);
    let set = async || keyspace.set("k", "v").await.map_err(|error| error.to_string());
    until("a set succeeds without retries", set).await;
}
