//! Types, flags and expiry times survive an import, an export and a backup.

use super::databases::pipeline_modes;
use super::{Connection, Gateways, OPEN, RealRedis, atoll, run, single};
use crate::harness::{Cli, Cluster};

/// What every kind of database can hold.
const WRITE: &str = "SET text é PXAT 4000000500123 => +OK
    HSET hash a 1 `` 2 => :2
    PEXPIREAT hash 4100000500123 => :1
    SADD set a b => :2";
const READ: &str = "GET text => $é
    PEXPIRETIME text => :4000000500123
    HMGET hash a `` => *[$1 $2]
    PEXPIRETIME hash => :4100000500123
    SMEMBERS set => *[$a $b]
    TTL set => :-1";

/// What needs a serial database.
const WRITE_SERIAL: &str = "RPUSH list b a b => :3\nZADD sorted 1.5 a -inf b => :2";
const READ_SERIAL: &str = "LRANGE list 0 -1 => *[$b $a $b]
    ZRANGE sorted 0 -1 WITHSCORES => *[$b $-inf $a $1.5]";

async fn check_copy(gateways: &Gateways) {
    gateways.database(0).await.check(&format!("{READ}\n{READ_SERIAL}")).await;
    gateways.database(5).await.check(READ).await;
    assert_eq!(
        Connection::to(&gateways.memcached).await.cache("mg flagged f v").await,
        "VA 1 f77 / x"
    );
}

/// Checks [`READ`], allowing expiry times to differ by 1 s: an import copies the TTL, so they shift by the latency of the source.
async fn check_imported(database: &mut Connection) {
    for line in READ.lines().map(str::trim) {
        let (command, expected) = line.split_once(" => ").unwrap();
        if command.starts_with("PEXPIRETIME") {
            let millis = |reply: &str| reply.trim_start_matches(':').parse::<i64>().unwrap();
            let reply = database.call(command).await.head;
            assert!(millis(&reply).abs_diff(millis(expected)) <= 1_000, "{line}, but got {reply}");
        } else {
            database.check(line).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn exports_and_backups_keep_everything() {
    let vault = tempfile::TempDir::new().unwrap();
    atoll(&Cli::new(vault.path()), "backup keygen key.txt").await;
    let with_vault = |cli: Cli| {
        cli.with_env("ATOLL_BACKUP_REPOSITORY", vault.path().join("repository"))
            .with_env("ATOLL_BACKUP_KEY_FILE", vault.path().join("key.txt"))
    };
    let (cluster, gateways) = single(OPEN).await;
    let cli = with_vault(cluster.cli());
    atoll(&cli, "redis create 5 near --available --across-keys each --if-absent local").await;
    gateways.database(0).await.check(&format!("{WRITE}\n{WRITE_SERIAL}")).await;
    gateways.database(5).await.check(WRITE).await;
    Connection::to(&gateways.memcached).await.cache("set flagged 77 0 1 / x").await;
    atoll(&cli, "backup create").await;
    for format in ["jsonl", "csv"] {
        for (number, keyspace) in [(0, "app"), (5, "near")] {
            atoll(&cli, &format!("export -k {keyspace} --file {keyspace}.{format}")).await;
            gateways.database(number).await.check("FLUSHDB => +OK\nDBSIZE => :0").await;
            atoll(&cli, &format!("load --strict -k {keyspace} {keyspace}.{format}")).await;
        }
        check_copy(&gateways).await;
    }
    let databases = atoll(&cli, "redis list -o json").await.json();
    drop(cluster);

    let mut cluster = Cluster::single().await;
    atoll(&with_vault(cluster.cli()), "backup restore").await;
    assert_eq!(atoll(&cluster.cli(), "redis list -o json").await.json(), databases);
    check_copy(&Gateways::enable(&mut cluster, 0, OPEN).await).await;
}

/// A check of the table in `released_data.rs`. The backup is older than ordered pipelines, so its databases keep concurrent ones.
pub(crate) async fn restore_backup_2() {
    let mut cluster = Cluster::single().await;
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/backup-2/repository");
    let cli = cluster.cli().with_env("ATOLL_BACKUP_REPOSITORY", fixture);
    atoll(&cli, "backup restore --no-encryption").await;
    let listed = atoll(&cli, "redis list -o json").await.json();
    assert_eq!(listed[1]["if_absent"], "local");
    assert_eq!(pipeline_modes(&cli).await, ["concurrent", "concurrent"]);
    let name = listed[0]["keyspace"].as_str().unwrap();
    let renamed =
        atoll(&cli, &format!("backup restore --no-encryption --keyspace {name} --as copy")).await;
    renamed.expect_words(&["--pipelines concurrent"]);
    check_copy(&Gateways::enable(&mut cluster, 0, OPEN).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_import_copies_a_running_redis_and_lists_the_rest() {
    let (cluster, gateways) = single(OPEN).await;
    let Some(real) = RealRedis::start(&cluster).await else { return };
    let (cli, mut source, mut target) =
        (cluster.cli(), Connection::to(&real.address).await, gateways.database(0).await);
    source
        .check(&format!(
            "SELECT 3 => +OK\n{WRITE}\n{WRITE_SERIAL}\nCONFIG SET requirepass secret => +OK"
        ))
        .await;
    let import = async |options| {
        run(&cli, &format!("redis import redis://:secret@{}/3 --database {options}", real.address))
            .await
    };
    target.check("SET text mine => +OK").await;
    import("0").await.expect_code(0);
    target.check(&format!("GET text => $mine\n{READ_SERIAL}")).await;

    source.check("XADD events * a 1 => $…\nSETRANGE oversized 2000000 x => :2000001").await;
    let outcome = import("0 --replace").await.expect_code(2);
    let printed = format!("{}{}", outcome.text(), outcome.stderr);
    assert!(
        printed.contains("events") && printed.contains("oversized") && !printed.contains("secret"),
        "{outcome}"
    );
    check_imported(&mut target).await;
    target.check(&format!("{READ_SERIAL}\nDBSIZE => :5")).await;

    atoll(&cli, "redis create 1 near --available").await;
    import("1").await.expect_code(2);
    let mut available = gateways.database(1).await;
    check_imported(&mut available).await;
    available.check("DBSIZE => :3").await;
}
