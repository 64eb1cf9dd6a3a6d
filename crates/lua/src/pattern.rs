//! Lua's string patterns with bounded steps and depth. The interpreter's own matcher cannot be interrupted, and overflows the stack.

use mlua::{Error, IntoLua, Lua, LuaString, MultiValue, Result};

use crate::fuel::Fuel;

/// Nested captures and repetitions, as in later versions of Lua.
const DEPTH_MAX: usize = 200;

/// Captures of one pattern, as in Lua.
const CAPTURES_MAX: usize = 32;

type Matched<T> = std::result::Result<T, &'static str>;

#[derive(Clone, Copy)]
enum Capture {
    Open(usize),
    Closed(usize, usize),
    Position(usize),
}

struct Matcher<'a> {
    text: &'a [u8],
    captures: Vec<Capture>,
    steps_left: usize,
    depth: usize,
}

/// `string.find`.
pub(crate) fn find(
    lua: &Lua,
    (text, pattern, from, is_plain): (LuaString, LuaString, Option<isize>, bool),
) -> Result<MultiValue> {
    let (text, pattern) = (&*text.as_bytes(), &*pattern.as_bytes());
    let from = match from.unwrap_or(1) {
        from @ ..0 => text.len().saturating_add_signed(from),
        from => from.unsigned_abs().saturating_sub(1).min(text.len()),
    };
    let mut matcher = Matcher { text, captures: Vec::new(), steps_left: Fuel::left(lua), depth: 0 };
    let found = if is_plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte)) {
        Ok(memchr::memmem::find(matcher.rest(from), pattern)
            .map(|at| (from + at, from + at + pattern.len())))
    } else {
        matcher.search(from, pattern)
    };
    Fuel::spend(lua, Fuel::left(lua) - matcher.steps_left)?;
    let Some((start, end)) = found.map_err(Error::runtime)? else {
        return Ok(MultiValue::from_iter([mlua::Nil]));
    };
    let captures = matcher.captures.iter().map(|capture| match *capture {
        Capture::Open(_) => Err(Error::runtime("unfinished capture")),
        Capture::Closed(from, to) => {
            lua.create_string(text.get(from..to).unwrap_or_default())?.into_lua(lua)
        }
        Capture::Position(at) => (at + 1).into_lua(lua),
    });
    [start + 1, end].into_iter().map(|at| at.into_lua(lua)).chain(captures).collect()
}

impl<'a> Matcher<'a> {
    fn search(&mut self, from: usize, pattern: &[u8]) -> Matched<Option<(usize, usize)>> {
        let (pattern, last) =
            pattern.strip_prefix(b"^").map_or((pattern, self.text.len()), |rest| (rest, from));
        for start in from..=last {
            if let Some(end) = self.attempt(start, pattern)? {
                return Ok(Some((start, end)));
            }
        }
        Ok(None)
    }

    /// The end of a match at `at`. Without one, the captures stay as they were.
    fn attempt(&mut self, at: usize, pattern: &[u8]) -> Matched<Option<usize>> {
        if self.depth == DEPTH_MAX {
            return Err("pattern too complex");
        }
        let before = self.captures.clone();
        self.depth += 1;
        let end = self.sequence(at, pattern)?;
        self.depth -= 1;
        if end.is_none() {
            self.captures = before;
        }
        Ok(end)
    }

    fn sequence(&mut self, mut at: usize, mut pattern: &[u8]) -> Matched<Option<usize>> {
        loop {
            self.spend(1)?;
            let (length, rest) = match pattern {
                [] => return Ok(Some(at)),
                b"$" => return Ok((at == self.text.len()).then_some(at)),
                [b'(', b')', rest @ ..] => (Some(self.open(Capture::Position(at))?), rest),
                [b'(', rest @ ..] => (Some(self.open(Capture::Open(at))?), rest),
                [b')', rest @ ..] => (Some(self.close(at)?), rest),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
                [b'%', b'b', ..] => return Err("unbalanced pattern"),
                [b'%', b'f', rest @ ..] if rest.starts_with(b"[") => {
                    let (set, rest) = self.split_item(rest)?;
                    let [before, here] = [at.wrapping_sub(1), at]
                        .map(|at| accepts(set, self.text.get(at).copied().unwrap_or(0)));
                    ((!before && here).then_some(0), rest)
                }
                [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern"),
                [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                    (self.repeats(at, digit.wrapping_sub(b'1'))?, rest)
                }
                _ => match self.split_item(pattern)? {
                    (item, [quantifier @ (b'?' | b'*' | b'+' | b'-'), rest @ ..]) => {
                        return self.quantified(at, item, *quantifier, rest);
                    }
                    (item, rest) => (self.takes(at, item)?.then_some(1), rest),
                },
            };
            let Some(length) = length else { return Ok(None) };
            (at, pattern) = (at + length, rest);
        }
    }

    fn quantified(
        &mut self,
        at: usize,
        item: &[u8],
        quantifier: u8,
        rest: &[u8],
    ) -> Matched<Option<usize>> {
        let mut count = 0;
        loop {
            if quantifier == b'-'
                && let Some(end) = self.attempt(at + count, rest)?
            {
                return Ok(Some(end));
            }
            if (quantifier == b'?' && count == 1) || !self.takes(at + count, item)? {
                break;
            }
            count += 1;
        }
        for count in
            (usize::from(quantifier == b'+')..=count).rev().take_while(|_| quantifier != b'-')
        {
            if let Some(end) = self.attempt(at + count, rest)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn open(&mut self, capture: Capture) -> Matched<usize> {
        self.captures.push(capture);
        if self.captures.len() > CAPTURES_MAX { Err("too many captures") } else { Ok(0) }
    }

    fn close(&mut self, at: usize) -> Matched<usize> {
        for capture in self.captures.iter_mut().rev() {
            if let Capture::Open(from) = *capture {
                *capture = Capture::Closed(from, at);
                return Ok(0);
            }
        }
        Err("invalid pattern capture")
    }

    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Matched<Option<usize>> {
        let Some(inner) = self.rest(at).strip_prefix(&[open]) else { return Ok(None) };
        let mut depth = 1;
        let last = inner.iter().position(|byte| {
            depth += if *byte == close { -1 } else { i64::from(*byte == open) };
            depth == 0
        });
        self.spend(last.unwrap_or(inner.len()))?;
        Ok(last.map(|last| last + 2))
    }

    fn repeats(&mut self, at: usize, index: u8) -> Matched<Option<usize>> {
        let Some(&Capture::Closed(from, to)) = self.captures.get(usize::from(index)) else {
            return Err("invalid capture index");
        };
        self.spend(to - from)?;
        Ok((self.rest(at).get(..to - from) == self.text.get(from..to)).then_some(to - from))
    }

    /// The first item, which matches one byte, and the rest.
    fn split_item<'p>(&mut self, pattern: &'p [u8]) -> Matched<(&'p [u8], &'p [u8])> {
        let width = |at: usize| 1 + usize::from(pattern.get(at) == Some(&b'%'));
        let mut length = width(0);
        if pattern.starts_with(b"[") {
            length += usize::from(pattern.starts_with(b"[^"));
            length += width(length);
            while *pattern.get(length).ok_or("malformed pattern (missing ']')")? != b']' {
                length += width(length);
            }
            length += 1;
        }
        self.spend(length)?;
        pattern.split_at_checked(length).ok_or("malformed pattern (ends with '%')")
    }

    fn takes(&mut self, at: usize, item: &[u8]) -> Matched<bool> {
        self.spend(item.len())?;
        Ok(self.text.get(at).is_some_and(|byte| accepts(item, *byte)))
    }

    fn rest(&self, at: usize) -> &'a [u8] {
        self.text.get(at..).unwrap_or_default()
    }

    fn spend(&mut self, steps: usize) -> Matched<()> {
        self.steps_left = self.steps_left.saturating_sub(steps);
        if self.steps_left == 0 { Err("limit reached") } else { Ok(()) }
    }
}

fn accepts(item: &[u8], byte: u8) -> bool {
    match item {
        b"." => true,
        [b'%', class] => is_in_class(*class, byte),
        [b'[', b'^', set @ .., _] => !is_in_set(set, byte),
        [b'[', set @ .., _] => is_in_set(set, byte),
        _ => item == [byte],
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    let mut is_member = false;
    while !is_member {
        (is_member, set) = match set {
            [] => break,
            [b'%', class, rest @ ..] => (is_in_class(*class, byte), rest),
            [from, b'-', to, rest @ ..] => ((*from..=*to).contains(&byte), rest),
            [one, rest @ ..] => (*one == byte, rest),
        };
    }
    is_member
}

fn is_in_class(class: u8, byte: u8) -> bool {
    class.is_ascii_lowercase()
        == match class.to_ascii_lowercase() {
            b'a' => byte.is_ascii_alphabetic(),
            b'c' => byte.is_ascii_control(),
            b'd' => byte.is_ascii_digit(),
            b'l' => byte.is_ascii_lowercase(),
            b'p' => byte.is_ascii_punctuation(),
            b's' => matches!(byte, b'\t'..=b'\r' | b' '),
            b'u' => byte.is_ascii_uppercase(),
            b'w' => byte.is_ascii_alphanumeric(),
            b'x' => byte.is_ascii_hexdigit(),
            b'z' => byte == 0,
            _ => return class == byte,
        }
}
