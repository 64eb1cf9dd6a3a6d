//! One database through the gateways of several nodes.

use super::connection::encode;
use super::{Connection, Gateways, OPEN, atoll};
use crate::harness::{Cluster, Seats, admin_port, http, until};

/// Creates database 0 with `options`, and connects to the first two nodes.
async fn connect(cluster: &mut Cluster, options: &str) -> [Connection; 2] {
    let (first, second) =
        (Gateways::enable(cluster, 0, OPEN).await, Gateways::enable(cluster, 1, OPEN).await);
    atoll(&cluster.cli(), &format!("redis create 0 app {options}")).await;
    [first.database(0).await, second.database(0).await]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_partition_loses_no_field_and_revives_no_session() {
    let mut cluster =
        Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &["--allow-faults"]).await;
    let [mut eu, mut us] = connect(&mut cluster, "--available").await;
    eu.check(
        "HSET cart old 1 kept 1 => :2
         SADD tags old => :1
         HSET session user ada => :1
         SET token ada EX 100000 => +OK",
    )
    .await;
    us.becomes("EXISTS cart tags session token", ":4").await;
    atoll(&cluster.cli(), "fault partition eu-0 us-0").await;
    eu.check(
        "HSET cart eu 1 => :1
         HDEL cart old => :1
         SADD tags eu => :1
         DEL session token => :2",
    )
    .await;
    us.check(
        "HSET cart us 1 => :1
         SREM tags old => :1
         SADD tags us => :1
         HSET session seen now => :1
         EXPIRE token 200000 => :1",
    )
    .await;
    atoll(&cluster.cli(), "fault heal").await;
    for side in [&mut us, &mut eu] {
        side.becomes("HKEYS cart", "*[$eu $kept $us]").await;
        side.becomes("SMEMBERS tags", "*[$eu $us]").await;
        side.becomes("HKEYS session", "*[$seen]").await;
        side.becomes("EXISTS token", ":0").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn scripts_and_cursors_work_at_every_node() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 2), ("us", 1)], &[]).await;
    // The only replica has no gateway.
    let mut nodes = connect(&mut cluster, "--rf eu=0,us=1 --across-keys each").await;
    let sha =
        nodes[0].call("SCRIPT LOAD `return redis.call('incr', KEYS[1])`").await.head.split_off(1);
    nodes[1].check(&format!("EVALSHA {sha} 1 count => :1")).await;
    nodes[0].check(&format!("EVALSHA {sha} 1 count => :2\nSCRIPT FLUSH => +OK")).await;
    nodes[1].check(&format!("EVALSHA {sha} 1 count => -NOSCRIPT…")).await;

    // Here each node has half of the keys.
    atoll(&cluster.cli(), "redis create 1 spread --available --rf eu=1,us=0 --across-keys each")
        .await;
    for node in &mut nodes {
        node.becomes("SELECT 1", "+OK").await;
    }
    let keys: Vec<_> = (0..3_000).map(|number| format!("key{number:04}")).collect();
    for some in keys.chunks(100) {
        nodes[0].becomes(&format!("MSET {} v", some.join(" v ")), "+OK").await;
    }
    nodes[1].check("SET other v => +OK\nSADD keys a => :1\nDBSIZE => :3002").await;
    let (mut found, mut cursor, mut pages) = (Vec::new(), 0_u64, 0);
    while pages == 0 || cursor != 0 {
        let page = nodes[pages % 2].call(&format!("SCAN {cursor} MATCH key* TYPE string")).await;
        assert_eq!(page.items.len(), 2, "{page}");
        found.extend(page.items[1].items.iter().map(|key| key.head[1..].to_owned()));
        (cursor, pages) = (page.items[0].head[1..].parse().unwrap(), pages + 1);
        assert!(cursor < 1 << 53, "JavaScript would round {cursor}");
    }
    found.sort();
    assert_eq!(found, keys);
    assert!(pages > 1, "no cursor was passed on");
    nodes[0].check("FLUSHDB => +OK").await;
    nodes[1].check("DBSIZE => :0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn another_datacenter_does_not_acknowledge_a_local_write() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 2), ("us", 1)], &[]).await;
    let [mut eu, _] = connect(&mut cluster, "--available --rf eu=1,us=1").await;
    assert!(cluster.stop(1).await.success());
    // About half of the keys have no live replica in this datacenter.
    for key in 0..64 {
        if eu.call(&format!("SET key{key} v")).await.head != "+OK" {
            return;
        }
        eu.check(&format!("GET key{key} => $v")).await;
    }
    panic!("every write was acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn messages_cross_once_in_order_and_subscriptions_outlive_the_publishing_node() {
    const MESSAGES: usize = 500;
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 2), ("us", 1)], &[]).await;
    let mut subscribers = connect(&mut cluster, "--available").await;
    for subscriber in &mut subscribers {
        subscriber.check("SUBSCRIBE news => *[$subscribe $news :1]").await;
    }
    // This restarts the node, which has to learn the subscriptions again.
    let mut publisher = Gateways::enable(&mut cluster, 2, OPEN).await.database(0).await;
    publisher.becomes("PUBSUB NUMSUB news", "*[$news :2]").await;
    publisher.check("PUBLISH unheard 1 => :0").await;
    let commands = (0..MESSAGES).map(|number| encode(&format!("PUBLISH news {number}")));
    publisher.send(String::from_iter(commands)).await;
    for number in 0..MESSAGES {
        assert_eq!(publisher.reply().await.head, ":2");
        for subscriber in &mut subscribers {
            assert_eq!(
                subscriber.reply().await.to_string(),
                format!("*[$message $news ${number}]")
            );
        }
    }
    let admin = admin_port(&cluster.cli(), 2).await;
    until("each message is counted once", async || {
        let (_, metrics) = http(&admin, "GET /metrics").await;
        let lines = metrics.lines().filter(|line| line.starts_with("atoll_pubsub_sent_total"));
        let sent: usize =
            lines.filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok()).sum();
        if sent == MESSAGES { Ok(()) } else { Err(format!("{sent} were sent")) }
    })
    .await;

    // The first node was the relay.
    assert!(cluster.stop(0).await.success());
    publisher.becomes("PUBSUB NUMSUB news", "*[$news :1]").await;
    publisher.check("PUBLISH news last => :1").await;
    assert_eq!(subscribers[1].reply().await.to_string(), "*[$message $news $last]");
    drop(subscribers);
    publisher.becomes("PUBSUB NUMSUB news", "*[$news :0]").await;
}
