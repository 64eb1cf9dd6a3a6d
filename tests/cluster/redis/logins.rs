//! Passwords, grants and TLS.

use super::connection::packet;
use super::{Connection, Gateways, atoll, single};
use crate::harness::{Cluster, tls};

const SASL_AUTH: u8 = 0x21;
const AUTH_ERROR: u16 = 0x20;

#[tokio::test(flavor = "multi_thread")]
async fn a_password_has_its_grants_until_it_is_revoked() {
    let (cluster, gateways) = single("").await;
    let cli = cluster.cli();
    for line in [
        "set k v -k app",
        "keyspace grant app shop read",
        "redis create 1 payroll",
        "keyspace grant payroll finance write",
    ] {
        atoll(&cli, line).await;
    }
    let password = atoll(&cli, "password create shop").await.text().trim().to_owned();
    let mut redis = Connection::to(&gateways.redis).await;
    for command in ["GET k", "HELLO 3", "INFO", "KEYS *", "FLUSHALL", "EVAL `return 1` 0"] {
        redis.check(&format!("{command} => -NOAUTH…")).await;
    }
    redis
        .check(&format!(
            "AUTH wrong => -WRONGPASS…
         AUTH finance {password} => -WRONGPASS…
         AUTH {password} => +OK
         RESET => +RESET
         GET k => -NOAUTH…
         HELLO 3 AUTH shop {password} => %…
         SELECT 1 => -…
         SELECT 0 => +OK
         FLUSHALL => …"
        ))
        .await;
    for command in [
        "SET k w",
        "DEL k",
        "GETEX k EX 1",
        "FLUSHDB",
        "EVAL `return 1` 1 k",
        "EVAL `return 1` 0",
        "SCRIPT LOAD `return 1`",
    ] {
        redis.check(&format!("{command} => -NOPERM…")).await;
    }
    redis.check("GET k => $v").await;
    assert!(!redis.call("INFO").await.head.contains("payroll"));

    let mut text = Connection::to(&gateways.memcached).await;
    text.send("get k\r\n").await;
    assert!(text.line().await.contains("memcached_client"));
    let mut binary = Connection::to(&gateways.memcached).await;
    let login = |password| packet(SASL_AUTH, "PLAIN", &[], &format!("\0shop\0{password}"), 0);
    let [get, delete] = [0, 4].map(|opcode| packet(opcode, "k", &[], "", 0));
    for (request, status) in [
        (&login("wrong"), AUTH_ERROR),
        (&get, AUTH_ERROR),
        (&login(&password), 0),
        (&delete, AUTH_ERROR),
        (&get, 0),
    ] {
        binary.send(request).await;
        assert_eq!(binary.packet().await.status(), status, "{}", request.escape_ascii());
    }

    atoll(&cli, "password revoke shop").await;
    redis.closed().await;
    binary.closed().await;
    Connection::to(&gateways.redis).await.check(&format!("AUTH {password} => -WRONGPASS…")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn tls_takes_passwords_and_client_certificates() {
    let mut cluster = Cluster::single().await;
    let cli = cluster.cli();
    for line in ["cert gateway cache.test", "cert client shop", "redis create 0 app"] {
        atoll(&cli, line).await;
    }
    let password = atoll(&cli, "password create app").await.text().trim().to_owned();
    let settings = "certificate = 'certs/gateway.crt'\nkey = 'certs/gateway.key'";
    let gateways = Gateways::enable(&mut cluster, 0, settings).await;
    let connect = async |address, holder| {
        Connection::over(tls(&cluster, address, "cache.test", holder).await.unwrap())
    };
    let mut plain = Connection::to(&gateways.redis).await;
    plain.send(format!("AUTH {password}\r\n")).await;
    assert!(!plain.closed().await.contains("+OK"));

    let mut redis = connect(&gateways.redis, Some("shop")).await;
    redis.becomes("SET k v", "+OK").await;
    let mut memcached = connect(&gateways.memcached, Some("shop")).await;
    assert_eq!(memcached.cache("mg k v").await, "VA 1 / v");
    connect(&gateways.redis, Some("eu-0")).await.check("GET k => -NOAUTH…").await;
    let mut other = connect(&gateways.redis, None).await;
    other.check(&format!("GET k => -NOAUTH…\nAUTH app {password} => +OK")).await;

    atoll(&cli, "cert revoke certs/shop.crt").await;
    redis.closes_on("PING\r\n").await;
    memcached.closes_on("mn\r\n").await;
    other.check("GET k => $v").await;
}
