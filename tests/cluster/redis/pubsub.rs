//! Publish and subscribe.

use super::connection::encode;
use super::{Connection, Gateways, OPEN, RealRedis, atoll, single};
use crate::harness::{Cluster, Seats};

/// Commands of a subscriber, and after `>` of another client.
const DIALOGUE: &str = "UNSUBSCRIBE; PUNSUBSCRIBE; UNSUBSCRIBE a b; SUBSCRIBE; > PUBLISH a unheard
    SUBSCRIBE a b a; PSUBSCRIBE a* [b-c]?; > PUBLISH a one; > PUBLISH cd ``; > PUBLISH a
    > PUBSUB NUMSUB a b c; > PUBSUB NUMSUB; > PUBSUB NUMPAT; > PUBSUB CHANNELS a*; > PUBSUB CHANNELS x
    PING; PING text; PING a b; GET k; GET; ECHO x; SELECT 0; PUBLISH other x
    > MULTI; > PUBLISH a first; > INCR n; > PUBLISH b second; > PUBSUB NUMPAT; > EXEC
    > MULTI; > PUBLISH a discarded; > DISCARD; > MULTI; > PUBLISH a aborted; > GET; > EXEC
    > WATCH n; > INCR n; > MULTI; > PUBLISH a conflict; > EXEC
    > EVAL `return redis.call('publish','a',ARGV[1])` 0 keyless
    > EVAL `redis.call('incr',KEYS[1]) return {redis.call('publish','a',1),redis.call('publish','z',2)}` 1 n
    > EVAL `redis.call('publish',KEYS[2],redis.call('incr',KEYS[1])) return redis.error_reply('OWN failure')` 2 n b
    > MULTI; > INCR n; > INCR m; > EVAL `return redis.call('publish','b','queued')` 1 n; > EXEC
    > WATCH n; > INCR n; > MULTI; > EVAL `return redis.call('publish','a','conflict')` 1 n; > EXEC
    UNSUBSCRIBE a x; > PUBSUB CHANNELS; > PUBLISH a two; UNSUBSCRIBE; UNSUBSCRIBE
    PUNSUBSCRIBE a*; PUNSUBSCRIBE; PING; GET k; SUBSCRIBE ``; > PUBLISH `` empty
    RESET; > PUBLISH `` gone; GET k; SUBSCRIBE last";

/// All replies and messages of [`DIALOGUE`].
async fn transcript(address: &str, version: u8) -> Vec<String> {
    let mut subscriber = Connection::to(address).await;
    let mut other = Connection::to(address).await;
    for connection in [&mut subscriber, &mut other] {
        connection.call(&format!("HELLO {version}")).await;
    }
    other.becomes("PUBSUB CHANNELS", "*").await;
    let mut lines = Vec::new();
    for step in DIALOGUE.split([';', '\n']).map(str::trim) {
        let mut line = format!("{step} =>");
        match step.strip_prefix('>') {
            Some(command) => line += &other.call(command).await.to_string(),
            None => subscriber.send(encode(step)).await,
        }
        subscriber.send(encode("PING marker")).await;
        while !line.contains("marker") {
            line += &format!(" {}", subscriber.reply().await);
        }
        lines.push(line);
    }
    subscriber.send(encode("QUIT")).await;
    lines.push(subscriber.closed().await);
    lines
}

async fn subscribed(mut redis: Connection) -> Connection {
    redis.check("SUBSCRIBE news => *[$subscribe $news :1]").await;
    redis
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn replies_and_messages_are_those_of_redis() {
    let (cluster, gateways) = single(OPEN).await;
    let Some(real) = RealRedis::start(&cluster).await else { return };
    gateways.database(0).await;
    for version in [2, 3] {
        let ours = transcript(&gateways.redis, version).await;
        for (ours, theirs) in ours.into_iter().zip(transcript(&real.address, version).await) {
            assert_eq!(ours, theirs, "RESP{version}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn messages_reach_another_region_in_order_and_after_their_writes() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let eu = Gateways::enable(&mut cluster, 0, OPEN).await;
    let us = Gateways::enable(&mut cluster, 1, OPEN).await;
    atoll(&cluster.cli(), "redis create 0 app").await;
    let mut publisher = eu.database(0).await;
    let mut reader = us.database(0).await;
    let mut subscriber = subscribed(us.database(0).await).await;
    publisher.becomes("PUBSUB NUMSUB news", "*[$news :1]").await;
    publisher
        .send(String::from_iter((0..50).map(|n| format!("SET key{n} v\r\nPUBLISH news {n}\r\n"))))
        .await;
    for n in 0..50 {
        assert_eq!(subscriber.reply().await.to_string(), format!("*[$message $news ${n}]"));
        reader.check(&format!("GET key{n} => $v")).await;
    }
    drop(subscriber);
    eu.database(0).await.becomes("PUBLISH news late", ":0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn contended_scripts_publish_once_and_stopped_ones_never() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let eu = Gateways::enable(&mut cluster, 0, OPEN).await;
    let us = Gateways::enable(&mut cluster, 1, OPEN).await;
    atoll(&cluster.cli(), "redis create 0 app").await;
    let mut subscriber = subscribed(us.database(0).await).await;
    let count = "EVAL `return redis.call('publish','news',redis.call('incr',KEYS[1]))`";
    let mut writers = [eu.database(0).await, us.database(0).await];
    for writer in &mut writers {
        writer.becomes("PUBSUB NUMSUB news", "*[$news :1]").await;
        let stopped = "EVAL `redis.call('publish','news',0) redis.call('get','other')` 1 n";
        writer.check(&format!("{stopped} => -ERR…undeclared key…")).await;
    }
    let write = async |writer: &mut Connection| {
        for _ in 0..10 {
            writer.check(&format!("{count} 1 n => :1\n{count} 2 n m => :1")).await;
        }
        writer.check("PUBLISH news end => :1").await;
    };
    let [first, second] = &mut writers;
    tokio::join!(write(first), write(second));
    let mut received = Vec::new();
    for _ in 0..42 {
        received.push(subscriber.reply().await.to_string());
    }
    let payloads = (1..=40).map(|n| n.to_string()).chain(["end", "end"].map(String::from));
    let mut expected: Vec<_> = payloads.map(|text| format!("*[$message $news ${text}]")).collect();
    received.sort();
    expected.sort();
    assert_eq!(received, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn channels_belong_to_a_database_and_follow_its_grants() {
    let (cluster, gateways) = single(OPEN).await;
    let cli = cluster.cli();
    for line in
        ["redis create 1 feed", "keyspace grant feed admin write", "keyspace grant feed app read"]
    {
        atoll(&cli, line).await;
    }
    let mut subscriber = gateways.database(1).await;
    subscriber
        .check(
            "PUBLISH news x => -NOPERM…
             HELLO 3 => %…
             SUBSCRIBE news => >[$subscribe $news :1]
             SELECT 0 => +OK
             AUTH other => -ERR…unsubscribe first",
        )
        .await;
    gateways.database(0).await.check("PUBLISH news x => :0\nPUBSUB CHANNELS => *").await;
    atoll(&cli, "keyspace revoke feed app").await;
    assert_eq!(subscriber.closed().await, "");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_oversized_message_aborts_its_transaction() {
    let (_cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    redis
        .check(&format!(
            "MULTI => +OK\nSET k v => +QUEUED\nPUBLISH news {} => -ERR…",
            "x".repeat(5 << 20)
        ))
        .await;
    redis.check("EXEC => -EXECABORT…\nEXISTS k => :0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_slow_subscriber_is_disconnected_and_others_miss_nothing() {
    let (_cluster, gateways) = single(OPEN).await;
    let mut publisher = gateways.database(0).await;
    let slow = subscribed(gateways.database(0).await).await;
    let mut fast = subscribed(gateways.database(0).await).await;
    let message = format!("PUBLISH news `{}`", "x".repeat(1 << 20));
    let mut counts = Vec::new();
    for _ in 0..80 {
        counts.push(publisher.call(&message).await.head);
        assert_eq!(fast.reply().await.items[2].head.len(), 1 + (1 << 20));
    }
    assert_eq!([&counts[30], &counts[79]], [":2", ":1"]);
    // It is closed even though it never reads.
    publisher.becomes("INFO clients", "…connected_clients:2\r…").await;
    assert!(slow.closed().await.len() < 48 << 20);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_idle_subscriber_is_evicted_last() {
    let (_cluster, gateways) = single(&format!("{OPEN}connections_max = 8")).await;
    let mut subscriber = subscribed(gateways.database(0).await).await;
    let mut others = Vec::new();
    for _ in 0..16 {
        others.push(gateways.database(0).await);
    }
    others[15].check("PUBLISH news x => :1").await;
    assert_eq!(subscriber.reply().await.to_string(), "*[$message $news $x]");
    assert_eq!(others.remove(0).closed().await, "");
}
