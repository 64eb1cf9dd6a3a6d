//! For `--whole`, moves the serial keyspaces of a recording of release 0.1.4 back to their last whole marks.

use std::mem::take;

use atoll_protocol::time::WallTime;

use super::point::Position;
use super::{KeyspacePoint, RestorePoint, Timeline};
use crate::error::{Error, ErrorKind};
use crate::format::KeyspaceBackup;
use crate::repository::Repository;
use crate::timestamp::format_time;

impl Timeline {
    pub(super) async fn stop_at_former_marks(
        &self,
        repository: &Repository,
        point: &mut RestorePoint,
    ) -> Result<(), Error> {
        let sources = take(&mut point.choice.sources)
            .into_iter()
            .zip(take(&mut point.choice.manifest.keyspaces));
        for (keyspace, (source, backup)) in take(&mut point.keyspaces).into_iter().zip(sources) {
            if !keyspace.id.is_serial() || keyspace.is_whole {
                point.keyspaces.push(keyspace);
                point.choice.sources.push(source);
                point.choice.manifest.keyspaces.push(backup);
            } else if self.add_whole(repository, point, &keyspace, backup).await?.is_none() {
                let cause = format!(
                    "keyspace `{}` has no whole point between its first backup and {}; nothing was restored",
                    keyspace.name,
                    format_time(keyspace.time)
                );
                let fix = "restore without --whole, and check the data; for later restores, upgrade the follower and finalize the cluster's upgrade";
                return Err(Error::new(ErrorKind::NotFound, cause, fix));
            }
        }
        Ok(())
    }

    async fn add_whole(
        &self,
        repository: &Repository,
        point: &mut RestorePoint,
        keyspace: &KeyspacePoint,
        backup: KeyspaceBackup,
    ) -> Result<Option<()>, Error> {
        let mut branches = self.branches.iter();
        let Some(branch) = branches.find(|branch| branch.head.id() == keyspace.branch) else {
            return Ok(None);
        };
        // Each gap in the changes has begun another feed.
        let feeds = branch
            .feeds
            .iter()
            .filter(|feed| feed.keyspace == keyspace.id && feed.id <= keyspace.feed);
        let (mut until, mut last) = (keyspace.time, None);
        for feed in feeds.rev() {
            let position = Position::find(repository, branch, until).await?;
            last = position.and_then(|position| position.former_mark(feed.id)).zip(Some(feed));
            if last.is_some() {
                break;
            }
            until = WallTime::from_micros(feed.id.as_micros().saturating_sub(1));
        }
        let Some((mark, feed)) = last else { return Ok(None) };
        let found = Position::find(repository, branch, mark).await?;
        Ok(found.and_then(|position| {
            point.add(&position, feed, backup)?;
            point.keyspaces.last_mut()?.is_whole = true;
            Some(())
        }))
    }
}
