//! From bytes to text in UTF-8.
//!
//! 1. A byte order mark says the encoding, and so do the zero bytes of UTF-16.
//! 2. What is UTF-8 from end to end is UTF-8.
//! 3. Else it is guessed. Only code page 1252 is taken, with a notice: where the guess is another one, or the file has
//!    letters in UTF-8 too, a mistake would change values silently, so `--encoding` has to decide.
//!
//! Invariants
//! - No character is replaced: text that does not fit its encoding is refused, with its line.

use std::io::{self, BufReader, Read};
use std::path::Path;
use std::str::FromStr;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::error::{Error, refused, unreadable};
use crate::input::Input;
use crate::options::Charset;

/// Bytes that are decoded at a time.
const CHUNK_BYTES: usize = 64 * 1_024;

/// Bytes at the beginning that are searched for signs of UTF-16.
const HEAD_BYTES: u64 = 4_096;

/// An input whose encoding is known.
#[derive(Debug)]
pub(crate) struct Text {
    input: Input,
    charset: Charset,
    /// Bytes of the byte order mark.
    mark: usize,
    /// What the user should know of a guess.
    pub(crate) notice: Option<String>,
}

/// What a pass over the bytes found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Utf8Signs {
    /// Line of the first bytes that are no UTF-8.
    broken: Option<u64>,
    /// Line of the first letter beyond ASCII that is.
    sound: Option<u64>,
}

/// Decodes a small text file with the same encoding detection as a load. Messages call it `name`.
///
/// # Errors
/// It is unreadable, is not text, or has more than `bytes_max` bytes before or after decompression.
pub fn decode_text(name: &Path, source: impl Read, bytes_max: u64) -> Result<String, Error> {
    let failed = |error| unreadable(name, &error);
    let too_large =
        || refused(name, &format!("exceeds the limit of {bytes_max} bytes"), "use a smaller file");
    let mut bytes = Vec::new();
    if source.take(bytes_max + 1).read_to_end(&mut bytes).map_err(failed)? as u64 > bytes_max {
        return Err(too_large());
    }
    let input = Input::from_bytes(name, bytes.into())?;
    if input.head(bytes_max + 1)?.len() as u64 > bytes_max {
        return Err(too_large());
    }
    let text = Text::examine(input, None, name);
    let text =
        text.map_err(|_| refused(name, "has an unknown text encoding", "save it as UTF-8"))?;
    text.open().and_then(io::read_to_string).map_err(failed)
}

impl Text {
    /// Finds out the encoding of `input`, unless `asked` says it.
    ///
    /// # Errors
    /// It cannot be read, does not fit its encoding, or has none that can be told.
    pub(crate) fn examine(
        input: Input,
        asked: Option<Charset>,
        path: &Path,
    ) -> Result<Self, Error> {
        let reading = || |error| unreadable(path, &error);
        let head = input.head(HEAD_BYTES)?;
        let is_utf32 = head.starts_with(b"\xff\xfe\0\0") || head.starts_with(b"\0\0\xfe\xff");
        if is_utf32 && asked.is_none() {
            return Err(refused(path, "is UTF-32", "save it as UTF-8"));
        }
        let marked = Encoding::for_bom(&head);
        let found = marked.map(|(encoding, _)| encoding).or_else(|| utf16_without_mark(&head));
        let mark = match (asked, marked) {
            (Some(Charset::Bytes), _) | (_, None) => 0,
            (Some(Charset::Named(asked)), Some((encoding, _))) if asked != encoding => 0,
            (_, Some((_, length))) => length,
        };
        let mut text = Self { input, charset: Charset::Named(UTF_8), mark, notice: None };
        if let Some(charset) = asked.or(found.map(Charset::Named)) {
            text.charset = charset;
            if charset != Charset::Bytes {
                text.check(path)?;
            }
            return Ok(text);
        }
        let signs = text.input.open().and_then(utf8_signs).map_err(reading())?;
        if let Some(line) = signs.broken {
            let guess = text.input.open().and_then(guess).map_err(reading())?;
            text.notice = Some(
                decide(guess, line, signs.sound)
                    .map_err(|(what, fix)| refused(path, &what, &fix))?,
            );
            text.charset = Charset::Named(guess);
        }
        Ok(text)
    }

    /// The text from its beginning, without a byte order mark.
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn open(&self) -> io::Result<BufReader<Box<dyn Read + Send>>> {
        let mut bytes = self.input.open()?;
        let mark = u64::try_from(self.mark).unwrap_or(0);
        io::copy(&mut bytes.by_ref().take(mark), &mut io::sink())?;
        let text = match self.charset {
            Charset::Bytes => bytes,
            // It has been checked.
            Charset::Named(encoding) if encoding == UTF_8 => bytes,
            Charset::Named(encoding) => Box::new(Decoded::new(bytes, encoding)),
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

    /// Refuses text that does not fit its encoding.
    fn check(&self, path: &Path) -> Result<(), Error> {
        let Charset::Named(encoding) = self.charset else { return Ok(()) };
        let bytes = self.input.open().map_err(|error| unreadable(path, &error))?;
        let mut decoded = Decoded::new(bytes, encoding);
        match io::copy(&mut decoded, &mut io::sink()) {
            Ok(_) => Ok(()),
            Err(error) => {
                let Some(line) = decoded.broken else {
                    return Err(unreadable(path, &error));
                };
                let what = format!("has bytes in line {line} that are no {}", encoding.name());
                Err(refused(
                    path,
                    &what,
                    "correct the line, or name the right encoding with --encoding",
                ))
            }
        }
    }
}

impl FromStr for Charset {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let label = text.trim().to_ascii_lowercase().replace('_', "-");
        // Names that people and other tools use, and the standard does not.
        let label = match label.as_str() {
            "bytes" | "binary" | "raw" => return Ok(Self::Bytes),
            "cp1252" | "1252" | "ansi" | "latin-1" => "windows-1252",
            "cp932" => "shift-jis",
            "cp936" => "gbk",
            "utf16" => "utf-16",
            label => label,
        };
        let label = label
            .strip_prefix("cp")
            .filter(|page| page.starts_with("125"))
            .map_or_else(|| label.to_owned(), |page| format!("windows-{page}"));
        Encoding::for_label(label.as_bytes()).map(Self::Named).ok_or_else(|| {
            "unknown encoding; such as utf-8, utf-16, windows-1252, shift_jis or gbk, or bytes to take values as they are"
                .to_owned()
        })
    }
}

/// UTF-16 as it looks in mostly ASCII text: every other byte is zero.
fn utf16_without_mark(head: &[u8]) -> Option<&'static Encoding> {
    // Four ASCII bytes in a row, as an export starts, mean that any zeros are data.
    if head.iter().take(4).all(u8::is_ascii_graphic) {
        return None;
    }
    let zeros =
        |first: usize| head.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    let (even, odd, half) = (zeros(0), zeros(1), head.len() / 2);
    match (half > 0 && even * 2 > half, half > 0 && odd * 2 > half) {
        (false, true) => Some(UTF_16LE),
        (true, false) => Some(UTF_16BE),
        _ => None,
    }
}

/// What speaks for UTF-8, and what against it.
fn utf8_signs(mut bytes: impl Read) -> io::Result<Utf8Signs> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let (mut kept, mut line, mut signs) = (0, 1, Utf8Signs::default());
    loop {
        let count = bytes.read(buffer.get_mut(kept..).unwrap_or_default())?;
        let filled = kept + count;
        let chunk = buffer.get(..filled).unwrap_or_default();
        // A letter may go on in the next chunk: it has at most four bytes.
        let is_split = |error: &std::str::Utf8Error| error.error_len().is_none() && count > 0;
        let mut rest = chunk;
        kept = loop {
            let (valid, next) = match std::str::from_utf8(rest) {
                Ok(text) => (text, None),
                Err(error) => {
                    let (valid, broken) = rest.split_at(error.valid_up_to());
                    let skipped = if is_split(&error) {
                        0
                    } else {
                        error.error_len().unwrap_or(broken.len())
                    };
                    (std::str::from_utf8(valid).unwrap_or_default(), Some((broken, skipped)))
                }
            };
            if signs.sound.is_none() && !valid.is_ascii() {
                let before =
                    valid.as_bytes().split(|byte| !byte.is_ascii()).next().unwrap_or_default();
                signs.sound = Some(line + newlines(before));
            }
            line += newlines(valid.as_bytes());
            match next {
                None => break 0,
                Some((broken, 0)) => break broken.len(),
                Some((broken, skipped)) => {
                    signs.broken.get_or_insert(line);
                    rest = broken.get(skipped..).unwrap_or_default();
                }
            }
        };
        if count == 0 {
            return Ok(signs);
        }
        buffer.copy_within(filled - kept..filled, 0);
    }
}

fn newlines(bytes: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', bytes).count() as u64
}

/// The most likely encoding of text that is no UTF-8.
fn guess(mut bytes: impl Read) -> io::Result<&'static Encoding> {
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let count = bytes.read(&mut buffer)?;
        detector.feed(buffer.get(..count).unwrap_or_default(), count == 0);
        if count == 0 {
            return Ok(detector.guess(None, Utf8Detection::Deny));
        }
    }
}

/// The notice for a guess that may be used; what is wrong and what helps for any other.
fn decide(
    guess: &'static Encoding,
    broken: u64,
    sound: Option<u64>,
) -> Result<String, (String, String)> {
    let name = guess.name();
    if let Some(sound) = sound {
        let what =
            format!("mixes encodings: line {sound} has letters in UTF-8, line {broken} has others");
        let fix = format!("correct one of them, or say --encoding utf-8, {name} or bytes");
        return Err((what, fix));
    }
    if guess != WINDOWS_1252 {
        let what = format!("is not UTF-8 (line {broken}), and may be {name}");
        return Err((what, format!("say --encoding {name}, or the encoding that it has")));
    }
    Ok(format!(
        "line {broken} is not UTF-8: read as {name}, as Windows saves text; --encoding names another"
    ))
}

/// Text of another encoding as UTF-8.
struct Decoded<R> {
    source: R,
    decoder: Decoder,
    raw: Vec<u8>,
    /// Bytes of `raw` that are not decoded.
    pending: std::ops::Range<usize>,
    text: Vec<u8>,
    /// Bytes of `text` that are not read.
    ready: std::ops::Range<usize>,
    is_at_end: bool,
    /// The line that is being decoded.
    line: u64,
    /// The line of the first bytes that do not fit.
    broken: Option<u64>,
}

impl<R: Read> Decoded<R> {
    fn new(source: R, encoding: &'static Encoding) -> Self {
        Self {
            source,
            decoder: encoding.new_decoder_with_bom_removal(),
            raw: vec![0; CHUNK_BYTES],
            pending: 0..0,
            text: vec![0; CHUNK_BYTES],
            ready: 0..0,
            is_at_end: false,
            line: 1,
            broken: None,
        }
    }

    /// Decodes until there is text, or the end.
    fn fill(&mut self) -> io::Result<()> {
        while self.ready.is_empty() {
            if self.pending.is_empty() {
                if self.is_at_end {
                    return Ok(());
                }
                let count = self.source.read(&mut self.raw)?;
                (self.pending, self.is_at_end) = (0..count, count == 0);
            }
            let raw = self.raw.get(self.pending.clone()).unwrap_or_default();
            let decoded = self.decoder.decode_to_utf8_without_replacement(
                raw,
                &mut self.text,
                self.is_at_end,
            );
            let (result, read, written) = decoded;
            self.pending.start += read;
            self.ready = 0..written;
            let text = self.text.get(..written).unwrap_or_default();
            self.line += newlines(text);
            if let DecoderResult::Malformed(..) = result {
                self.broken = Some(self.line);
                return Err(io::Error::new(io::ErrorKind::InvalidData, "malformed text"));
            }
        }
        Ok(())
    }
}

impl<R: Read> Read for Decoded<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.fill()?;
        let ready = self.text.get(self.ready.clone()).unwrap_or_default();
        let count = ready.len().min(out.len());
        if let (Some(out), Some(ready)) = (out.get_mut(..count), ready.get(..count)) {
            out.copy_from_slice(ready);
        }
        self.ready.start += count;
        Ok(count)
    }
}
