//! Traffic files, which the autoscaling model and the load generator read.

use std::io::{self, Read};
use std::time::Duration;

/// The largest traffic file: a year with one row of 30 bytes per minute.
const FILE_BYTES_MAX: u64 = 16 * 1_024 * 1_024;

/// Values from this one up are Unix milliseconds (1973 or later). As seconds they would be after the year 5000.
const UNIX_MILLIS_MIN: u64 = 100_000_000_000;

/// Header names of the time column, in lowercase and without punctuation.
const TIME_NAMES: [&str; 4] = ["seconds", "time", "timestamp", "unixtime"];

/// Header names of the request rate column, in lowercase and without punctuation.
const RATE_NAMES: [&str; 5] = ["requests", "requestspersecond", "rate", "rps", "qps"];

/// The positions of the columns that are read.
#[derive(Clone, Copy)]
struct Columns {
    time: usize,
    rate: usize,
    /// The number of expected columns. A number in a further column is an error, because it may be the second half of `1,500`.
    count: usize,
}

/// The text of a traffic file, decoded by its byte order mark or as UTF-8.
///
/// Other bytes become U+FFFD, which is harmless in titles and notes, and makes a number invalid.
///
/// # Errors
/// The file is unreadable or too large, or its first row has a zero byte.
pub fn read_traffic_text(file: impl Read) -> io::Result<String> {
    let invalid = |problem| Err(io::Error::new(io::ErrorKind::InvalidData, problem));
    let mut bytes = Vec::new();
    if file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return invalid(format!("it exceeds the limit of {FILE_BYTES_MAX} bytes; use fewer rows"));
    }
    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
    let first = text.lines().enumerate().find(|(_, line)| !line.is_empty());
    match first.filter(|(_, line)| line.contains('\0')) {
        None => Ok(text.into_owned()),
        Some((index, _)) => invalid(format!(
            "line {} has a zero byte, like a compressed file, or UTF-16 without a byte order mark; save it as plain UTF-8",
            index + 1
        )),
    }
}

/// Reads CSV rows of `SECONDS,REQUESTS_PER_SECOND`. Time counts from the first row, so Unix times work too.
///
/// Fields may be quoted. Lines above the first row are titles or a header, unless a field starts with a digit.
/// Extra columns are ignored; numeric ones require a header. Decimal commas are accepted unless they may separate thousands.
///
/// # Errors
/// The number of the first invalid line.
pub fn parse_traffic(text: &str) -> Result<Vec<(Duration, f64)>, usize> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // Try each delimiter, and use the one that parses the most rows or, if all fail, the one that fails on the latest line.
    let attempts = b",;\t|".iter().map(|delimiter| points(&text, *delimiter));
    let best = attempts.max_by_key(|attempt| match attempt {
        Ok(points) => (points.len(), 0),
        Err(line) => (0, *line),
    });
    let mut points = best.transpose()?.unwrap_or_default();
    let start = points.first().map_or(Duration::ZERO, |(at, _)| *at);
    let units_per_second: u32 = if start.as_secs() >= UNIX_MILLIS_MIN { 1_000 } else { 1 };
    for (at, _) in &mut points {
        *at = (*at - start) / units_per_second;
    }
    Ok(points)
}

impl Columns {
    const DEFAULT: Self = Self { time: 0, rate: 1, count: 2 };

    /// `None` unless the header names each of the two columns exactly once.
    fn of_header(fields: &[&str]) -> Option<Self> {
        let find = |names: &[&str]| {
            let mut found = fields.iter().enumerate().filter(|(_, field)| {
                names.contains(&&*field.replace(|c: char| !c.is_alphanumeric(), "").to_lowercase())
            });
            found.next().filter(|_| found.next().is_none()).map(|(index, _)| index)
        };
        let count = fields.iter().rposition(|field| !field.is_empty())? + 1;
        Some(Self { time: find(&TIME_NAMES)?, rate: find(&RATE_NAMES)?, count })
    }

    /// The time and request rate of a row.
    fn point(self, fields: &[&str], delimiter: u8) -> Option<(Duration, f64)> {
        let at = Duration::try_from_secs_f64(number(fields.get(self.time)?, delimiter)?).ok()?;
        let requests = number(fields.get(self.rate)?, delimiter)?;
        let is_ambiguous = fields.iter().skip(self.count).any(|field| is_numeric(field));
        (requests.is_finite() && requests >= 0.0 && !is_ambiguous).then_some((at, requests))
    }
}

/// The rows of `text`, or the number of the first invalid line.
fn points(text: &str, delimiter: u8) -> Result<Vec<(Duration, f64)>, usize> {
    // The parser accepts a quote that is never closed. Such a quote swallows this blank last row.
    let text = [text.as_bytes(), &[b'\n', delimiter]].concat();
    let mut reader = csv::ReaderBuilder::new();
    reader.delimiter(delimiter).has_headers(false).flexible(true);
    let mut points = Vec::<(Duration, f64)>::new();
    let (mut columns, mut last) = (Columns::DEFAULT, None);
    for record in reader.from_reader(&text[..]).into_records() {
        let record = record.expect("the text is UTF-8, and rows may differ in length");
        let fields: Vec<&str> = record.iter().map(unpadded).collect();
        last = record.position().cloned().filter(|_| fields.iter().any(|field| !field.is_empty()));
        if points.is_empty() && !fields.iter().any(|field| is_numeric(field)) {
            columns = Columns::of_header(&fields).unwrap_or(columns);
        } else if let Some(position) = &last {
            let point = columns.point(&fields, delimiter);
            let point = point.filter(|(at, _)| points.last().is_none_or(|(last, _)| last < at));
            points.push(point.ok_or_else(|| line_of(&text, position))?);
        }
    }
    last.map_or(Ok(points), |position| Err(line_of(&text, &position)))
}

/// The line of a record. Its position is that of the empty lines above it.
fn line_of(text: &[u8], position: &csv::Position) -> usize {
    let rest = text.iter().skip(usize::try_from(position.byte()).unwrap_or(usize::MAX));
    usize::try_from(position.line()).unwrap_or(0) + rest.take_while(|byte| **byte == b'\n').count()
}

/// A field without the spaces around it, and without the quotes that the parser keeps after a space.
fn unpadded(field: &str) -> &str {
    let field = field.trim();
    field.strip_prefix('"').and_then(|field| field.strip_suffix('"')).map_or(field, str::trim)
}

fn is_numeric(field: &str) -> bool {
    field.starts_with(|c: char| c.is_ascii_digit())
}

/// A number with a decimal point or comma; `None` if that mark may separate thousands.
fn number(field: &str, delimiter: u8) -> Option<f64> {
    // Locales that separate fields with semicolons write twenty thousand as 20.000.
    let parts = field.split_once(|c| c == ',' || (c == '.' && delimiter == b';'));
    let is_ambiguous = parts.is_some_and(|(high, low)| {
        matches!(high.parse::<u16>(), Ok(1..1_000)) && low.len() == 3 && low.parse::<u16>().is_ok()
    });
    field.replace(',', ".").parse().ok().filter(|_| !is_ambiguous)
}
