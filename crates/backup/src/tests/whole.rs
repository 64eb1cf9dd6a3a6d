//! Whole marks, with a serial keyspace beside one that is not.

use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::time::WallTime;

use super::follow::Followed;
use crate::follow::Next;
use crate::host::Host;
use crate::*;

impl Followed {
    /// Stores a pass of each keyspace, and returns a time between it and the next.
    async fn pass_all(&self, follower: &Follower<'_>, transactions: u8) -> WallTime {
        *self.feed.is_quiet.lock() = transactions == 0;
        for (id, _) in follower.feeds() {
            while follower.read_page(&self.cluster, id).await.unwrap() == Next::Page {}
        }
        follower.flush().await.unwrap();
        self.lab.source.skip_seconds(1);
        self.lab.source.wall()
    }
}

#[tokio::test]
async fn a_whole_mark_lies_between_two_quiet_passes_after_a_backup() {
    let followed = Followed::new(10);
    let first = followed.feed.keyspaces.lock()[0].clone();
    followed.feed.keyspaces.lock().push(Keyspace {
        id: first.id.to_serial(),
        name: "shop".parse().unwrap(),
        ..first
    });
    let start = async || {
        let follower = Follower::new(&followed.lab.repository, followed.options.clone());
        follower.open(&followed.cluster).await.unwrap();
        follower
    };
    let whole = async |time| followed.lab.repository.choose_whole(time, None, &[]).await;

    let mut follower = start().await;
    for _ in 0..3 {
        followed.pass_all(&follower, 0).await;
    }
    followed.back_up(&follower).await;
    followed.pass_all(&follower, 1).await;
    assert!(
        whole(RestoreTime::Latest).await.unwrap_err().cause.contains("`shop` has no whole mark")
    );

    let mut ends = Vec::new();
    for transactions in [0, 0, 1, 0, 1, 0, 0, 1] {
        ends.push(followed.pass_all(&follower, transactions).await);
        follower = start().await;
    }
    for (time, pass) in [(RestoreTime::At(ends[4]), 0), (RestoreTime::Latest, 5)] {
        let point = whole(time).await.unwrap();
        let [other, shop] = point.keyspaces.as_slice() else { panic!("{point:?}") };
        assert_eq!(ends.iter().position(|end| *end > shop.time), Some(pass));
        assert_eq!((shop.is_whole, other.is_whole, other.time), (true, false, point.time));
    }
}
