//! Transactions across keyspaces through the command line, HTTP and the SDK's sessions.

use atoll_client::{BatchResult, RequestId};
use serde_json::{Value, json};

use crate::gateway::{Gateway, Response};
use crate::grants::{run, shop};
use crate::harness::{Cli, Cluster, until};
use crate::transactions::{atomic, transactional};

/// Creates the serial keyspaces `s`, which is the command line's default, and `stock`, with 5 of `tea`.
async fn stocked(cluster: &Cluster) -> Cli {
    let cli = transactional(cluster).await;
    run(&cli, "keyspace create stock --kind serial").await.expect_code(0);
    run(&cli, "set tea 5 -k stock").await.expect_code(0);
    cli
}

/// An order that takes `count` from `keyspace`. Both keys have the same name.
fn order(keyspace: &str, count: i64) -> [Value; 2] {
    [
        json!({"op": "add", "key": "tea", "by": count}),
        json!({"op": "add", "keyspace": keyspace, "key": "tea", "by": -count, "min": 0}),
    ]
}

fn lines(operations: &[Value]) -> String {
    operations.iter().map(Value::to_string).collect::<Vec<_>>().join("\n")
}

async fn post(gateway: &Gateway, operations: &[Value], id: RequestId) -> Response {
    let body = json!({"atomic": true, "operations": operations}).to_string();
    gateway.send(&format!("POST /v1/keyspaces/s/batch\nIdempotency-Key: {id}"), body).await
}

async fn expect_tea(cli: &Cli, ordered: &str, left: &str) {
    assert_eq!(run(cli, "get tea -o raw").await.text(), ordered);
    assert_eq!(run(cli, "get tea -k stock -o raw").await.text(), left);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_takes_stock_of_another_keyspace_once_or_not_at_all() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    let cli = stocked(&cluster).await;
    let (text, id) = (lines(&order("stock", 2)), RequestId::new());
    let once = ["--once", &id.to_string()];
    let first = atomic(&cli, &text, &once).await.expect_code(0);
    assert_eq!(atomic(&cli, &text, &once).await.expect_code(0).text(), first.text());
    let repeated = post(&gateway, &order("stock", 2), id).await.is(200).json();
    assert_eq!([&repeated["results"][0]["sum"], &repeated["results"][1]["sum"]], ["2", "3"]);
    post(&gateway, &order("stock", 1), RequestId::new()).await.is(200);

    atomic(&cli, &lines(&order("stock", 3)), &[]).await.expect_code(9).expect_words(&["line 2"]);
    let refused = post(&gateway, &order("stock", 3), RequestId::new()).await.json();
    assert_eq!((&refused["code"], &refused["operation"]), (&json!("out-of-bounds"), &json!(1)));

    let plain = cli.run_with_input(&["batch"], text.as_bytes()).await;
    plain.expect_code(2).expect_words(&["line 2", "--atomic"]);
    let body = json!({"operations": order("stock", 1)}).to_string();
    let plain = gateway.send("POST /v1/keyspaces/s/batch", body).await.is(400).json();
    assert!(plain["detail"].as_str().unwrap().contains("only an atomic batch"), "{plain}");

    let gets = ["s", "stock"].map(|name| json!({"op": "get", "keyspace": name, "key": "tea"}));
    let found = post(&gateway, &gets, RequestId::new()).await.is(200).json();
    assert_eq!([0, 1].map(|index| &found["results"][index]["values"][0]["value"]), ["3", "2"]);
    expect_tea(&cli, "3", "2").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_keyspace_that_refuses_is_named_and_nothing_is_written() {
    let mut cluster = Cluster::single().await;
    let gateway = Gateway::enable(&mut cluster, "").await;
    let cli = stocked(&cluster).await;
    let shop = shop(&cluster).with_env("ATOLL_KEYSPACE", "s");
    for line in [
        "keyspace create hidden --kind serial",
        "keyspace grant hidden finance write",
        "keyspace grant stock shop read",
        "keyspace grant stock app read",
        "keyspace create full --kind serial",
        "set tea 5 -k full",
        "keyspace alter full --quota 1",
    ] {
        run(&cli, line).await.expect_code(0);
    }
    until("the quota has taken effect", async || {
        let set = run(&cli, "set more x -k full").await;
        set.stderr.contains("quota").then_some(()).ok_or(format!("{set:?}"))
    })
    .await;
    let alone = run(&cli, "set more x -k full").await.code.unwrap();
    for (keyspace, exit_code, status) in [
        ("stock", 7, 403),
        ("hidden", 2, 404),
        ("missing", 2, 404),
        ("default", 2, 400),
        ("full", alone, 507),
        ("no name", 2, 400),
    ] {
        let set = json!({"op": "set", "keyspace": keyspace, "key": "tea", "value": "9"});
        let operations = [json!({"op": "set", "key": "tea", "value": "1"}), set];
        let refused = atomic(&shop, &lines(&operations), &[]).await;
        refused.expect_code(exit_code).expect_words(&[keyspace]);
        let problem = post(&gateway, &operations, RequestId::new()).await.is(status).json();
        assert!(problem["detail"].as_str().unwrap().contains(keyspace), "{problem}");
        assert_eq!(problem["may_have_applied"], false);
    }
    expect_tea(&cli, "", "5").await;

    // A check needs only a read grant, and grants do not lock the operator out.
    let check = json!({"op": "check", "keyspace": "stock", "key": "tea", "if_present": true});
    let checked = [json!({"op": "add", "key": "tea"}), check];
    atomic(&shop, &lines(&checked), &[]).await.expect_code(0);
    post(&gateway, &checked, RequestId::new()).await.is(200);
    atomic(&cli, &lines(&order("hidden", -1)), &[]).await.expect_code(0);
    expect_tea(&cli, "1", "5").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn contexts_and_sessions_follow_the_keyspace_of_each_request() {
    let cluster = Cluster::single().await;
    let cli = stocked(&cluster).await;
    let session = cluster.client().await.session();
    let (orders, stock) = (session.keyspace("s"), session.keyspace("stock"));
    let read = stock.get("tea").await.unwrap();
    let batch = orders.batch().with(orders.put("tea", "1").resolves(&read));
    let refused = batch.with(stock.add("tea", -1)).atomic().await.unwrap_err();
    assert!(refused.to_string().contains("operation 0"), "{refused}");

    let batch = orders.batch().set("tea", "1").with(stock.put("tea", "4").resolves(&read));
    let results = batch.atomic().await.unwrap();
    assert!(session.token().contains("s", b"tea") && session.token().contains("stock", b"tea"));
    for (keyspace, result) in [orders, stock].iter().zip(results) {
        let BatchResult::Written(written) = result else { panic!("{result:?}") };
        keyspace.put("tea", "7").after(written.context()).await.unwrap();
    }
    expect_tea(&cli, "7", "7").await;
}
