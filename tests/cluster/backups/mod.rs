//! `atoll backup`: what a restore brings back, and what it refuses.

mod access;
mod data_types;
mod disasters;
mod interrupted;
mod outages;
mod parts;
mod point_in_time;
mod quotas;
pub(crate) mod released;
mod stores;
mod transfers;
mod whole;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::grants::{run, shop};
use crate::harness::{Cli, Cluster, Process};

/// A folder with a key file and a repository, which outlives clusters.
struct Vault {
    root: PathBuf,
    _temporary: Option<TempDir>,
}

async fn run_all(cli: &Cli, lines: &[&str]) {
    for line in lines {
        run(cli, line).await.expect_code(0);
    }
}

/// Every value of a keyspace, as `KEY=VALUE` and its expiry time.
async fn values(cli: &Cli, keyspace: &str) -> BTreeSet<(String, Option<String>)> {
    let scanned =
        run(cli, &format!("scan -k {keyspace} --level QUORUM -o json")).await.expect_code(0);
    let mut found = BTreeSet::new();
    for item in scanned.text().lines().map(|line| line.parse::<serde_json::Value>().unwrap()) {
        for value in item["values"].as_array().unwrap() {
            let pair =
                format!("{}={}", item["key"].as_str().unwrap(), value["value"].as_str().unwrap());
            found.insert((pair, value["expires_at"].as_str().map(str::to_owned)));
        }
    }
    found
}

async fn pairs(cli: &Cli, keyspace: &str) -> Vec<String> {
    values(cli, keyspace).await.into_iter().map(|(pair, _)| pair).collect()
}

/// Writes the keys `key-0` to `key-COUNT`, exclusive, with values of 100 bytes.
async fn fill(cluster: &Cluster, keyspace: &str, count: usize) {
    let rows = String::from_iter((0..count).map(|number| format!("key-{number},{number:0100}\n")));
    let file = cluster.write("rows.csv", format!("key,value\n{rows}"));
    cluster.cli().ok(&["load", "-k", keyspace, file.to_str().unwrap()]).await;
}

impl Vault {
    async fn new() -> Self {
        let temporary = TempDir::new().unwrap();
        run_all(&Cli::new(temporary.path()), &["backup keygen key.txt"]).await;
        Self { root: temporary.path().to_owned(), _temporary: Some(temporary) }
    }

    /// `cli` with the repository and the key in its environment.
    fn with(&self, cli: Cli) -> Cli {
        cli.with_env("ATOLL_BACKUP_REPOSITORY", self.root.join("repository"))
            .with_env("ATOLL_BACKUP_KEY_FILE", self.root.join("key.txt"))
    }

    fn spawn(&self, cli: &Cli, line: &str, log: &str) -> Process {
        Process::spawn(
            cli.command(&line.split(' ').collect::<Vec<_>>()).as_std_mut(),
            &self.root.join(log),
        )
        .unwrap()
    }

    fn objects(&self, folder: &str) -> Vec<PathBuf> {
        fn below(path: &Path) -> Vec<PathBuf> {
            match path.read_dir() {
                Ok(entries) => entries.flat_map(|entry| below(&entry.unwrap().path())).collect(),
                Err(_) => path
                    .extension()
                    .is_some_and(|end| end == "atoll")
                    .then(|| path.to_owned())
                    .into_iter()
                    .collect::<Vec<_>>(),
            }
        }
        below(&self.root.join("repository").join(folder))
    }
}

/// The commands that made `tests/fixtures/backup-1`.
const HISTORY: [&str; 18] = [
    "keyspace create mail --conflict lww --group-by /",
    "set ada/1 longer-than-the-later-limit -k mail",
    "set ada/2 expiring -k mail --ttl 30000d",
    "set bob/1 old -k mail",
    "set bob/2 deleted -k mail",
    "set bob/3 expired -k mail --ttl 1ms",
    "put cart apples",
    "put cart pears",
    "backup create",
    "set bob/1 new -k mail",
    "delete bob/2 -k mail",
    "keyspace alter mail --ttl 1h --record-bytes-max 20",
    "keyspace grant mail shop read",
    "keyspace create sealed",
    "keyspace grant sealed shop read",
    "keyspace revoke sealed shop",
    "password create shop",
    "backup create",
];

/// Restores the backup of [`HISTORY`] into `cluster`.
async fn check_restore(vault: &Vault, cluster: &Cluster) {
    let (cli, shop) = (vault.with(cluster.cli()), shop(cluster));
    assert_eq!(
        run(&cli, "backup verify -o json").await.expect_code(0).json()["intact"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    // Deleted keys do not make `default` a keyspace in use, and its TTL is not inherited.
    run_all(
        &cli,
        &["set cart gone", "delete cart", "keyspace alter default --ttl 1h", "backup restore"],
    )
    .await;
    assert_eq!(
        values(&shop, "default").await,
        ["cart=apples", "cart=pears"].map(|pair| (pair.to_owned(), None)).into()
    );
    assert_eq!(
        pairs(&shop, "mail").await,
        ["ada/1=longer-than-the-later-limit", "ada/2=expiring", "bob/1=new"]
    );
    assert!(
        values(&cli, "mail")
            .await
            .iter()
            .map(|(_, expiry)| expiry.is_some())
            .eq([false, true, false])
    );
    run(&shop, "set k v -k mail").await.expect_code(7);
    run(&shop, "get k -k sealed").await.expect_code(2);
    let mail = run(&cli, "keyspace show mail -o json").await.json();
    assert!(
        mail["conflict"] == "lww"
            && mail["ttl_seconds"] == 3_600
            && mail["group_by"] == "/"
            && mail["record_bytes_max"] == 20,
        "{mail}"
    );
    assert_eq!(run(&cli, "password list -o json").await.json()[0]["name"], "shop");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_cluster_comes_back_with_values_expiry_settings_grants_and_passwords() {
    let (vault, source) = (Vault::new().await, Cluster::single().await);
    let describe =
        async |cli| (values(&cli, "mail").await, run(&cli, "password list -o json").await.json());
    run_all(&vault.with(source.cli()), &HISTORY).await;
    let before = describe(source.cli()).await;
    drop(source);
    let target = Cluster::single().await;
    check_restore(&vault, &target).await;
    assert_eq!(describe(target.cli()).await, before);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restore_overwrites_nothing_and_a_backup_omits_nothing_silently() {
    let (vault, cluster) = (Vault::new().await, Cluster::single().await);
    let (cli, shop) = (vault.with(cluster.cli()), vault.with(shop(&cluster)));
    run_all(&cli, &HISTORY).await;
    for (cli, line, code, words) in [
        (&cli, "restore", 2, "`default` is not empty"),
        (&cli, "restore -k mail", 2, "`mail` already exists"),
        (&cli, "restore --as one", 2, "--keyspace"),
        (&cli, "restore -k mail --as two --rf moon=1", 2, "moon"),
        (&cli, "restore -k nothing", 3, "no backup of keyspace `nothing`"),
        (&cli, "create --level ONE", 2, "use QUORUM"),
        (&cli, "prune", 2, "--keep-daily"),
        (&cluster.cli(), "create somewhere", 2, "--no-encryption"),
        (&shop, "create", 7, "admin certificate"),
        (&shop, "create -k sealed", 2, "no keyspace `sealed`"),
        (&shop, "restore -k mail --as mine", 7, "admin certificate"),
        (&shop, "create -k mail", 0, "closed to all clients"),
    ] {
        run(cli, &format!("backup {line}")).await.expect_code(code).expect_words(&[words]);
    }
    assert_eq!(run(&cli, "keyspace list -o json").await.json().as_array().unwrap().len(), 3);
    let listed = run(&cli, "backup list -o json").await.json();
    assert_eq!(listed[2]["uploaded_bytes"], 0, "nothing has changed");
    let first = format!(
        "backup restore -k mail --as bob --prefix bob/ --backup {}",
        listed[0]["id"].as_str().unwrap()
    );
    run_all(
        &cli,
        &[
            &first,
            "set bob/1 later -k bob",
            "keyspace drop bob --confirm bob",
            &first,
            "set bob/9 x -k mail",
        ],
    )
    .await;
    assert_eq!(pairs(&cli, "bob").await, ["bob/1=old", "bob/2=deleted"]);
    assert_eq!(run(&cli, "backup verify --live -o json").await.json()["differing_keys"]["mail"], 1);
    // A new keyspace takes over the grants of a dropped one of its name, also if that was restored.
    run_all(
        &cli,
        &[
            "backup restore -k mail --as copy",
            "keyspace drop copy --confirm copy",
            "keyspace create copy",
        ],
    )
    .await;
    run(&shop, "get k -k copy").await.expect_code(3);
    run(&shop, "set k v -k copy").await.expect_code(7);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn siblings_beyond_a_message_are_backed_up_and_what_cannot_be_put_is_reported() {
    let (vault, cluster) = (Vault::new().await, crate::long_siblings::written_apart().await);
    let cli = vault.with(cluster.cli());
    let created = run(&cli, "backup create -k big -o json").await.expect_code(0).json();
    assert!(created["backup"]["keyspaces"][0]["bytes"].as_u64() > Some(39 << 20), "{created}");
    run(&cli, "backup restore --as copy --prefix merged")
        .await
        .expect_code(8)
        .expect_words(&["`merged`", "4 oldest values"]);
    assert_eq!(
        cluster.client().await.keyspace("copy").get("merged").await.unwrap().values().len(),
        16
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restore_brings_extended_settings_back() {
    let vault = Vault::new().await;
    let cluster = Cluster::single().await;
    let cli = vault.with(cluster.cli());
    run_all(&cli, &["keyspace create mail --comment saved", "backup create"]).await;
    run_all(
        &cli,
        &["keyspace alter mail --comment later", "backup restore --keyspace mail --as copy"],
    )
    .await;
    assert_eq!(run(&cli, "keyspace show copy -o json").await.json()["comment"], "saved");
}
