//! Traffic files, which the autoscaling model and the load generator read.

use std::time::Duration;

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

/// Reads CSV rows of `SECONDS,REQUESTS_PER_SECOND`. Time counts from the first row, so Unix times work too.
///
/// Fields may be quoted. Lines above the first row are titles or a header, unless a field starts with a digit.
/// Extra columns are ignored; numeric ones require a header. Decimal commas are accepted unless they may separate thousands.
///
/// # Errors
/// The number of the first invalid line.
pub fn parse_traffic(text: &str) -> Result<Vec<(Duration, f64)>, usize> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let text = text.replace('\r', "\n");
    // Try each delimiter, and use the one that parses the most rows or, if all fail, the one that fails on the latest line.
    let attempts = [',', ';', '\t', '|'].into_iter().map(|delimiter| points(&text, delimiter));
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
    fn point(self, fields: &[&str], delimiter: char) -> Option<(Duration, f64)> {
        let at = Duration::try_from_secs_f64(number(fields.get(self.time)?, delimiter)?).ok()?;
        let requests = number(fields.get(self.rate)?, delimiter)?;
        let is_ambiguous = fields.iter().skip(self.count).any(|field| is_numeric(field));
        (requests.is_finite() && requests >= 0.0 && !is_ambiguous).then_some((at, requests))
    }
}

/// The rows of `text`, or the number of the first invalid line.
fn points(mut text: &str, delimiter: char) -> Result<Vec<(Duration, f64)>, usize> {
    let mut points = Vec::<(Duration, f64)>::new();
    let mut columns = Columns::DEFAULT;
    let mut line = 1;
    while !text.is_empty() {
        let (fields, length) = first_record(text, delimiter).ok_or(line)?;
        if points.is_empty() && !fields.iter().any(|field| is_numeric(field)) {
            columns = Columns::of_header(&fields).unwrap_or(columns);
        } else if fields.iter().any(|field| !field.is_empty()) {
            let point = columns.point(&fields, delimiter);
            let point = point.filter(|(at, _)| points.last().is_none_or(|(last, _)| last < at));
            points.push(point.ok_or(line)?);
        }
        let (record, rest) = text.split_at(length);
        line += record.matches('\n').count();
        text = rest;
    }
    Ok(points)
}

/// The unquoted fields and the length of the first record; `None` if a quote is not closed.
fn first_record(text: &str, delimiter: char) -> Option<(Vec<&str>, usize)> {
    let mut fields = Vec::new();
    let mut rest = text;
    loop {
        let is_quoted = rest.trim_start_matches(' ').starts_with('"');
        let mut is_open = false;
        let end = rest.find(|c| {
            is_open ^= is_quoted && c == '"';
            !is_open && (c == delimiter || c == '\n')
        });
        let (field, tail) = rest.split_at(end.or((!is_open).then_some(rest.len()))?);
        fields.push(field.trim().trim_matches('"').trim());
        rest = tail.get(1..).unwrap_or_default();
        if !tail.starts_with(delimiter) {
            return Some((fields, text.len() - rest.len()));
        }
    }
}

fn is_numeric(field: &str) -> bool {
    field.starts_with(|c: char| c.is_ascii_digit())
}

/// A number with a decimal point or comma; `None` if that mark may separate thousands.
fn number(field: &str, delimiter: char) -> Option<f64> {
    // Locales that separate fields with semicolons write twenty thousand as 20.000.
    let parts = field.split_once(|c| c == ',' || (c == '.' && delimiter == ';'));
    let is_ambiguous = parts.is_some_and(|(high, low)| {
        matches!(high.parse::<u16>(), Ok(1..1_000)) && low.len() == 3 && low.parse::<u16>().is_ok()
    });
    field.replace(',', ".").parse().ok().filter(|_| !is_ambiguous)
}
