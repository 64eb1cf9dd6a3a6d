//! The options of `atoll load` that describe its input.

use std::path::PathBuf;

use atoll_protocol::token::Grouping;
use atoll_rows::{
    Charset, Extra, FieldEncoding, Format, Header, LoadOptions, Losses, Options, ValueField,
};
use clap::{Args, ValueEnum};

use crate::cli::exit::Error;

/// How the input is read.
#[derive(Debug, Args)]
#[command(next_help_heading = "Reading")]
#[expect(clippy::struct_excessive_bools, reason = "one for each flag")]
pub(super) struct ReadingArgs {
    /// Input format [default: detected from the content]
    #[arg(long, value_enum, ignore_case = true)]
    format: Option<FormatArg>,
    /// Text encoding of a file without a byte order mark, such as windows-1252, or `bytes` to load values unchanged [default: utf-8]
    #[arg(long, value_name = "NAME")]
    encoding: Option<Charset>,
    /// Path of the JSON array that contains the rows, such as features or data.items
    #[arg(long, value_name = "PATH")]
    rows_at: Option<String>,
    #[command(flatten)]
    fields: FieldArgs,
    /// Column names for a file without a header, such as key,value
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    columns: Option<Vec<String>>,
    /// Whether the first row is a header [default: detected from the content]
    #[arg(long, value_enum, ignore_case = true)]
    header: Option<HeaderArg>,
    /// Text that stands for NULL in a column
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Redis database to load, if the input has several
    #[arg(long, value_name = "N")]
    redis_db: Option<u64>,
    /// Refuse columns and fields other than key and value, even with --value-field
    #[arg(long)]
    strict: bool,
    /// Accept dropping extra fields, all but the last row of a key, siblings that the keyspace cannot keep, and TTLs of hash fields
    #[arg(long, conflicts_with = "strict")]
    lossy: bool,
    /// Write rejected rows to this file, with line number and reason, and load the rest
    #[arg(long, value_name = "FILE")]
    rejects: Option<PathBuf>,
}

/// Where key and value are in a row.
#[derive(Debug, Args)]
struct FieldArgs {
    /// Column or field that contains the key; repeat it to join several [default: key]
    #[arg(long, value_name = "NAME")]
    key_field: Vec<String>,
    /// Character between several key fields [default: the keyspace's --group-by, or /]
    #[arg(long, value_name = "CHAR", value_parser = parse_separator)]
    key_separator: Option<u8>,
    /// Column or field that contains the value [default: value]
    #[arg(long, value_name = "NAME")]
    value_field: Option<String>,
    /// Store the whole row as a JSON object, under its `key`, `_id` or `id`
    #[arg(long, conflicts_with_all = ["value_field", "value_encoding"])]
    whole_row: bool,
    /// How keys are encoded [default: text]
    #[arg(long, value_enum, ignore_case = true, value_name = "ENCODING")]
    key_encoding: Option<EncodingArg>,
    /// How values are encoded; use hex for bytea and blob columns [default: text]
    #[arg(long, value_enum, ignore_case = true, value_name = "ENCODING")]
    value_encoding: Option<EncodingArg>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatArg {
    /// Delimited by commas, semicolons, tabs or pipes, with a header.
    Csv,
    /// Like csv, but tabs are tried first.
    Tsv,
    /// An array of objects, or concatenated objects.
    Json,
    /// One JSON object per line.
    #[value(alias = "ndjson")]
    Jsonl,
    /// A JSON object that maps keys to values.
    Map,
    /// PostgreSQL COPY … TO output in text format.
    Postgres,
    /// Cassandra COPY … TO output.
    Cassandra,
    /// A Redis or Valkey snapshot, an append-only file, or commands.
    Redis,
    /// A DynamoDB scan or full export in DynamoDB JSON.
    Dynamodb,
    /// The output of mongoexport.
    Mongodb,
    /// The output of `consul kv export`.
    Consul,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum HeaderArg {
    #[value(alias = "true")]
    Yes,
    #[value(alias = "false")]
    No,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum EncodingArg {
    Text,
    Hex,
    Base64,
}

impl ReadingArgs {
    /// The options for a keyspace with this `grouping`.
    pub(super) fn options(self, grouping: Grouping) -> Result<LoadOptions, Error> {
        let Self {
            rows_at,
            format,
            encoding,
            fields,
            columns,
            header,
            null,
            redis_db,
            strict,
            lossy,
            rejects,
        } = self;
        let FieldArgs {
            key_field,
            key_separator,
            value_field,
            whole_row,
            key_encoding,
            value_encoding,
        } = fields;
        if key_separator.is_some() && key_field.len() < 2 {
            return Err(Error::usage(
                "--key-separator needs several key fields",
                "repeat --key-field, as in --key-field user --key-field order",
            ));
        }
        let mut key_fields = key_field.into_iter();
        let mut options = LoadOptions::from(Options {
            format: format.map(Format::from),
            charset: encoding,
            key_field: key_fields.next(),
            value_field: value_field
                .map(ValueField::Named)
                .or(whole_row.then_some(ValueField::WholeRow)),
            key_encoding: key_encoding.map(FieldEncoding::from),
            value_encoding: value_encoding.map(FieldEncoding::from),
            columns,
            header: header.map(|header| match header {
                HeaderArg::Yes => Header::Present,
                HeaderArg::No => Header::Absent,
            }),
            null,
            redis_db,
            extra: if strict { Extra::Refused } else { Extra::Ignored },
            rejects,
        });
        options.losses = if lossy { Losses::Accepted } else { Losses::Refused };
        options.more_key_fields = key_fields.collect();
        if let (Some(separator), _) | (None, Grouping::Before(separator)) =
            (key_separator, grouping)
        {
            options.key_separator = separator;
        }
        // jq writes a path with a leading dot.
        options.rows_at = rows_at.map(|path| path.strip_prefix('.').unwrap_or(&path).to_owned());
        Ok(options)
    }
}

impl From<FormatArg> for Format {
    fn from(format: FormatArg) -> Self {
        match format {
            FormatArg::Csv => Self::Csv,
            FormatArg::Tsv => Self::Tsv,
            FormatArg::Json => Self::Json,
            FormatArg::Jsonl => Self::Jsonl,
            FormatArg::Map => Self::Map,
            FormatArg::Postgres => Self::Postgres,
            FormatArg::Cassandra => Self::Cassandra,
            FormatArg::Redis => Self::Redis,
            FormatArg::Dynamodb => Self::DynamoDb,
            FormatArg::Mongodb => Self::MongoDb,
            FormatArg::Consul => Self::Consul,
        }
    }
}

impl From<EncodingArg> for FieldEncoding {
    fn from(encoding: EncodingArg) -> Self {
        match encoding {
            EncodingArg::Text => Self::Text,
            EncodingArg::Hex => Self::Hex,
            EncodingArg::Base64 => Self::Base64,
        }
    }
}

fn parse_separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        [separator] => Ok(*separator),
        _ => Err("expected one ASCII character, such as / or :"),
    }
}
