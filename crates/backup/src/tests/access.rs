//! The grants after a restore into the cluster of the backup, and into another one.

use atoll_protocol::topology::Right::{Read, Write};

use super::losses::name;
use super::*;

#[tokio::test]
async fn present_grants_win_even_if_all_machines_were_replaced() {
    let lab = Lab::new(3);
    let Fake { grants, directories, data, .. } = &*lab.source;
    let saved = Some([(name("reports"), Read), (name("web"), Write)].into());
    grants.lock().clone_from(&saved);
    *directories.lock() = [1].into();
    let manifest = lab.create().await;
    let restore_to = async |target: &Arc<Fake>| {
        let options = RestoreOptions::default();
        restore(&cluster(target), &lab.repository, &manifest, &options).await.unwrap()
    };
    let present = Some([(name("new"), Read), (name("web"), Read)].into());
    grants.lock().clone_from(&present);
    for machines in [[1, 2], [2, 3]] {
        *directories.lock() = machines.into();
        lab.create().await;
        data.lock().clear();
        let report = restore_to(&lab.source).await;
        assert_eq!(*grants.lock(), present);
        let commands = "grant default reports read; atoll keyspace grant default web write";
        assert!(report.warnings[0].ends_with(commands), "{report:?}");
    }

    let rebuilt = Arc::new(Fake::default());
    *rebuilt.directories.lock() = [4].into();
    assert!(restore_to(&rebuilt).await.warnings.is_empty());
    assert_eq!(*rebuilt.grants.lock(), saved);
}
