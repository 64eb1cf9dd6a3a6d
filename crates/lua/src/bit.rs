//! The operations of the `bit` library, on 32-bit integers.

use mlua::{Lua, LuaString, Result};

/// Adding this leaves a number's low 32 bits at the end of the mantissa: 2^52 + 2^51.
const ALIGN: f64 = 6_755_399_441_055_744.0;

pub(crate) fn apply(_: &Lua, (name, left, right): (LuaString, f64, f64)) -> Result<i32> {
    #[expect(clippy::cast_possible_truncation, reason = "numbers wrap")]
    let [left, right] = [left, right].map(|number| (number + ALIGN).to_bits() as u32);
    let result = match &*name.as_bytes() {
        b"band" => left & right,
        b"bor" => left | right,
        b"bxor" => left ^ right,
        b"bnot" => !left,
        b"bswap" => left.swap_bytes(),
        b"lshift" => left.wrapping_shl(right),
        b"rshift" => left.wrapping_shr(right),
        b"arshift" => left.cast_signed().wrapping_shr(right).cast_unsigned(),
        b"rol" => left.rotate_left(right),
        b"ror" => left.rotate_right(right),
        _ => left,
    };
    Ok(result.cast_signed())
}
