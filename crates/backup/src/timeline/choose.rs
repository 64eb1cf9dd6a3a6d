//! Chooses the point of a restore: the latest one of each keyspace (`latest.rs`), or one time for all (`at.rs`).
//!
//! Invariant (I54): a point has all that was recorded up to the requested time, or names what it leaves out.

use std::time::Duration;

use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;
use futures_util::future::BoxFuture;

use super::point::LAG_WARNING;
use super::{RestorePoint, Timeline};
use crate::error::{Error, ErrorKind};
use crate::repository::Repository;
use crate::timestamp::RestoreTime;

/// An idle follower stores an object every five seconds.
const FOLLOWER_WAIT: Duration = Duration::from_secs(7);

/// Where the changes of a serial keyspace end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Time,
    /// At its last whole point, if it has one.
    Point,
    /// The same, or else at a whole mark of release 0.1.4.
    PointOrMark,
}

impl Repository {
    /// Chooses what restores `keyspaces`, or all, to `time`. With `backup`, the changes are applied to that backup. Serial
    /// keyspaces stop at their last whole points.
    ///
    /// # Errors
    /// The time is outside the [windows](Self::windows), it is unclear which cluster is meant, or the store fails.
    pub fn choose_at<'a>(
        &'a self,
        time: RestoreTime,
        backup: Option<&'a str>,
        keyspaces: &'a [Name],
    ) -> BoxFuture<'a, Result<RestorePoint, Error>> {
        self.choose_point(time, backup, keyspaces, Stop::Point)
    }

    /// Like [`choose_at`](Self::choose_at), or without a `time` like [`choose_newest`](Self::choose_newest). But serial keyspaces also get
    /// the changes after their last whole points.
    ///
    /// # Errors
    /// The same.
    pub fn choose_torn<'a>(
        &'a self,
        time: Option<RestoreTime>,
        backup: Option<&'a str>,
        keyspaces: &'a [Name],
    ) -> BoxFuture<'a, Result<RestorePoint, Error>> {
        match time.or(backup.map(|_| RestoreTime::Latest)) {
            Some(time) => self.choose_point(time, backup, keyspaces, Stop::Time),
            None => self.newest(keyspaces, Stop::Time),
        }
    }

    /// Like [`choose_at`](Self::choose_at), but also uses the whole marks that release 0.1.4 has recorded.
    ///
    /// # Errors
    /// The same; or a serial keyspace has neither a whole point nor such a mark.
    pub fn choose_whole<'a>(
        &'a self,
        time: RestoreTime,
        backup: Option<&'a str>,
        keyspaces: &'a [Name],
    ) -> BoxFuture<'a, Result<RestorePoint, Error>> {
        self.choose_point(time, backup, keyspaces, Stop::PointOrMark)
    }

    fn choose_point<'a>(
        &'a self,
        time: RestoreTime,
        backup: Option<&'a str>,
        keyspaces: &'a [Name],
        stop: Stop,
    ) -> BoxFuture<'a, Result<RestorePoint, Error>> {
        Box::pin(async move {
            let mut timeline = Timeline::read(self).await?;
            if time == RestoreTime::Latest && timeline.awaits_follower(self.host.wall()) {
                self.host.sleep(FOLLOWER_WAIT).await;
                timeline = Timeline::read(self).await?;
            }
            for branch in &mut timeline.branches {
                branch.bases.retain(|base| backup.is_none_or(|id| id == base.id));
            }
            let found = match time {
                RestoreTime::At(time) => timeline.at(self, time, keyspaces).await?,
                RestoreTime::Latest => timeline.latest(self, keyspaces).await?,
            };
            let mut point = found.ok_or_else(|| timeline.refuse(time, backup, keyspaces))?;
            if time == RestoreTime::Latest && backup.is_none() {
                // The newest changes may be those of a rebuilt cluster that is still empty.
                timeline.history.default_choice(&[], &mut point.choice.warnings)?;
            }
            if stop != Stop::Time {
                point.stop_at_points();
            }
            if stop == Stop::PointOrMark {
                timeline.stop_at_former_marks(self, &mut point).await?;
            }
            point.trim_links();
            point.add_saved_keys(self).await?;
            Ok(point)
        })
    }
}

impl Timeline {
    /// Whether a backup is newer than the change log, whose follower seems to be running.
    fn awaits_follower(&self, now: WallTime) -> bool {
        self.branches.first().zip(self.history.backups.first()).is_some_and(|(branch, backup)| {
            let end = branch.head.time;
            end.after(LAG_WARNING) >= now && branch.precedes(end, &backup.manifest)
        })
    }

    fn refuse(&self, time: RestoreTime, backup: Option<&str>, keyspaces: &[Name]) -> Error {
        let windows = self.windows();
        let unknown =
            keyspaces.iter().find(|name| windows.iter().all(|window| window.keyspace != **name));
        if let (RestoreTime::At(time), None, [_, ..]) = (time, unknown, windows.as_slice()) {
            return self.refuse_time(time, keyspaces);
        }
        let of = unknown.map(|name| format!(" of keyspace `{name}`")).unwrap_or_default();
        let after = backup.map(|id| format!(" after backup {id}")).unwrap_or_default();
        Error::new(
            ErrorKind::NotFound,
            format!("the repository has no restorable changes{of}{after}"),
            "restore without --at or --whole; changes are recorded by `atoll backup create --every 1h --follow`",
        )
    }
}
