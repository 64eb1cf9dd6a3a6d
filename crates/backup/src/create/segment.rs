//! Brings the backup of one segment up to date, by adding one run.

use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::wire::RecordDetail;

use super::Job;
use crate::diff::Diff;
use crate::error::{Error, ErrorKind};
use crate::format::{Entry, Run, SegmentBackup, Totals};
use crate::host::{Event, Host};
use crate::mutants::{Mutant, seeded_bug};
use crate::reader::{Pages, Reader};
use crate::runs::RunWriter;

/// Units of progress in one segment.
pub(super) const UNITS: u64 = 1_000;

/// Reports the progress in one segment.
struct Progress<'a> {
    host: &'a dyn Host,
    reported: u64,
    /// Bytes that were read since the last report.
    bytes: u64,
}

impl Job<'_> {
    /// The segment as it is now, and the bytes that this added to the store.
    pub(super) async fn update(
        &self,
        keyspace: &Keyspace,
        mut segment: SegmentBackup,
    ) -> Result<(SegmentBackup, u64), Error> {
        let mut progress = Progress { host: &*self.repository.host, reported: 0, bytes: 0 };
        let (reader, new_writer) = (self.reader(keyspace), || {
            RunWriter::new(self.repository, keyspace.id, self.options.object_bytes)
        });
        let (mut writer, mut unchanged) = (new_writer(), Totals::default());
        if !segment.runs.is_empty() {
            match copy_changes(
                Diff::new(self.repository, reader, &segment),
                reader,
                &mut writer,
                &mut progress,
            )
            .await
            {
                Err(error) if error.kind == ErrorKind::Damaged => {
                    self.warn_of_damage(&error);
                    (writer, segment.runs) = (new_writer(), Vec::new());
                }
                result => unchanged = result?,
            }
        }
        if segment.runs.is_empty() {
            copy_all(
                reader.pages(segment.segment, RecordDetail::Values),
                &mut writer,
                &mut progress,
            )
            .await?;
        }
        let (run, written) = writer.finish().await?;
        let added = run.as_ref().map_or(0, Run::stored_bytes);
        segment.totals =
            Totals { keys: unchanged.keys + written.keys, bytes: unchanged.bytes + written.bytes };
        segment.runs.extend(run);
        Ok((segment, added))
    }
}

async fn copy_all(
    mut pages: Pages<'_>,
    writer: &mut RunWriter<'_>,
    progress: &mut Progress<'_>,
) -> Result<(), Error> {
    while let Some(page) = pages.next().await? {
        for entry in page.into_iter().map(Entry::from) {
            progress.bytes += entry.size;
            writer.add(entry).await?;
        }
        progress.report(&pages);
    }
    Ok(())
}

/// Writes the keys that differ; returns the totals of the others.
async fn copy_changes(
    mut diff: Diff<'_>,
    reader: Reader<'_>,
    writer: &mut RunWriter<'_>,
    progress: &mut Progress<'_>,
) -> Result<Totals, Error> {
    let mut fetch_keys = reader.page_keys(&[]);
    while let Some(differences) = diff.next().await? {
        let mut fetched = Vec::new().into_iter();
        for (index, difference) in differences.iter().enumerate() {
            let Some(listed) = difference.listed else {
                writer.add(Entry::removed(difference.key.clone())).await?;
                continue;
            };
            if fetched.len() == 0 {
                let keys: Vec<_> = differences
                    .iter()
                    .skip(index)
                    .filter_map(|next| next.listed.map(|_| next.key.clone()))
                    .take(fetch_keys)
                    .collect();
                let records = reader.fetch(&keys).await?;
                (fetch_keys, fetched) = (reader.page_keys(&records), records.into_iter());
            }
            let mut entry = Entry::from(fetched.next().ok_or_else(Error::bad_reply)?);
            if seeded_bug(Mutant::ListedDigestStored) {
                entry.digest = listed;
            }
            progress.bytes += entry.size;
            writer.add(entry).await?;
        }
        progress.report(&diff.pages);
    }
    progress.report(&diff.pages);
    Ok(diff.unchanged)
}

impl Progress<'_> {
    fn report(&mut self, pages: &Pages<'_>) {
        let units = pages.progress(UNITS).saturating_sub(self.reported);
        self.reported += units;
        self.host.report(Event::Advance { units, bytes: std::mem::take(&mut self.bytes) });
    }
}
