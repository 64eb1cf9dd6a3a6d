//! Adds the sorted changes of a keyspace to its segments, as one more run of each segment that has some.

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::token::Token;

use super::Job;
use crate::error::Error;
use crate::format::{Entry, Part, Run, SegmentBackup};
use crate::runs::{Merged, RunWriter};
use crate::sorter::Sorter;

/// The changes in order, with their values and digests.
struct Changes<'a> {
    values: Merged<'a>,
    keys: Merged<'a>,
    next: Option<(Token, Entry)>,
}

impl Job<'_> {
    /// Appends the changes of `keyspace`, which has this `index` in the manifest.
    pub(super) async fn append(
        &self,
        index: usize,
        keyspace: KeyspaceId,
        sorter: &Sorter,
    ) -> Result<(), Error> {
        let parts =
            sorter.changes(keyspace, Part::Values).zip(sorter.changes(keyspace, Part::Keys));
        let Some((values, keys)) = parts else { return Ok(()) };
        let mut changes = Changes { values, keys, next: None };
        let count = self.state.lock().manifest.keyspaces.get(index).map(|own| own.segments.len());
        for place in (0..count.unwrap_or(0)).map(|segment| (index, segment)) {
            let mut segment = self.state.lock().segment(place).clone();
            let added_bytes = self.append_run(keyspace, &mut segment, &mut changes).await?;
            let mut state = self.state.lock();
            *state.segment(place) = segment;
            state.manifest.added_bytes += added_bytes;
        }
        Ok(())
    }

    /// Returns the bytes that it has added to the store.
    async fn append_run(
        &self,
        keyspace: KeyspaceId,
        segment: &mut SegmentBackup,
        changes: &mut Changes<'_>,
    ) -> Result<u64, Error> {
        let (_, last) = segment.segment.tokens().expect("the segment has been scanned");
        let mut writer = RunWriter::new(self.repository, keyspace, self.options.object_bytes);
        let mut stored = Merged::new(self.repository, keyspace, &segment.runs, Part::Keys);
        let mut next_stored = None::<(Token, Entry)>;
        while let Some((token, change)) = changes.next_up_to(last).await? {
            while next_stored
                .as_ref()
                .is_none_or(|(at, old)| (*at, &old.key) < (token, &change.key))
            {
                next_stored = stored.next().await?;
                if next_stored.is_none() {
                    break;
                }
            }
            match next_stored.take_if(|(_, old)| old.key == change.key) {
                Some((_, old)) if old.digest == change.digest && old.digest != 0 => continue,
                Some((_, old)) => segment.totals.remove(&old),
                None => {}
            }
            segment.totals.add(&change);
            writer.add(change).await?;
        }
        let (run, _) = writer.finish().await?;
        let added_bytes = run.as_ref().map_or(0, Run::stored_bytes);
        segment.runs.extend(run);
        Ok(added_bytes)
    }
}

impl Changes<'_> {
    async fn next_up_to(&mut self, last: Token) -> Result<Option<(Token, Entry)>, Error> {
        if self.next.is_none() {
            let both = self.values.next().await?.zip(self.keys.next().await?);
            self.next = both.map(|((token, entry), (_, listed))| {
                (token, Entry { digest: listed.digest, ..entry })
            });
        }
        Ok(self.next.take_if(|(token, _)| *token <= last))
    }
}
