//! Backups and followers of a keyspace in three datacenters, of which one may be cut off.

use atoll_protocol::quorum::Level;

use super::follow::Followed;
use super::losses::name;
use super::*;

fn spread(fake: &Fake) {
    *fake.factors.lock() = ["ap", "eu", "us"].map(|dc| (name(dc), 1)).into();
}

#[tokio::test]
async fn a_backup_reads_every_datacenter_or_names_the_one_that_it_lacks() {
    let lab = Lab::new(100);
    spread(&lab.source);
    let healthy = lab.create().await;
    assert!(healthy.level == "EACH_QUORUM" && healthy.uncovered.is_empty());
    assert!(lab.source.levels.lock().drain(..).all(|level| level == Level::EachQuorum));

    *lab.source.cut_off.lock() = Some(name("us"));
    lab.write(0..150);
    let id = lab.create().await.id;
    let levels = lab.source.levels.lock().clone();
    assert_eq!(levels.iter().filter(|level| **level == Level::EachQuorum).count(), 1);
    let stored = lab.repository.manifest(&id).await.unwrap();
    assert_eq!((&*stored.level, &stored.uncovered), ("QUORUM", &[name("us")].into()));
    assert!(stored.partial.is_none() && stored.warnings[0].contains("`us`"));
    assert_eq!(keep_last(&lab.repository).await.unwrap().kept, [id]);
    assert_eq!(lab.restored().await.unwrap(), lab.data());

    *lab.source.reports_from_cut_off.lock() = true;
    assert_eq!(lab.create().await.uncovered, ["ap", "eu", "us"].map(name).into());
    *lab.source.cut_off.lock() = None;
    assert!(lab.create().await.uncovered.is_empty());
}

#[tokio::test]
async fn a_chosen_level_has_no_fallback() {
    let lab = Lab::new(5);
    spread(&lab.source);
    *lab.source.cut_off.lock() = Some(name("us"));
    let create_at = async |level| {
        let fake = &lab.source;
        let cluster =
            Cluster::new(fake.clone(), fake.clone(), Some(level), Duration::ZERO).unwrap();
        create(&cluster, &lab.repository, &CreateOptions::default(), Box::pin(pending())).await
    };
    assert!(create_at(Level::Quorum).await.unwrap().uncovered.is_empty());
    assert_eq!(create_at(Level::EachQuorum).await.unwrap_err().kind, ErrorKind::Unavailable);
}

#[tokio::test]
async fn a_follower_continues_a_recording_at_quorum_through_an_outage() {
    let mut followed = Followed::new(20);
    let source = followed.lab.source.clone();
    spread(&source);
    followed.feed.keyspaces.lock()[0].replication_factor = source.factors.lock().clone();
    // The default of release 0.1.4.
    let earlier =
        Cluster::new(followed.feed.clone(), source.clone(), Some(Level::Quorum), Duration::ZERO);
    let default = std::mem::replace(&mut followed.cluster, earlier.unwrap());
    let mut moments = vec![followed.record(&followed.start().await).await];
    followed.cluster = default;
    let follower = followed.start().await;
    for cut_off in [None, Some(name("us")), None] {
        source.cut_off.lock().clone_from(&cut_off);
        assert!(followed.back_up(&follower).await.uncovered.iter().eq(&cut_off));
        follower.open(&followed.cluster).await.unwrap();
        moments.push(followed.record(&follower).await);
    }
    followed.check(&moments).await;
    assert_eq!(followed.lab.repository.chains().await.unwrap().len(), 1);
    assert_eq!(followed.lab.repository.windows().await.unwrap().len(), 1);
}
