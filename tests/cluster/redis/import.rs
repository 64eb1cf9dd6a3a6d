//! An import from Redis is complete, or reports that it is not.

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Connection, OPEN, RealRedis, atoll, run, single};
use crate::harness::{Folder, free_address};

/// A user without INFO, MULTI and CLUSTER.
const READER: &str = "ACL SETUSER reader on >secret ~* +@read +@connection => +OK";

/// A primary of a Redis Cluster.
struct Shard {
    server: RealRedis,
    redis: Connection,
    id: String,
}

impl Shard {
    async fn start(folder: &Folder, name: &str, slots: &str) -> Option<Self> {
        let options = || {
            let port = free_address().port();
            let line = format!(
                "--cluster-enabled yes --cluster-port {port} --cluster-config-file {port}.conf --cluster-require-full-coverage no"
            );
            line.split(' ').map(str::to_owned).collect()
        };
        let server = RealRedis::start_with(folder, name, options).await?;
        let mut redis = Connection::to(&server.address).await;
        redis.check(&format!("{READER}\nCLUSTER ADDSLOTSRANGE {slots} => +OK")).await;
        let id = redis.call("CLUSTER MYID").await.head[1..].to_owned();
        Some(Self { server, redis, id })
    }

    /// A cluster with the key `b` in the first shard, and `a` in the second.
    async fn pair(folder: &Folder) -> Option<[Self; 2]> {
        let mut first = Self::start(folder, "first", "0 8191").await?;
        let mut second = Self::start(folder, "second", "8192 16383").await?;
        let bus = second.redis.call("CONFIG GET cluster-port").await.items.remove(1).head;
        let address = second.server.address.replace(':', " ");
        first.redis.check(&format!("CLUSTER MEET {address} {} => +OK", &bus[1..])).await;
        for shard in [&mut first, &mut second] {
            shard.redis.becomes("CLUSTER INFO", "$…state:ok…slots_ok:16384…").await;
        }
        first.redis.check("SET b 1 EX 1000 => +OK").await;
        second.redis.check("HSET a field 2 => :1").await;
        Some([first, second])
    }
}

fn import_from(address: &str) -> String {
    format!("redis import redis://reader:secret@{address} -o json")
}

/// Forwards one connection to `server`. Each chunk of requests passes through `edit`.
async fn proxy(listener: TcpListener, server: &str, mut edit: impl AsyncFnMut(&mut Vec<u8>)) {
    let (mut requests, mut to_client) = listener.accept().await.unwrap().0.into_split();
    let (mut replies, mut to_server) = TcpStream::connect(server).await.unwrap().into_split();
    let forward = async {
        let mut chunk = Vec::with_capacity(64 << 10);
        while requests.read_buf(&mut chunk).await.unwrap() > 0 {
            edit(&mut chunk).await;
            to_server.write_all(&chunk).await.unwrap();
            chunk.clear();
        }
    };
    tokio::select! {
        () = forward => {}
        _ = tokio::io::copy(&mut replies, &mut to_client) => {}
    }
}

/// Imports `server` through a proxy, expects the exit code 2, and returns the report.
async fn incomplete_import(
    folder: &Folder,
    server: &str,
    edit: impl AsyncFnMut(&mut Vec<u8>),
) -> serde_json::Value {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let line = import_from(&listener.local_addr().unwrap().to_string());
    let import = async { run(&folder.cli(), &line).await.expect_code(2).json() };
    let (report, ()) = tokio::join!(import, proxy(listener, server, edit));
    assert_eq!(report["complete"], false);
    report
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_import_copies_all_shards_or_fails() {
    let (cluster, gateways) = single(OPEN).await;
    let Some([mut first, second]) = Shard::pair(&cluster).await else { return };
    let line = import_from(&first.server.address);
    let report = atoll(&cluster.cli(), &line).await.json();
    assert_eq!(
        json!([report["shards"], report["copied"], report["complete"]]),
        json!([2, 2, true])
    );
    gateways.database(0).await.check("GET b => $1\nPERSIST b => :1\nHGET a field => $2").await;

    // The migration starts after the slots were located, and no scanned key is affected.
    let report = incomplete_import(&cluster, &first.server.address, async |requests| {
        if String::from_utf8_lossy(requests).contains("SCAN") {
            first.redis.check(&format!("CLUSTER SETSLOT 7 MIGRATING {} => +OK", second.id)).await;
        }
    });
    assert!(report.await["problems"].to_string().contains("1 slot being migrated"));
    first.redis.check("CLUSTER SETSLOT 7 STABLE => +OK").await;

    let problems =
        async || run(&cluster.cli(), &line).await.expect_code(2).json()["problems"].to_string();
    let lost = second.server.address.clone();
    drop(second);
    assert!(problems().await.contains(&lost));
    first.redis.check("ACL SETUSER reader resetkeys ~b* => +OK").await;
    assert!(problems().await.contains("16384 slots not located"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_read_only_import_reports_field_ttls_and_missing_permissions() {
    let (cluster, _) = single(OPEN).await;
    let Some(real) = RealRedis::start(&cluster).await else { return };
    let mut source = Connection::to(&real.address).await;
    source.check(&format!("{READER}\nMSET a 1 b 2 => +OK\nHSET hash field 60 => :1")).await;
    let line = import_from(&real.address);
    assert_eq!(atoll(&cluster.cli(), &line).await.json()["copied"], 3);

    // Redis 7.0 has no field TTLs, so the field's value stands in for one.
    let report = incomplete_import(&cluster, &real.address, async |requests| {
        if *requests == super::connection::encode("HTTL hash FIELDS 1 field").as_bytes() {
            *requests = b"HMGET hash field\r\n".to_vec();
        }
    });
    assert_eq!(report.await["field_ttls_dropped"], json!(["hash"]));

    source.check("ACL SETUSER reader -pttl => +OK").await;
    let outcome = run(&cluster.cli(), &line).await.expect_code(2).expect_words(&["pttl", "+@read"]);
    assert_eq!(outcome.json()["skipped"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn collections_of_a_snapshot_load_into_redis_databases() {
    let (cluster, gateways) = single(OPEN).await;
    let cli = cluster.cli();
    cluster.write(
        "dump.rdb",
        include_bytes!(
            "../../../crates/rows/fixtures/valkey-9.1/appendonlydir/appendonly.aof.1.base.rdb"
        ),
    );
    atoll(&cli, "redis create 1 near --available").await;
    for (keyspace, counts) in [
        ("app", "13 loaded, 1 rejected"),
        ("near", "10 loaded, 4 rejected"),
        ("default", "1 loaded, 13 rejected"),
    ] {
        atoll(&cli, &format!("load dump.rdb -k {keyspace} --lossy --rejects rejects.jsonl"))
            .await
            .expect_words(&[counts]);
    }
    let common = "HGET hash a => $1\nEXPIRETIME hash => :4102444800\nSMEMBERS set:16 => *[$-2 $1]";
    let serial = "LRANGE list 2 3 => *[$127 $-1]\nZRANGE zset 0 -1 => *[$b $a $c]";
    gateways.database(0).await.check(&format!("{common}\n{serial}")).await;
    gateways.database(1).await.check(common).await;
}
