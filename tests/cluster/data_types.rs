//! Three regions add to shared counters and carts at `LOCAL_QUORUM`, through a partition, kills, an emptied disk and a join.

use std::cell::Cell;

use atoll_client::{Collection, Error, Keyspace, Level, RequestId};
use futures_util::future::{join, join_all};

use crate::grants::run;
use crate::harness::{Cli, DevCluster, Seats, until};

/// The first region has three replicas, so that its quorum survives an emptied disk.
const TOPOLOGY: &str = r#"
cluster = "reef"
partitions = 8
dc = [
    { name = "eu", replication_factor = 3 },
    { name = "us", replication_factor = 1 },
    { name = "ap", replication_factor = 1 },
]
node = [
    { id = "eu-1", dc = "eu", rack = "a" }, { id = "eu-2", dc = "eu", rack = "b" }, { id = "eu-3", dc = "eu", rack = "c" },
    { id = "us-1", dc = "us", rack = "a" }, { id = "ap-1", dc = "ap", rack = "a" },
]
link = [
    { between = ["ap", "eu"], rtt = "20ms" },
    { between = ["eu", "us"], rtt = "20ms" },
    { between = ["us", "ap"], rtt = "20ms" },
]
"#;

/// The additions to each key that every region must get acknowledged after each fault.
const ADDITIONS_AFTER: u32 = 3;

/// The exit code of a command that may or may not have taken effect.
const EXIT_UNKNOWN: i32 = 5;

#[derive(Clone, Copy, Debug)]
enum Shape {
    Counter,
    Cart,
}

#[derive(Clone, Copy, Debug)]
enum Retries {
    Never,
    WithId,
}

/// A key, and what its clients know about its sum.
#[derive(Debug)]
struct Sum {
    shape: Shape,
    retries: Retries,
    acknowledged: Cell<u32>,
    unknown: Cell<u32>,
}

impl Sum {
    fn new(shape: Shape, retries: Retries) -> Self {
        Self { shape, retries, acknowledged: Cell::new(0), unknown: Cell::new(0) }
    }

    fn key(&self) -> String {
        format!("{:?}-{:?}", self.shape, self.retries)
    }

    async fn send(&self, shop: &Keyspace, id: Option<RequestId>) -> Result<(), Error> {
        let counter = || shop.add(self.key(), 1).level(Level::LocalQuorum);
        let cart = || shop.edit_map(self.key()).add("apples", 1).level(Level::LocalQuorum);
        match (self.shape, id) {
            (Shape::Counter, None) => counter().await.map(drop),
            (Shape::Counter, Some(id)) => counter().once(id).await.map(drop),
            (Shape::Cart, None) => cart().await.map(drop),
            (Shape::Cart, Some(id)) => cart().once(id).await.map(drop),
        }
    }

    /// Sends one addition to each of `regions` until they have all acknowledged it.
    async fn add_with_id(&self, regions: &[Keyspace]) {
        let id = RequestId::new();
        for shop in regions {
            until("a retry is acknowledged", async || {
                self.send(shop, Some(id)).await.map_err(|error| error.to_string())
            })
            .await;
        }
        self.acknowledged.set(self.acknowledged.get() + 1);
    }

    async fn add(&self, shop: &Keyspace) -> Result<(), String> {
        if matches!(self.retries, Retries::WithId) {
            self.add_with_id(std::slice::from_ref(shop)).await;
            return Ok(());
        }
        let result: Result<(), Error> = self.send(shop, None).await;
        match &result {
            Ok(()) => self.acknowledged.set(self.acknowledged.get() + 1),
            Err(error) => {
                self.unknown.set(self.unknown.get() + u32::from(error.may_have_applied()))
            }
        }
        result.map_err(|error| error.to_string())
    }

    async fn read(&self, shop: &Keyspace, level: Level) -> u32 {
        let found = until("the sum is read", async || {
            shop.get(self.key()).with_types().level(level).await.map_err(|error| error.to_string())
        })
        .await;
        let [value] = found.values() else { panic!("{self:?} has the values {found:?}") };
        let text = match (self.shape, value.collection()) {
            (Shape::Counter, None) => value.bytes().clone(),
            (Shape::Cart, Some(Collection::Hash(fields))) if fields.len() == 1 => {
                fields[0].1.clone()
            }
            other => panic!("{self:?} is {other:?}"),
        };
        String::from_utf8_lossy(&text).parse().unwrap()
    }
}

async fn run_all(cli: &Cli, lines: &[&str]) {
    for line in lines {
        run(cli, line).await.expect_code(0);
    }
}

/// Repeats a command while its outcome is unknown. On a busy machine, the vote on a join can outlast the command's deadline.
async fn run_until_answered(cli: &Cli, line: &str) {
    let outcome = until("a command is answered", async || {
        let outcome = run(cli, line).await;
        if outcome.code == Some(EXIT_UNKNOWN) { Err(outcome.to_string()) } else { Ok(outcome) }
    })
    .await;
    outcome.expect_code(0);
}

/// Every region adds to every key while the commands in `lines` run, and a few times afterwards.
async fn add_during(cli: &Cli, lines: &[&str], regions: &[Keyspace], sums: &[Sum]) {
    let is_over: Cell<bool> = Cell::new(false);
    let commands = async {
        for line in lines {
            run_until_answered(cli, line).await;
        }
        is_over.set(true);
    };
    join(commands, join_all(regions.iter().map(|shop| keep_adding(shop, sums, &is_over)))).await;
}

async fn keep_adding(shop: &Keyspace, sums: &[Sum], is_over: &Cell<bool>) {
    let mut after: u32 = 0;
    until("a region adds after a fault", async || {
        let was_over = is_over.get();
        let results = join_all(sums.iter().map(|sum| sum.add(shop))).await;
        results.into_iter().collect::<Result<(), String>>()?;
        after += u32::from(was_over);
        if after == ADDITIONS_AFTER { Ok(()) } else { Err(format!("{after} additions")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn sums_of_three_regions_survive_faults_and_a_restore() {
    let cluster = DevCluster::start(Seats::all().await, TOPOLOGY, &["--wan"]).await;
    let cli: Cli = cluster
        .cli()
        .with_env("ATOLL_BACKUP_REPOSITORY", cluster.dir().with_file_name("repository"))
        .with_env("ATOLL_BACKUP_KEY_FILE", cluster.dir().with_file_name("key.txt"));
    run_all(&cluster.cli(), &["backup keygen key.txt", "keyspace create shop --data-types"]).await;
    let clients = join_all(["eu", "us", "ap"].map(|dc| cluster.client(dc))).await;
    let regions: Vec<Keyspace> = clients.iter().map(|client| client.keyspace("shop")).collect();
    let sums: Vec<Sum> = [Retries::WithId, Retries::Never]
        .into_iter()
        .flat_map(|retries| [Shape::Counter, Shape::Cart].map(|shape| Sum::new(shape, retries)))
        .collect();
    add_during(&cli, &[], &regions, &sums).await;

    let cuts = ["fault partition eu us", "fault partition eu ap", "fault partition us ap"];
    add_during(&cli, &cuts, &regions, &sums).await;
    for sum in sums.iter().filter(|sum| matches!(sum.retries, Retries::WithId)) {
        sum.add_with_id(&regions).await;
    }
    add_during(&cli, &["fault heal"], &regions, &sums).await;
    add_during(&cli, &["dev kill us --dir dev", "dev start us --dir dev"], &regions, &sums).await;
    add_during(&cli, &["dev kill eu-2 --dir dev"], &regions, &sums).await;
    let emptied = cluster.roster().into_iter().find(|entry| entry.id == "eu-2").unwrap();
    std::fs::remove_dir_all(emptied.data_dir).unwrap();
    add_during(&cli, &["dev start eu-2 --dir dev"], &regions, &sums).await;
    cluster.connected().await;
    add_during(&cli, &["dev add ap-2 --dir dev"], &regions, &sums).await;

    let mut totals: Vec<u32> = Vec::new();
    for sum in &sums {
        let (total, least) = (sum.read(&regions[0], Level::All).await, sum.acknowledged.get());
        eprintln!("{total}: {sum:?}");
        assert!((least..=least + sum.unknown.get()).contains(&total), "{total}: {sum:?}");
        for shop in &regions {
            assert_eq!(sum.read(shop, Level::LocalQuorum).await, total, "{sum:?}");
        }
        totals.push(total);
    }
    run_all(&cli, &["backup create", "backup restore --keyspace shop --as copy"]).await;
    let copy: Keyspace = clients[0].keyspace("copy");
    for (sum, total) in sums.iter().zip(totals) {
        assert_eq!(sum.read(&copy, Level::All).await, total, "{sum:?}");
        sum.add_with_id(std::slice::from_ref(&copy)).await;
        assert_eq!(sum.read(&copy, Level::All).await, total + 1, "{sum:?}");
    }
    cluster.stop().await;
}
