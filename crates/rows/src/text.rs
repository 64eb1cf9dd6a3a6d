//! From bytes to text in UTF-8. The encoding is that of the byte order mark, or else of `--encoding`, or else UTF-8.
//!
//! Invariant: no character is replaced. Text that does not fit its encoding is refused, with its line.

use std::io::{self, BufRead, BufReader, Read};
use std::str::FromStr;

use encoding_rs::{DecoderResult, Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::error::{Error, refused, unreadable};
use crate::input::Input;
use crate::options::Charset;

/// Bytes that are decoded at a time.
const CHUNK_BYTES: usize = 64 * 1_024;

/// Length of the longest byte order mark.
const MARK_BYTES_MAX: u64 = 3;

/// An input whose encoding is known.
#[derive(Debug)]
pub(crate) struct Text {
    input: Input,
    charset: Charset,
}

impl Text {
    /// Checks all of `input` against its encoding.
    ///
    /// # Errors
    /// It cannot be read, or does not fit its encoding.
    pub(crate) fn new(input: Input, asked: Option<Charset>) -> Result<Self, Error> {
        let marked = Encoding::for_bom(&input.head(MARK_BYTES_MAX)?).map(|(encoding, _)| encoding);
        let encoding = match (asked, marked) {
            (Some(Charset::Bytes), _) => return Ok(Self { input, charset: Charset::Bytes }),
            (_, Some(encoding)) | (Some(Charset::Named(encoding)), None) => encoding,
            (None, None) => UTF_8,
        };
        let text = Self { input, charset: Charset::Named(encoding) };
        let path = text.input.path();
        let failed = |error| unreadable(path, &error);
        // UTF-16 without a mark is often valid UTF-8.
        if asked.is_none()
            && let Some(line) = text.open().and_then(zero_in_first_row).map_err(failed)?
        {
            return Err(refused(
                path,
                &format!(
                    "has a zero byte in line {line}, like UTF-32, or UTF-16 without a byte order mark"
                ),
                "save it as UTF-8, or pass --encoding utf-16le or utf-16be; if the zero byte is data, pass --encoding utf-8",
            ));
        }
        let malformed = text.input.open().and_then(|bytes| first_malformed_line(bytes, encoding));
        let Some(line) = malformed.map_err(failed)? else { return Ok(text) };
        let fix = match marked {
            Some(_) => {
                "its byte order mark names that encoding, whatever --encoding says; correct the line"
            }
            None => "name the file's encoding, as in --encoding windows-1252, or correct the line",
        };
        Err(refused(path, &format!("is not valid {} in line {line}", encoding.name()), fix))
    }

    /// The text from its beginning, without a byte order mark.
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn open(&self) -> io::Result<BufReader<Box<dyn Read + Send>>> {
        let bytes = self.input.open()?;
        let text = match self.charset {
            Charset::Bytes => bytes,
            Charset::Named(encoding) => Box::new(
                DecodeReaderBytesBuilder::new()
                    .encoding((encoding != UTF_8).then_some(encoding))
                    .utf8_passthru(true)
                    .strip_bom(true)
                    .build(bytes),
            ),
        };
        Ok(BufReader::with_capacity(CHUNK_BYTES, text))
    }

    /// The input that it was made of.
    pub(crate) fn input(&self) -> &Input {
        &self.input
    }

    /// The name of its encoding.
    pub(crate) fn charset(&self) -> &'static str {
        match self.charset {
            Charset::Bytes => "bytes",
            Charset::Named(encoding) => encoding.name(),
        }
    }
}

impl FromStr for Charset {
    type Err = &'static str;

    fn from_str(label: &str) -> Result<Self, Self::Err> {
        if label.eq_ignore_ascii_case("bytes") {
            return Ok(Self::Bytes);
        }
        Encoding::for_label_no_replacement(label.as_bytes()).map(Self::Named).ok_or(
            "unknown encoding; use a label such as utf-8, utf-16le, windows-1252, latin1, shift_jis or gbk, or bytes to load values unchanged",
        )
    }
}

/// The number of the first line that is not empty, if it has a zero byte.
fn zero_in_first_row(text: impl BufRead) -> io::Result<Option<u64>> {
    let (mut line, mut has_begun) = (1, false);
    for byte in text.take(CHUNK_BYTES as u64).bytes() {
        match byte? {
            0 => return Ok(Some(line)),
            b'\r' | b'\n' if has_begun => break,
            end @ (b'\r' | b'\n') => line += u64::from(end == b'\n'),
            _ => has_begun = true,
        }
    }
    Ok(None)
}

/// The reader of [`Text::open`] cannot tell this: it turns malformed input into U+FFFD, which a valid file may contain too.
fn first_malformed_line(bytes: impl Read, encoding: &'static Encoding) -> io::Result<Option<u64>> {
    let mut bytes = BufReader::with_capacity(CHUNK_BYTES, bytes);
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let (mut text, mut line) = (vec![0; CHUNK_BYTES], 1);
    loop {
        let chunk = bytes.fill_buf()?;
        let is_last = chunk.is_empty();
        let (result, read, written) =
            decoder.decode_to_utf8_without_replacement(chunk, &mut text, is_last);
        line += memchr::memchr_iter(b'\n', text.get(..written).unwrap_or_default()).count() as u64;
        match result {
            DecoderResult::Malformed(..) => return Ok(Some(line)),
            DecoderResult::InputEmpty if is_last => return Ok(None),
            DecoderResult::InputEmpty | DecoderResult::OutputFull => bytes.consume(read),
        }
    }
}
