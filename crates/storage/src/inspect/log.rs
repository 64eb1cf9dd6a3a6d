//! Checks the live log as recovery would read it, without recovering.
//!
//! 1. Find the live segments from the manifest and the segment headers, with the same function as recovery.
//! 2. Read each segment record by record, counting operations and reporting malformed ones.
//! 3. Replay the log to classify its end as clean, torn (reported as a note) or corrupt.
//!
//! Cost: reads the live log twice and, like recovery, holds all of it in memory.

use crate::disk::{Disk, OpenHow};
use crate::engine::live_segments;
use crate::error::Error;
use crate::files::{FileKind, StoreFile};
use crate::finding::{Damage, Note};
use crate::manifest::State;
use crate::value_log::{RecordWalk, Section, are_well_formed};
use crate::wal::replay;

use super::report::Checked;

/// The result of verifying the live log.
#[derive(Default)]
pub(super) struct LogReport {
    /// Ids of the live segments, oldest first.
    pub(super) segments: Vec<u64>,
    pub(super) checked: Checked,
    pub(super) damages: Vec<Damage>,
    pub(super) notes: Vec<Note>,
}

/// Verifies the log, given the manifest's `state` and the directory listing `names`.
pub(super) fn verify_log(
    disk: &dyn Disk,
    state: &State,
    names: &[String],
) -> Result<LogReport, Error> {
    let mut report = LogReport::default();
    match live_segments(disk, state, names) {
        Ok(segments) => report.segments = segments,
        Err(error) => {
            report.damages.push(Damage::of(error)?);
            return Ok(report);
        }
    }
    let mut torn = report.segments.last().copied();
    for file_id in report.segments.iter().rev() {
        match verify_segment(disk, *file_id, &mut report.damages) {
            Ok((checked, Ending::Whole)) => report.checked.add(checked),
            Ok((checked, Ending::Bad)) => {
                torn = Some(*file_id);
                report.checked.add(checked);
            }
            Err(error) => report.damages.push(Damage::of(error)?),
        }
    }
    if !report.damages.is_empty() {
        return Ok(report);
    }
    match replay(disk, &report.segments, state.sequence_flushed, |_record| Ok(())) {
        Ok(replayed) if replayed.torn_bytes == 0 => {}
        Ok(replayed) => {
            let name = torn.map(|file_id| FileKind::Segment.name(file_id)).unwrap_or_default();
            let what = format!(
                "torn tail: {} bytes behind the last valid record, as a crash leaves them; the next open cuts them off",
                replayed.torn_bytes
            );
            report.notes.push(Note::new(&name, what));
        }
        Err(error) => report.damages.push(Damage::of(error)?),
    }
    Ok(report)
}

/// Whether a segment is valid up to its end.
enum Ending {
    /// It contains only valid records.
    Whole,
    /// It contains bytes that are not a valid record.
    Bad,
}

/// Counts the operations of a segment, and adds records with malformed operations to `damages`.
fn verify_segment(
    disk: &dyn Disk,
    file_id: u64,
    damages: &mut Vec<Damage>,
) -> Result<(Checked, Ending), Error> {
    let name = FileKind::Segment.name(file_id);
    let file = StoreFile::open(disk, &name, OpenHow::Read)?;
    let bytes = file.len()?;
    let mut checked = Checked { files: 1, bytes, entries: 0 };
    let mut ending = Ending::Whole;
    let mut walk = RecordWalk::new(&file, file_id, bytes);
    while let Some(section) = walk.step()? {
        match section {
            Section::Damaged { .. } => ending = Ending::Bad,
            Section::Record { offset, header, encoded } => {
                checked.entries += u64::from(header.operations);
                if !are_well_formed(encoded, header.operations) {
                    let what = "a record that checks is malformed";
                    damages.push(Damage::new(&name, offset, what));
                }
            }
        }
    }
    Ok((checked, ending))
}
