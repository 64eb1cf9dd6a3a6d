//! An input with its encoding and layout, validated from start to end.
//!
//! 1. [`Source::prepare`] chooses the layout, validates every row, and looks for repeated keys.
//! 2. [`Source::read`] reads the input again and delivers the valid rows.
//!
//! Invariants
//! - A pass succeeds only if it reaches the end of the input.
//! - Every complete pass has the same counts.

use std::fs::File;
use std::io::{BufRead, BufWriter, Read, Write};
use std::ops::ControlFlow::{self, Break, Continue};
use std::path::Path;
use std::time::SystemTime;

use atoll_protocol::shell::shell_word;
use atoll_protocol::types::Kind;

use crate::error::{Error, Stop, refused, refused_for};
use crate::header::{HEAD_BYTES, Head};
use crate::input::Input;
use crate::json::Shape;
use crate::layout::{self, Layout};
use crate::ledger::{Counts, Ledger, Sink, Survey};
use crate::options::{Charset, Extra, Limits, LoadOptions, Losses, Options};
use crate::repeats::{self, Repeats, Replaced};
use crate::row::Row;
use crate::target::Target;
use crate::text::Text;
use crate::{json, redis, rejects, table};

/// Characters of a key that a message shows.
const SHOWN_CHARS: usize = 60;

const MAP_FIX: &str = "if the objects map keys to values, pass --format map";

/// An input that can be loaded.
#[derive(Debug)]
pub struct Source {
    reader: Reader,
    layout: Layout,
    survey: Survey,
    /// Describes the rows that replace a different row of their key, if there are any.
    replaced: Option<String>,
    /// Why the search for such rows failed, in a load that accepts them.
    search_failure: Option<String>,
}

/// What all passes share.
#[derive(Debug)]
struct Reader {
    text: Text,
    options: LoadOptions,
    limits: Limits,
    target: Target,
    now: SystemTime,
}

impl Source {
    /// Validates the whole input, and writes the rejects file if there is one. Relative expiry times count from `now`.
    ///
    /// # Errors
    /// The input is unreadable, damaged or ambiguous, a part of it would be dropped, or it has invalid rows and there is no rejects file.
    pub fn prepare(
        input: Input,
        options: Options,
        limits: Limits,
        now: SystemTime,
    ) -> Result<Self, Error> {
        Self::prepare_for(input, options, limits, Target::Keyspace(Kind::Serial), now)
    }

    /// Like [`prepare`](Self::prepare), but accepts exactly the collections that `target` can hold.
    ///
    /// # Errors
    /// As for [`prepare`](Self::prepare).
    pub fn prepare_for(
        input: Input,
        options: Options,
        limits: Limits,
        target: Target,
        now: SystemTime,
    ) -> Result<Self, Error> {
        Self::prepare_with(input, options.into(), limits, target, now)
    }

    /// Like [`prepare_for`](Self::prepare_for), with all options.
    ///
    /// # Errors
    /// As for [`prepare`](Self::prepare).
    pub fn prepare_with(
        input: Input,
        options: LoadOptions,
        limits: Limits,
        target: Target,
        now: SystemTime,
    ) -> Result<Self, Error> {
        let path = input.path().to_owned();
        if let Some(rejects) = &options.rejects {
            rejects::check_path(rejects, &input)?;
        }
        let raw = input.head(HEAD_BYTES as u64)?;
        let is_binary = layout::is_binary(&raw, &options, &path);
        let text = Text::new(input, options.charset.or(is_binary.then_some(Charset::Bytes)))?;
        let reader = Reader { text, options, limits, target, now };
        let mut repeats = Repeats::new(repeats::RUN_ENTRIES, now);
        let (layout, survey) =
            reader.choose_layout(&mut repeats).map_err(|stop| stop.about(&path))?;
        let mut source = Self { reader, layout, survey, replaced: None, search_failure: None };
        source.check_ignored()?;
        source.note_repeats(repeats.finish())?;
        source.check_replaced()?;
        match &source.reader.options.rejects {
            Some(rejects) => source.write_rejects(rejects)?,
            None => refuse_rejected(&path, &source.survey)?,
        }
        Ok(source)
    }

    /// Calls `each` with every valid row in order, until it breaks. Only one call may run at a time.
    ///
    /// # Errors
    /// The input has become unreadable or has changed.
    pub fn read(&self, mut each: impl FnMut(Row) -> ControlFlow<()>) -> Result<(), Error> {
        self.read_again(&mut |row| row.map_or(Continue(()), &mut each))
    }

    /// The number of rows by outcome. Expired rows count as valid: see [`Row::unexpired`].
    pub fn counts(&self) -> &Counts {
        &self.survey.counts
    }

    /// The underlying input.
    pub fn input(&self) -> &Input {
        self.reader.text.input()
    }

    /// Describes everything besides the content that determines the valid rows. Checkpoints hash this text.
    ///
    /// The second form omits `--encoding`. Checkpoints have it if their release detected an encoding that must now be named.
    pub fn settings(&self) -> [String; 2] {
        let Reader { text, options, limits, target, .. } = &self.reader;
        let target =
            if self.survey.has_collections { format!(" {target:?}") } else { String::new() };
        let losses = match self.survey.refused_losses {
            0 => String::new(),
            rows => format!(" without {rows}"),
        };
        [options.charset, None].map(|charset| {
            let options = options.describe(charset);
            format!("{} {:?} {options} {limits:?}{target}{losses}", text.charset(), self.layout)
        })
    }

    /// Notices and warnings for the user. They may contain control characters from the input.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks: Vec<_> = self.survey.notes.iter().map(|note| (*note).to_owned()).collect();
        remarks.extend(self.survey.suggestion.clone());
        remarks.extend(self.ignored().map(|names| format!("not loaded: {names}")));
        remarks.extend(self.replaced.as_ref().map(|rows| format!("warning: the input has {rows}")));
        remarks.extend(self.search_failure.as_ref().map(|error| {
            format!("warning: {error}; if a key has several rows, the last one is kept")
        }));
        if let count @ 1.. = self.survey.with_siblings {
            remarks.push(format!(
                "warning: siblings in {count} row(s) are dropped: the keyspace keeps one value per key"
            ));
        }
        if let count @ 1.. = self.survey.with_field_ttls {
            remarks.push(format!(
                "warning: the field TTLs of {count} hash(es) are not loaded, so those fields will not expire. First keys: {}",
                self.survey.field_ttl_keys.join(", ")
            ));
        }
        if let (count @ 1.., Some(path)) = (self.counts().rejected, &self.reader.options.rejects) {
            remarks
                .push(format!("warning: {count} row(s) cannot be stored, see {}", path.display()));
        }
        if self.counts().total() == 0 {
            remarks.push("warning: the input has no rows".to_owned());
        }
        remarks
    }

    /// Refuses fields that would be dropped without the user's choice.
    fn check_ignored(&self) -> Result<(), Error> {
        let (options, Some(names)) = (&self.reader.options, self.ignored()) else { return Ok(()) };
        let fix = if options.extra == Extra::Refused {
            "store them with --whole-row, or omit --strict and choose the value with --value-field"
        } else if options.losses == Losses::Refused && options.value_field.is_none() {
            "store them with --whole-row, or drop them with --value-field value or --lossy"
        } else {
            return Ok(());
        };
        Err(refused(self.input().path(), &format!("has more than key and value: {names}"), fix))
    }

    /// Keeps the result of the search for repeated keys. A lossy load does not depend on it.
    pub(crate) fn note_repeats(
        &mut self,
        found: Result<Option<Replaced>, Error>,
    ) -> Result<(), Error> {
        match found {
            Ok(found) => self.replaced = found.map(|found| self.describe(found)).transpose()?,
            Err(error) if self.reader.options.losses == Losses::Refused => return Err(error),
            Err(error) => self.search_failure = Some(error.to_string()),
        }
        Ok(())
    }

    /// Refuses rows that would be overwritten by later ones.
    fn check_replaced(&self) -> Result<(), Error> {
        let (Losses::Refused, Some(rows)) = (self.reader.options.losses, &self.replaced) else {
            return Ok(());
        };
        let mut fixes = Vec::new();
        if !matches!(self.layout, Layout::Json(Shape::Map | Shape::DetectedMap)) {
            fixes.push("if several fields identify a row, pass --key-field for each".to_owned());
        }
        fixes.push("to keep only the last row of each key, pass --lossy".to_owned());
        Err(refused_for(self.input().path(), &format!("has {rows}"), fixes))
    }

    /// Reads up to the first replacing row again, to name its key.
    fn describe(&self, Replaced { rows, first }: Replaced) -> Result<String, Error> {
        let (mut index, mut example) = (0, String::new());
        self.read(|row| {
            index += 1;
            if index <= first {
                return Continue(());
            }
            let key = String::from_utf8_lossy(&row.key);
            example = format!("`{key:.SHOWN_CHARS$}` at line {}", row.line);
            Break(())
        })?;
        Ok(format!(
            "{rows} row(s) that replace a different row with the same key, such as {example}"
        ))
    }

    fn ignored(&self) -> Option<String> {
        let names: Vec<&str> = self.survey.ignored.iter().map(String::as_str).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    fn read_again(&self, sink: &mut Sink<'_>) -> Result<(), Error> {
        let stop = match self.reader.pass(&self.layout, sink) {
            (_, Err(Stop::Cancelled)) => return Ok(()),
            (survey, Ok(())) if survey.counts == self.survey.counts => return Ok(()),
            (_, Err(Stop::Io(error))) => Stop::Io(error),
            _ => Stop::Mismatch,
        };
        Err(stop.about(self.input().path()))
    }

    fn write_rejects(&self, path: &Path) -> Result<(), Error> {
        let failed = || Error::io(format!("write {}", path.display()));
        let mut file = BufWriter::new(File::create(path).map_err(failed())?);
        let mut written = Ok(());
        if self.counts().rejected > 0 {
            self.read_again(&mut |row| {
                if let Err(reject) = row {
                    written = rejects::write(&mut file, &reject);
                }
                if written.is_ok() { Continue(()) } else { Break(()) }
            })?;
        }
        written.and_then(|()| file.flush()).map_err(failed())
    }
}

impl Reader {
    /// Takes the first candidate that the input does not contradict. If that has errors and its fallback has none, takes the fallback.
    fn choose_layout(&self, repeats: &mut Repeats) -> Result<(Layout, Survey), Stop> {
        let mut head = Vec::new();
        self.text.open()?.take(HEAD_BYTES as u64).read_to_end(&mut head)?;
        let start = Head {
            bytes: &head,
            open: &|| Ok(Box::new(self.text.open()?)),
            row_bytes_max: self.limits.text_bytes,
        };
        for layout in layout::candidates(start, &self.options, self.text.input().path())? {
            let (mut survey, result) = self.validate(&layout, repeats, Continue(()));
            let nested: Option<String> = overlooked_rows(&head, &layout, &survey);
            survey.suggestion = nested.as_ref().map(|path| {
                format!(
                    "if the rows are the elements of `{path}`, pass --rows-at {}",
                    shell_word(path)
                )
            });
            if survey.suggestion.is_none() && may_be_map(&layout, &survey) {
                survey.suggestion = Some(MAP_FIX.to_owned());
            }
            match result {
                Err(Stop::Mismatch) => continue,
                Ok(()) if survey.counts.rejected == 0 => return Ok((layout, survey)),
                _ => {}
            }
            if let Some(fallback) = layout.fallback(&survey) {
                let mut others = repeats.fresh();
                if let (survey, Ok(())) = self.validate(&fallback, &mut others, Break(())) {
                    *repeats = others;
                    return Ok((fallback, survey));
                }
            }
            if nested.as_deref() == Some("features")
                && memchr::memmem::find(&head, b"\"Feature").is_some()
            {
                return Err(Stop::refused(
                    "is GeoJSON, which has its rows inside the field `features`",
                    "pass --rows-at features --whole-row; if they have no `id`, add --key-field properties.NAME",
                ));
            }
            return result.map(|()| (layout, survey));
        }
        Err(Stop::Mismatch)
    }

    /// A pass that collects the valid rows in `repeats`, and answers a rejected one with `on_reject`.
    fn validate(
        &self,
        layout: &Layout,
        repeats: &mut Repeats,
        on_reject: ControlFlow<()>,
    ) -> (Survey, Result<(), Stop>) {
        *repeats = repeats.fresh();
        self.pass(layout, &mut |row| {
            let Ok(row) = row else { return on_reject };
            // In a Redis log, a later command is meant to replace the value.
            if *layout != Layout::Redis {
                repeats.add(&row);
            }
            Continue(())
        })
    }

    fn pass(&self, layout: &Layout, sink: &mut Sink<'_>) -> (Survey, Result<(), Stop>) {
        let mut ledger = Ledger::new(&self.options, self.limits, self.target, sink);
        let result = self.read_all(layout, &mut ledger);
        (ledger.survey, result)
    }

    fn read_all(&self, layout: &Layout, ledger: &mut Ledger<'_>) -> Result<(), Stop> {
        let mut text = self.text.open()?;
        match layout {
            Layout::Table(layout) => table::read(&mut text, layout, ledger)?,
            Layout::Json(shape) => json::read(&mut text, *shape, ledger)?,
            Layout::Redis => {
                let plan = redis::Plan::of(&mut text, &self.options, self.limits)?;
                text = self.text.open()?;
                plan.replay(&mut text, self.now, ledger)?;
            }
        }
        if text.fill_buf()?.is_empty() { Ok(()) } else { Err(Stop::Mismatch) }
    }
}

/// The path of a nested array of objects, if the JSON document around it has yielded no rows or was taken for a map.
fn overlooked_rows(head: &[u8], layout: &Layout, survey: &Survey) -> Option<String> {
    match (layout, survey.counts.valid) {
        (Layout::Json(Shape::DetectedMap), _) | (Layout::Json(Shape::Lines | Shape::Stream), 0) => {
            json::nested_rows(head)
        }
        _ => None,
    }
}

/// Whether JSON has yielded nothing but rejected rows.
fn may_be_map(layout: &Layout, survey: &Survey) -> bool {
    matches!(layout, Layout::Json(Shape::Lines | Shape::Stream))
        && survey.counts.valid == 0
        && survey.counts.rejected > 0
}

/// Fails with a list of the rejected rows, if there are any.
fn refuse_rejected(path: &Path, survey: &Survey) -> Result<(), Error> {
    let rejected = survey.counts.rejected;
    if rejected == 0 {
        return Ok(());
    }
    let mut fixes = survey.listed.clone();
    if let unlisted @ 1.. = rejected - fixes.len() as u64 {
        fixes.push(format!("and {unlisted} more"));
    }
    fixes.extend(survey.suggestion.clone());
    fixes.push("--rejects FILE writes such rows to a file, and loads the others".to_owned());
    Err(refused_for(path, &format!("has {rejected} malformed row(s)"), fixes))
}
