//! A client that misbehaves takes bounded memory, and others are still served.

use futures_util::future::{join, join_all};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::connection::{encode, packet};
use super::{Connection, OPEN, atoll, single};
use crate::harness::{Cluster, is_available, shell, until};

fn resident_mib(cluster: &Cluster) -> u64 {
    let pid = cluster.node(0).pid();
    let output =
        shell(&format!("grep VmRSS /proc/{pid}/status || ps -o rss= -p {pid}")).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    text.split_whitespace().find_map(|word| word.parse::<u64>().ok()).unwrap() >> 10
}

fn assert_growth(cluster: &Cluster, before: u64, mib_max: u64) {
    let now = resident_mib(cluster);
    eprintln!("resident memory went from {before} to {now} MiB");
    assert!(now <= before + mib_max);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn huge_lengths_and_slow_readers_take_bounded_memory() {
    let (cluster, gateways) = single(OPEN).await;
    let (mut redis, value) = (gateways.database(0).await, "x".repeat(1_000_000));
    redis
        .check(&format!(
            "SET big {value} => +OK\nSET big {value}{value} => -ERR…\nAPPEND big {value} => -ERR…"
        ))
        .await;
    let refusal = Connection::to(&gateways.memcached)
        .await
        .cache(&format!("set other 0 0 2000000 / {value}{value}"))
        .await;
    assert_eq!(refusal, "SERVER_ERROR object too large for cache");
    let before = resident_mib(&cluster);
    for request in ["*99999999999\r\n", "*1\r\n$99999999999\r\n", "*1\r\n$-2\r\n"] {
        let mut broken = Connection::to(&gateways.redis).await;
        broken.send(request).await;
        assert!(broken.closed().await.starts_with("-ERR Protocol error"), "{request}");
    }
    let mut huge_packet = packet(1, "k", &[0; 8], "", 0);
    huge_packet[8..12].fill(0x7f);
    let mut stalled = Vec::new();
    // Each announces, or asks for, at least 500 MB.
    for (address, request) in [
        (&gateways.redis, "GET big\r\n".repeat(2_000).into_bytes()),
        (&gateways.memcached, "get big\r\n".repeat(2_000).into()),
        (&gateways.redis, format!("MGET{}\r\n", " big".repeat(2_000)).into()),
        (&gateways.memcached, format!("get{}\r\n", " big".repeat(2_000)).into()),
        (&gateways.redis, "*1000000\r\n$500000000\r\n".into()),
        (&gateways.memcached, "set k 0 0 2000000000\r\n".into()),
        (&gateways.memcached, huge_packet),
    ] {
        let mut connection = Connection::to(address).await;
        connection.send(request).await;
        stalled.push(connection);
    }
    for reader in &mut stalled[..4] {
        let first = reader.line().await;
        assert!(first.contains("1000000") || first.contains("OOM"), "{first}");
    }
    for _ in 0..200 {
        redis.check("STRLEN big => :1000000").await;
    }
    assert_growth(&cluster, before, 450);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_long_pipeline_may_be_sent_before_any_reply_is_read() {
    let (_cluster, gateways) = single(OPEN).await;
    let (mut redis, text) = (gateways.database(0).await, "x".repeat(200));
    // 100,000 commands, with more bytes in each direction than socket buffers hold.
    redis
        .send((encode("INCR count") + &encode(&format!("ECHO {text}")).repeat(9)).repeat(10_000))
        .await;
    for count in 1..=10_000 {
        assert_eq!(redis.reply().await.head, format!(":{count}"));
        for _ in 0..9 {
            assert_eq!(redis.reply().await.head[1..], text);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn ten_thousand_idle_connections_take_little_memory() {
    if !is_available("ulimit -n 20000", "the test of 10,000 connections") {
        return;
    }
    let limit = getrlimit(Resource::Nofile);
    setrlimit(
        Resource::Nofile,
        Rlimit { current: limit.current.map(|now| now.max(20_000)), ..limit },
    )
    .unwrap();
    let (cluster, gateways) = single(&format!("{OPEN}connections_max = 5000")).await;
    let (before, mut idle) = (resident_mib(&cluster), Vec::new());
    for (address, request, reply) in
        [(&gateways.redis, "PING\r\n", "+PONG"), (&gateways.memcached, "mn\r\n", "MN")]
    {
        let open = async |_| {
            let mut connection = Connection::to(address).await;
            connection.send(request).await;
            assert_eq!(connection.line().await, reply);
            connection
        };
        for _ in 0..50 {
            idle.extend(join_all((0..100).map(open)).await);
        }
    }
    // One more than the limit, so it replaces the oldest.
    gateways.database(0).await.check("INCR count => :1").await;
    idle[4_999].check("INCR count => :2").await;
    assert_growth(&cluster, before, 300);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_endless_script_delays_only_its_key() {
    let (_cluster, gateways) = single(OPEN).await;
    let (mut stuck, mut other) = (gateways.database(0).await, gateways.database(0).await);
    // Slow instructions, so that it runs until its time is up.
    let script = "local s = ('x'):rep(1e5) redis.call('set', KEYS[1], 1) while true do pcall(s.upper, s) end";
    let endless = format!("EVAL `{script}` 1 stuck => -ERR the script was stopped…");
    until("writes of other keys overtake the script", async || {
        let is_running = std::cell::Cell::new(true);
        let script = async {
            stuck.check(&endless).await;
            is_running.set(false);
        };
        let writes = async {
            for key in 0..16 {
                other
                    .check(&format!("EVAL `return redis.call('incr', KEYS[1])` 1 key{key} => :…"))
                    .await;
            }
            if is_running.get() { Ok(()) } else { Err("the script ended first".to_owned()) }
        };
        join(script, writes).await.1
    })
    .await;
    stuck.check("SET stuck 2 NX => +OK").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_script_that_reaches_the_size_limit_has_no_effect() {
    let (_cluster, gateways) = single(OPEN).await;
    let grow = "for i = 1, 2000 do redis.call('append', KEYS[1], ('x'):rep(1000)) end";
    let steps = format!(
        "SET k old => +OK\nEVAL `{grow}` 1 k => -ERR the value would be too large…\nGET k => $old"
    );
    gateways.database(0).await.check(&steps).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_pipeline_beyond_the_input_limit_ends_with_an_error() {
    let (_cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    let pair = encode("INCR count") + &encode(&format!("ECHO {}", "x".repeat(500_000)));
    // 150 MB: more than the limit and all socket buffers.
    for _ in 0..300 {
        redis.send(&pair).await;
    }
    let replies = redis.closed().await;
    let last = replies.lines().last().unwrap();
    assert!(last.starts_with("-OOM") && last.contains("32 MiB"), "{last:.200}");
    let answered = replies.lines().filter(|line| line.starts_with(':')).count();
    gateways.database(0).await.check(&format!("GET count => ${answered}")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_closing_connection_does_not_block_a_client_that_still_sends() {
    let (_cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    let value = "x".repeat(1_000_000);
    redis.check(&format!("SET big {value} => +OK")).await;
    redis.send(format!("MGET{}\r\nQUIT\r\n", " big".repeat(40))).await;
    for _ in 0..100 {
        redis.send(&value).await;
    }
    assert_eq!(redis.line().await, "*40");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_transaction_over_several_keys_has_no_effect_at_a_limit() {
    let (cluster, gateways) = single(OPEN).await;
    atoll(&cluster.cli(), "redis create 1 each --across-keys each").await;
    let mut redis = gateways.database(1).await;
    let set = |bytes| format!("SET big {} => +QUEUED\n", "x".repeat(bytes));
    let many = format!("HSET big{} => -ERR…too many arguments…\n", " f v".repeat(100_000));
    for (commands, cause) in [
        (set(1_000_000).repeat(9), "8 MiB"),
        (set(1_100_000), "too large"),
        (many, "previous errors"),
    ] {
        redis
            .check(&format!("MULTI => +OK\nSET a 1 => +QUEUED\n{commands}SET z 1 => +QUEUED"))
            .await;
        redis.check(&format!("EXEC => -EXECABORT…{cause}…\nEXISTS a big z => :0")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn noreply_hides_errors() {
    let (_cluster, gateways) = single(OPEN).await;
    gateways.database(0).await.check("SET user ada => +OK\nSADD tags a => :1").await;
    let mut cache = Connection::to(&gateways.memcached).await;
    let set = |bytes| format!("set page 0 0 {bytes} noreply / {}", "x".repeat(bytes));
    // The parser refuses the first value, and the replica the second.
    for request in [
        &*set(1_100_000),
        &set(1 << 20),
        "incr tags 1 noreply",
        "incr user x noreply",
        "flush_all 10 noreply",
    ] {
        assert_eq!(
            cache.cache(&format!("{request} / get user page")).await,
            "VALUE user 0 3 / ada / END",
            "{request:.40}"
        );
    }
}
