//! What each release has stored still works: its data directories, cursors and backups.
//!
//! A row of the table is a test with these steps:
//!
//! 1. The nodes start on the release's `archive`, at its cluster `version`. The last node receives the `hints` that the others have for it.
//! 2. The checks in `contents` compare the data with what the release has written, and resume its cursors.
//! 3. The upgrade is finalized, which closes only new keyspaces. All nodes restart, and the checks run again.
//! 4. Each of the `backups` is restored into a new cluster.
//!
//! To add a release, store a small cluster and a backup in `tests/fixtures`, and add a row.

mod failures;
mod gateways;
mod hints;
mod recorded;

use atoll_protocol::topology::ClusterVersion;
use serde_json::{Value, json};

use crate::backups::released as backups;
use crate::harness::Cluster;
use crate::redis::restore_backup_2;
use crate::topology::decided;

const OLDEST: &str = "crates/node/src/server/node/tests/3dc9da8.tar.zst";

/// Defines a test for each row, so that the rows run in parallel and fail by name.
macro_rules! releases {
    ($($test:ident {
        archive: $archive:expr, version: $version:ident, hints: $hints:expr,
        contents: [$($($check:ident)::+ $(($argument:expr))?),+],
        backups: [$($restore:path),*],
    })+) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $test() {
            let contents = async |cluster: &Cluster, stage: Stage| {
                $(Box::pin($($check)::+(cluster, stage $(, $argument)?)).await;)+
            };
            Box::pin(upgrade($archive, ClusterVersion::$version, $hints, contents)).await;
            $(Box::pin($restore()).await;)*
        }
    )+};
}

releases! {
    release_3dc9da8 {
        archive: OLDEST, version: V1, hints: 5,
        contents: [recorded::values, recorded::session],
        backups: [],
    }
    release_4bece52 {
        archive: "crates/node/src/server/node/tests/4bece52.tar.zst", version: V1, hints: 0,
        contents: [recorded::keyspace_changes, recorded::values],
        backups: [],
    }
    release_e788ebc1 {
        archive: "tests/fixtures/data-e788ebc1/data.tar.gz", version: V1, hints: 0,
        contents: [gateways::since_0_1_0(1_798_523_576_258_521)],
        backups: [backups::format_1, restore_backup_2],
    }
    release_40105c18 {
        archive: "tests/fixtures/data-40105c18/data.tar.gz", version: V1, hints: 0,
        contents: [gateways::since_0_1_0(1_798_694_432_429_869), gateways::since_0_1_1],
        backups: [backups::format_3, backups::change_log_1],
    }
    release_d5bae545 {
        archive: "tests/fixtures/data-d5bae545/data.tar.gz", version: V5, hints: 0,
        contents: [gateways::since_0_1_0(1_798_823_681_820_951), gateways::since_0_1_1, gateways::since_0_1_2],
        backups: [backups::of_d5bae545],
    }
    release_4ed2fce9 {
        archive: "tests/fixtures/data-4ed2fce9/data.tar.gz", version: V6, hints: 0,
        contents: [gateways::since_0_1_0(1_799_033_569_256_220), gateways::since_0_1_1, gateways::since_0_1_2, gateways::since_0_1_3],
        backups: [backups::of_4ed2fce9],
    }
    release_f64c48b9 {
        archive: "tests/fixtures/data-f64c48b9/data.tar.gz", version: V7, hints: 3,
        contents: [recorded::transactions, recorded::values, recorded::residency, recorded::feed],
        backups: [backups::of_f64c48b9],
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The first start, at the release's cluster version.
    Opened,
    /// The second start, which reads what the first one has recovered and written.
    Finalized,
}

async fn upgrade(
    archive: &str,
    version: ClusterVersion,
    hints: u64,
    check_contents: impl AsyncFn(&Cluster, Stage),
) {
    let mut cluster = Cluster::unpack(archive).await;
    cluster.omit_default_access();
    gateways::configure(&cluster);
    verify_stores(&cluster).await;
    if hints > 0 {
        hints::start_and_deliver(&mut cluster, hints).await;
    }
    cluster.restart_all().await;
    check_contents(&cluster, Stage::Opened).await;
    finalize(&cluster, version).await;
    cluster.stop_all().await;

    verify_stores(&cluster).await;
    cluster.restart_all().await;
    assert_eq!(status(&cluster).await["version"], json!(ClusterVersion::LATEST));
    check_contents(&cluster, Stage::Finalized).await;
    cluster.stop_all().await;
}

async fn verify_stores(cluster: &Cluster) {
    for member in &cluster.members {
        cluster.cli().ok(&["storage", "verify", &member.id]).await;
    }
}

/// The cluster must have stayed at `version` until now, and reach the latest one with one command.
async fn finalize(cluster: &Cluster, version: ClusterVersion) {
    let cli = cluster.cli();
    decided(&cli).await;
    assert_eq!(status(cluster).await["version"], json!(version));
    let finalize = ["upgrade", "finalize", "--confirm", cluster.name.as_str(), "-o", "json"];
    let finalized = cli.ok(&finalize).await.json();
    assert_eq!(finalized["state"], "finalized", "{finalized}");
    assert_eq!(finalized["version"], json!(ClusterVersion::LATEST));
    assert_eq!(cli.ok(&["keyspace", "default-access"]).await.text(), "new keyspaces are closed\n");
}

async fn status(cluster: &Cluster) -> Value {
    cluster.cli().ok(&["upgrade", "status", "-o", "json"]).await.json()
}

/// The only line of a file of the fixture.
fn read_line(cluster: &Cluster, file: &str) -> String {
    std::fs::read_to_string(cluster.path(file)).unwrap().trim().to_owned()
}
