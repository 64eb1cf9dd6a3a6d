//! The `struct` library, with the sizes and the byte order of Redis on x86-64.

use mlua::{Error, Lua, LuaString, Result, Table, Value};

use crate::fuel::{Allowance, Fuel};

/// The alignment of `!` without a number.
const ALIGNMENT_DEFAULT: usize = 8;

/// The longest integer. Only its low 8 bytes have a value.
const INTEGER_BYTES_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Double,
    Padding,
    /// With the size 0, a whole string is packed, and the previous value is the length to unpack.
    Characters,
    /// A string that ends with a zero byte.
    Terminated,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ByteOrder {
    Little,
    Big,
}

/// The rest of a format, and the options that are in effect.
struct Format<'a> {
    rest: &'a [u8],
    order: ByteOrder,
    alignment: usize,
    /// Whether unknown letters and digits are skipped, as Redis does in `struct.size`.
    ignores_letters: bool,
}

struct Field {
    kind: Kind,
    size: usize,
    /// Its offset, after any padding.
    start: usize,
}

/// `struct.pack`. The values come as a table, because mlua cannot hold thousands of arguments at once.
pub(crate) fn pack(lua: &Lua, (format, values): (LuaString, Table)) -> Result<LuaString> {
    let (format, mut allowance) = (format.as_bytes(), Allowance::new());
    let (mut format, mut packed, mut index) = (Format::new(lua, &format)?, Vec::new(), 0);
    while let Some(Field { kind, size, start }) = format.next(packed.len())? {
        packed.resize(start, 0);
        index += usize::from(kind != Kind::Padding);
        match kind {
            Kind::Padding => packed.push(0),
            Kind::Characters | Kind::Terminated => {
                let text = values.raw_get::<LuaString>(index)?.as_bytes();
                let text = if size == 0 { Some(&*text) } else { text.get(..size) };
                packed.extend(text.ok_or_else(|| Error::runtime("string too short"))?);
                packed.extend((kind == Kind::Terminated).then_some(0));
            }
            _ => {
                packed.extend(bits_of(values.raw_get(index)?, kind).to_le_bytes());
                packed.resize(start + size, 0);
                format.reorder(packed.split_at_mut(start).1);
            }
        }
        allowance.take(packed.len() - start, 0)?;
    }
    Fuel::spend(lua, packed.len())?;
    lua.create_string(packed)
}

/// The results of `struct.unpack` as a table, and their number. The last is the position after the data.
pub(crate) fn unpack(
    lua: &Lua,
    (format, data, position): (LuaString, LuaString, Option<i64>),
) -> Result<(Table, usize)> {
    let (format, data) = (format.as_bytes(), data.as_bytes());
    let end = usize::try_from(position.unwrap_or(1)).ok().and_then(|first| first.checked_sub(1));
    let mut end = end.ok_or_else(|| Error::runtime("offset must be 1 or greater"))?;
    let (mut format, values, mut count) = (Format::new(lua, &format)?, lua.create_table()?, 0);
    let too_short = || Error::runtime("data string too short");
    while let Some(Field { kind, mut size, start }) = format.next(end)? {
        let rest = data.get(start..).ok_or_else(too_short)?;
        if kind == Kind::Terminated {
            let unfinished = || Error::runtime("unfinished string in data");
            size = memchr::memchr(0, rest).ok_or_else(unfinished)?;
        } else if kind == Kind::Characters && size == 0 {
            let missing = |_| Error::runtime("format 'c0' needs a previous size");
            size = values.raw_get(count).map_err(missing)?;
            count -= 1;
        }
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        end = start + size + usize::from(kind == Kind::Terminated);
        let value = match kind {
            Kind::Padding => continue,
            Kind::Characters | Kind::Terminated => Fuel::string(lua, bytes)?,
            _ => Value::Number(format.number_in(bytes, kind)),
        };
        count += 1;
        values.raw_set(count, value)?;
    }
    values.raw_set(count + 1, end + 1)?;
    Ok((values, count + 1))
}

/// `struct.size`.
pub(crate) fn size(lua: &Lua, format: LuaString) -> Result<usize> {
    let format = format.as_bytes();
    let (mut format, mut end) = (Format { ignores_letters: true, ..Format::new(lua, &format)? }, 0);
    while let Some(Field { kind, size, start }) = format.next(end)? {
        if size == 0 && matches!(kind, Kind::Characters | Kind::Terminated) {
            return Err(Error::runtime("the options 's' and 'c0' have no fixed size"));
        }
        end = start + size;
    }
    Ok(end)
}

impl<'a> Format<'a> {
    fn new(lua: &Lua, text: &'a [u8]) -> Result<Self> {
        Fuel::spend(lua, text.len())?;
        Ok(Self { rest: text, order: ByteOrder::Little, alignment: 1, ignores_letters: false })
    }

    /// The field that follows `offset` bytes.
    fn next(&mut self, offset: usize) -> Result<Option<Field>> {
        while let Some(&option) = self.rest.split_off_first() {
            let integer = if option.is_ascii_lowercase() { Kind::Signed } else { Kind::Unsigned };
            let (kind, size) = match option {
                b'b' | b'B' => (integer, 1),
                b'h' | b'H' => (integer, 2),
                b'l' | b'L' | b'T' => (integer, 8),
                b'i' | b'I' => match self.number(4)? {
                    size @ ..=INTEGER_BYTES_MAX => (integer, size),
                    size => {
                        return Err(Error::runtime(format!(
                            "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
                        )));
                    }
                },
                b'f' => (Kind::Float, 4),
                b'd' => (Kind::Double, 8),
                b'x' => (Kind::Padding, 1),
                b'c' => (Kind::Characters, self.number(1)?),
                b's' => (Kind::Terminated, 0),
                _ => {
                    self.set(option)?;
                    continue;
                }
            };
            let unit = if kind == Kind::Characters { 1 } else { size.clamp(1, self.alignment) };
            // Redis masks even if the unit is no power of two.
            let padding = (unit - (offset & (unit - 1))) & (unit - 1);
            return Ok(Some(Field { kind, size, start: offset + padding }));
        }
        Ok(None)
    }

    fn set(&mut self, option: u8) -> Result<()> {
        match option {
            b' ' => {}
            b'<' => self.order = ByteOrder::Little,
            b'>' => self.order = ByteOrder::Big,
            b'!' => match self.number(ALIGNMENT_DEFAULT)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                other => {
                    return Err(Error::runtime(format!("alignment {other} is not a power of 2")));
                }
            },
            _ if self.ignores_letters && option.is_ascii_alphanumeric() => {}
            _ => {
                let option = option.escape_ascii();
                return Err(Error::runtime(format!("invalid format option '{option}'")));
            }
        }
        Ok(())
    }

    fn number(&mut self, default: usize) -> Result<usize> {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let digits = self.rest.split_off(..count).unwrap_or_default();
        match String::from_utf8_lossy(digits).parse::<u32>() {
            _ if count == 0 => Ok(default),
            Ok(number) => Ok(number as usize),
            Err(_) => Err(Error::runtime("integral size overflow")),
        }
    }

    /// Converts between little-endian and the format's byte order.
    fn reorder(&self, bytes: &mut [u8]) {
        if self.order == ByteOrder::Big {
            bytes.reverse();
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "Lua's numbers are doubles")]
    fn number_in(&self, bytes: &[u8], kind: Kind) -> f64 {
        let mut bytes = bytes.to_vec();
        self.reorder(&mut bytes);
        let is_negative = kind == Kind::Signed && bytes.last().is_some_and(|last| *last >= 0x80);
        bytes.resize(8, if is_negative { 0xff } else { 0 });
        let word @ [a, b, c, d, ..]: [u8; 8] = bytes.try_into().unwrap_or_default();
        match kind {
            Kind::Float => f32::from_le_bytes([a, b, c, d]).into(),
            Kind::Double => f64::from_le_bytes(word),
            Kind::Signed => i64::from_le_bytes(word) as f64,
            _ => u64::from_le_bytes(word) as f64,
        }
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "as in C")]
fn bits_of(number: f64, kind: Kind) -> u64 {
    match kind {
        Kind::Float => (number as f32).to_bits().into(),
        Kind::Double => number.to_bits(),
        _ if number < 0.0 => (number as i64).cast_unsigned(),
        _ => number as u64,
    }
}
