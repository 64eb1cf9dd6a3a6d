//! The compact encodings that store a small collection in one string.
//!
//! ```text
//! listpack   size:4 count:2        │ (tag data entry-size)*          │ 0xFF    Redis 7 and later
//! ziplist    size:4 tail:4 count:2 │ (previous-size tag data)*       │ 0xFF    Redis 2.6 to 6
//! zipmap     count:1               │ (size field size free value …)* │ 0xFF    earlier versions
//! intset     width:4 count:4       │ integer*
//! ```

const END: u8 = 0xFF;

/// Receives each element. Integers are passed as decimal text.
type Each<'a> = dyn FnMut(&[u8]) + 'a;

#[derive(Clone, Copy)]
pub(super) enum Packing {
    Listpack,
    Ziplist,
    Zipmap,
    Intset,
}

/// The unread rest of a string.
struct Cursor<'a>(&'a [u8]);

enum Element<'a> {
    Text(&'a [u8]),
    Integer(i64),
}

impl Packing {
    /// Passes the elements of `bytes` to `each`; `None` if they are malformed.
    pub(super) fn unpack(self, bytes: &[u8], each: &mut Each<'_>) -> Option<()> {
        let mut cursor = Cursor(bytes);
        match self {
            Self::Listpack => cursor.list(0, Cursor::listpack_entry, each),
            Self::Ziplist => cursor.list(4, Cursor::ziplist_entry, each),
            Self::Zipmap => cursor.zipmap(each),
            Self::Intset => cursor.intset(each),
        }
    }
}

impl Element<'_> {
    fn pass_to(self, each: &mut Each<'_>) {
        match self {
            Self::Text(text) => each(text),
            Self::Integer(number) => each(number.to_string().as_bytes()),
        }
    }
}

impl<'a> Cursor<'a> {
    fn list(
        &mut self,
        tail_bytes: usize,
        entry: fn(&mut Self) -> Option<Element<'a>>,
        each: &mut Each<'_>,
    ) -> Option<()> {
        let size = self.0.len();
        self.unsigned(4).filter(|declared| *declared == size)?;
        self.take(tail_bytes)?;
        let declared = self.unsigned(2)?;
        let mut count = 0;
        while self.0 != [END] {
            entry(self)?.pass_to(each);
            count += 1;
        }
        // The largest count means "unknown".
        (declared == count || declared == usize::from(u16::MAX)).then_some(())
    }

    fn listpack_entry(&mut self) -> Option<Element<'a>> {
        let before = self.0.len();
        let tag = self.byte()?;
        let element = match tag {
            0x00..0x80 => Element::Integer(tag.into()),
            0x80..0xC0 => self.text(tag & 0x3F, 0)?,
            // The shifts extend the sign of 13 bits.
            0xC0..0xE0 => {
                Element::Integer((i16::from_be_bytes([tag, self.byte()?]) << 3 >> 3).into())
            }
            0xE0..0xF0 => self.text(tag & 0x0F, 1)?,
            0xF0 => Element::Text(self.unsigned(4).and_then(|length| self.take(length))?),
            0xF1..=0xF3 => self.integer(usize::from(tag - 0xF1) + 2)?,
            0xF4 => self.integer(8)?,
            _ => return None,
        };
        // The entry's size follows in groups of 7 bits. For some sizes, Redis writes a leading zero.
        let size = before - self.0.len();
        let mut declared = 0_usize;
        while declared < size {
            declared = declared.checked_mul(128)? + usize::from(self.byte()? & 0x7F);
        }
        (declared == size).then_some(element)
    }

    fn ziplist_entry(&mut self) -> Option<Element<'a>> {
        self.short_length()?;
        match self.byte()? {
            tag @ 0x00..0x40 => self.text(tag, 0),
            tag @ 0x40..0x80 => self.text(tag & 0x3F, 1),
            0x80 => self.text(0, 4),
            0xFE => self.integer(1),
            0xC0 => self.integer(2),
            0xF0 => self.integer(3),
            0xD0 => self.integer(4),
            0xE0 => self.integer(8),
            tag @ 0xF1..=0xFD => Some(Element::Integer((tag - 0xF1).into())),
            _ => None,
        }
    }

    fn zipmap(&mut self, each: &mut Each<'_>) -> Option<()> {
        self.byte()?;
        while self.0 != [END] {
            let field_bytes = self.short_length()?;
            each(self.take(field_bytes)?);
            let value_bytes = self.short_length()?;
            let free_bytes = self.unsigned(1)?;
            each(self.take(value_bytes)?);
            self.take(free_bytes)?;
        }
        Some(())
    }

    fn intset(&mut self, each: &mut Each<'_>) -> Option<()> {
        let width = self.unsigned(4).filter(|width| matches!(width, 2 | 4 | 8))?;
        for _ in 0..self.unsigned(4)? {
            self.integer(width)?.pass_to(each);
        }
        self.0.is_empty().then_some(())
    }

    /// A length of one byte, or of four after a marker.
    fn short_length(&mut self) -> Option<usize> {
        match self.byte()? {
            END => None,
            0xFE => self.unsigned(4),
            length => Some(length.into()),
        }
    }

    /// A string whose big-endian length starts with `high` and has `width` more bytes.
    fn text(&mut self, high: u8, width: usize) -> Option<Element<'a>> {
        let length = self
            .take(width)?
            .iter()
            .fold(usize::from(high), |sum, byte| sum << 8 | usize::from(*byte));
        self.take(length).map(Element::Text)
    }

    /// A signed little-endian integer.
    fn integer(&mut self, width: usize) -> Option<Element<'a>> {
        let (high, low) = self.take(width)?.split_last()?;
        let high = i64::from(high.cast_signed());
        Some(Element::Integer(low.iter().rfold(high, |sum, byte| sum << 8 | i64::from(*byte))))
    }

    /// An unsigned little-endian integer.
    fn unsigned(&mut self, width: usize) -> Option<usize> {
        Some(self.take(width)?.iter().rfold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }
}
