//! The database that commands on keys and channels use.

use super::{Connection, OPEN, atoll, single};

#[tokio::test(flavor = "multi_thread")]
async fn no_command_uses_keys_after_a_refused_select() {
    let (cluster, gateways) = single(OPEN).await;
    let mut redis = gateways.database(0).await;
    redis.check("SET k kept => +OK\nCONFIG GET databases => *[$databases $16]").await;
    atoll(&cluster.cli(), "redis create 40 other").await;
    redis.becomes("CONFIG GET databases", "*[$databases $41]").await;
    for refusal in [
        "SELECT 5 => -ERR…",
        "SELECT 70000 => -ERR…",
        "SELECT x => -ERR…",
        "SELECT => -ERR…",
        "MULTI => +OK\nSELECT 40 => -ERR…\nEXEC => -EXECABORT…",
        "SUBSCRIBE a => *…\nSELECT 40 => -ERR…\nUNSUBSCRIBE => *…",
    ] {
        redis.check(refusal).await;
        for command in [
            "GET k",
            "DEL k",
            "FLUSHDB",
            "FLUSHALL",
            "SCAN 0",
            "ATOLL.DEL k",
            "EVAL `return 1` 1 k",
            "PUBLISH a x",
        ] {
            redis.check(&format!("{command} => -ERR no database is selected…")).await;
        }
        redis.check("PING => +PONG\nSELECT 0 => +OK\nGET k => $kept").await;
    }
    redis.check("SELECT 5 => -ERR…\nRESET => +RESET\nGET k => $kept").await;

    // The connection recovers in the requested database, and only there.
    redis.check("SELECT 40 => +OK\nSELECT 5 => -ERR…\nMULTI => +OK\nDEL k => -ERR…").await;
    atoll(&cluster.cli(), "redis create 5 late").await;
    let mut late = gateways.database(5).await;
    redis.check("EXEC => -EXECABORT…").await;
    redis.becomes("SET k new", "+OK").await;
    late.check("GET k => $new\nSUBSCRIBE a => *…").await;
    redis.check("PUBLISH a x => :1\nSELECT 40 => +OK\nEXISTS k => :0").await;
    redis.check("SELECT 0 => +OK\nGET k => $kept").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn subscribers_keep_their_channels_and_one_database_needs_no_select() {
    let (cluster, gateways) = single(OPEN).await;
    atoll(&cluster.cli(), "redis create 1 chat").await;
    let mut one = gateways.database(1).await;
    let mut zero = gateways.database(0).await;
    let mut subscriber = Connection::to(&gateways.redis).await;
    subscriber
        .check(
            "HELLO 3 => %…
             SUBSCRIBE a => >[$subscribe $a :1]
             SELECT 1 => +OK
             SET k v => +OK
             SUBSCRIBE b => >[$subscribe $b :2]
             PUBSUB NUMSUB a b => *[$a :1 $b :1]",
        )
        .await;
    one.check("GET k => $v\nPUBLISH a x => :0").await;
    zero.check("EXISTS k => :0\nPUBLISH a x => :1").await;
    assert_eq!(subscriber.reply().await.to_string(), ">[$message $a $x]");

    atoll(&cluster.cli(), "redis remove 0").await;
    zero.becomes("PUBLISH a x", "-ERR DB index is out of range…").await;
    one.check("SUBSCRIBE room => *[$subscribe $room :1]").await;
    let dialogue = "PUBLISH room x => :1
        GET k => -ERR DB index is out of range…
        SELECT 1 => +OK
        SELECT 0 => -ERR…
        PUBLISH room x => :1
        SUBSCRIBE room => *[$subscribe $room :1]";
    Connection::to(&gateways.redis).await.check(dialogue).await;
}
