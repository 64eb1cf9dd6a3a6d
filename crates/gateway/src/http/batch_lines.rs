//! The operations and results of a batch as JSON Lines, for `atoll batch`.
//!
//! Invariant: a [`LineBatch`] exists only if every line is valid, and no key occurs twice in a keyspace.

use std::collections::BTreeMap;

use atoll_client::{Batch, BatchRequest, Error, Keyspace, Level, RequestId};
use atoll_protocol::ids::Name;
use atoll_protocol::types::{EditAction, KeyEdit};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::batch::{BatchOperation, BatchResult, OPERATIONS_MAX, Step};
use super::edit::EditRequest;
use super::endpoints::{BATCH_BYTES_MAX, Operation};
use super::keys::{Outcome, prepare};
use super::params::{Options, Types};
use super::problem::Problem;

/// Validated operations that have not been sent.
pub struct LineBatch {
    batch: Batch,
    lines: Vec<Line>,
}

/// The result of one operation.
#[derive(Serialize)]
pub struct LineResult {
    /// The line of the operation, from 1.
    pub line: usize,
    #[serde(flatten)]
    result: BatchResult,
    /// The SDK's error, if the operation failed.
    #[serde(skip)]
    pub failure: Option<Error>,
}

/// What is needed to report the result of a request.
struct Line {
    number: usize,
    operation: Operation,
    edit: Option<EditRequest>,
}

/// The member of a line that is needed before there is a connection.
#[derive(Deserialize)]
struct Named {
    keyspace: Name,
}

impl LineBatch {
    /// The most input that the caller should accept.
    pub const BYTES_MAX: usize = BATCH_BYTES_MAX;

    /// The lines that name a keyspace, by their numbers. It skips invalid ones, which [`parse`](Self::parse) reports.
    pub fn named_keyspaces(input: &[u8]) -> Vec<(usize, Name)> {
        let named = |text| serde_json::from_slice::<Named>(text).ok();
        let lines = lines_of(input).unwrap_or_default().into_iter();
        lines.filter_map(|(number, text)| Some((number, named(text)?.keyspace))).collect()
    }

    /// Reads one operation from each line that is not blank, or from each element of an array, which then counts as a line. `keyspace` is for those that name none.
    ///
    /// # Errors
    /// Describes the first invalid line, with its number.
    pub fn parse(input: &[u8], keyspace: &Keyspace, level: Option<Level>) -> Result<Self, String> {
        let options = Options { level, types: Types::All, ..Options::default() };
        let mut batch: Batch = keyspace.batch();
        let mut lines: Vec<Line> = Vec::new();
        let mut keys = BTreeMap::new();
        for (number, text) in lines_of(input)? {
            if lines.len() == OPERATIONS_MAX {
                return Err(format!(
                    "line {number}: a batch has at most {OPERATIONS_MAX} operations; split it"
                ));
            }
            let located = |problem: Problem| format!("line {number}: {}", problem.detail);
            let step: Step = parse_line(text, lines.len(), options.clone()).map_err(located)?;
            let own = step.keyspace_or(keyspace);
            let (request, edit): (BatchRequest, Option<EditRequest>) =
                prepare(&own, step.operation, &step.options, step.value).map_err(located)?;
            if let Some(changes) = &edit {
                check_edit(changes, &step.options).map_err(located)?;
            }
            if let Some(first) = keys.insert((own.name().to_owned(), step.options.key), number) {
                return Err(format!(
                    "line {number}: line {first} has the same key, and operations run in any order; combine them, or use two batches"
                ));
            }
            batch = batch.with(request);
            lines.push(Line { number, operation: step.operation, edit });
        }
        Ok(Self { batch, lines })
    }

    /// Runs the batch once, and returns the results in input order.
    pub async fn run(self) -> Vec<LineResult> {
        let Self { batch, lines } = self;
        let results = batch.await;
        lines.into_iter().zip(results).map(|(line, result)| line.report(result)).collect()
    }

    /// Runs the batch as one transaction with the request ID `id`.
    ///
    /// # Errors
    /// Its failure, with the line of the operation that has caused it, if one has.
    pub async fn run_atomically(
        self,
        id: RequestId,
    ) -> Result<Vec<LineResult>, (Option<usize>, Error)> {
        let Self { batch, lines } = self;
        match batch.atomic().once(id).await {
            Ok(results) => Ok(lines
                .into_iter()
                .zip(results)
                .map(|(line, result)| line.report(Ok(result)))
                .collect()),
            Err(Error::NotCommitted { index, cause, .. }) => {
                Err((lines.get(index).map(|line| line.number), *cause))
            }
            Err(error) => Err((None, error)),
        }
    }
}

impl LineResult {
    /// Whether the operation is a write with an unknown outcome.
    pub fn may_have_applied(&self) -> bool {
        self.result.error.as_ref().is_some_and(|problem| problem.may_have_applied)
    }
}

impl Line {
    fn report(self, result: Result<atoll_client::BatchResult, Error>) -> LineResult {
        let failure: Option<Error> = result.as_ref().err().cloned();
        let outcome = Outcome::of(self.operation, self.edit, result);
        let result: BatchResult = outcome.map_or_else(BatchResult::failed, BatchResult::of);
        LineResult { line: self.number, result, failure }
    }
}

/// The elements of a JSON array, or else the lines that are not blank, with their numbers.
fn lines_of(input: &[u8]) -> Result<Vec<(usize, &[u8])>, String> {
    if input.trim_ascii_start().starts_with(b"[") {
        let elements: Vec<&RawValue> = serde_json::from_slice(input)
            .map_err(|error| format!("the input is not a valid JSON array: {error}"))?;
        return Ok((1..).zip(elements.iter().map(|element| element.get().as_bytes())).collect());
    }
    let lines = input.split(|byte| *byte == b'\n');
    let lines = lines.map(|text| text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text));
    Ok((1..).zip(lines).filter(|(_, text)| !text.trim_ascii().is_empty()).collect())
}

fn parse_line(text: &[u8], index: usize, options: Options) -> Result<Step, Problem> {
    if !text.trim_ascii_start().starts_with(b"{") {
        return Err(Problem::invalid(
            r#"expected a JSON object, such as {"op": "add", "key": "a", "by": 2}"#,
        ));
    }
    let operation: BatchOperation = serde_json::from_slice(text).map_err(|error| {
        let cause = error.to_string().replace(" at line 1 column ", " at column ");
        let cause = cause.replace(" at line ", " at its line ");
        let fix = if error.is_data() { "" } else { "; write one JSON object per line, in UTF-8" };
        Problem::invalid(format!("{cause}{fix}"))
    })?;
    let step: Step = operation.validate(index, options)?;
    if step.options.key.as_ref().is_none_or(Vec::is_empty) {
        return Err(Problem::invalid("the key is empty"));
    }
    if step.options.at_least.zip(step.options.at_most).is_some_and(|(min, max)| min > max) {
        return Err(Problem::invalid("`min` is above `max`; swap them"));
    }
    Ok(step)
}

/// Refuses an edit that every node would refuse.
fn check_edit(changes: &EditRequest, options: &Options) -> Result<(), Problem> {
    let mut edit = KeyEdit::new(EditAction::Fields(changes.value_type(), changes.fields()?));
    edit.request = options.once.map(Into::into);
    edit.flaw().map(Problem::invalid).map_or(Ok(()), Err)
}
