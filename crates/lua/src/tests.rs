//! The sandbox and its limits. The differential test compares the libraries with Redis.

use std::sync::atomic::{AtomicU64, Ordering};

use atoll_protocol::redis::{Script, ScriptEngine};
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Right;
use atoll_protocol::types::Reply;

use crate::LuaEngine;

/// Each look at the clock takes `tick` nanoseconds, and each command returns its number of words.
fn run(source: impl AsRef<[u8]>, tick: u64) -> Result<Reply, Reply> {
    let clock = AtomicU64::new(0);
    let engine =
        LuaEngine::new(move || MonoTime::from_nanos(clock.fetch_add(tick, Ordering::Relaxed)));
    let script = Script {
        source: source.as_ref().to_vec().into(),
        key: Some("k".into()),
        args: vec!["a".into()],
        right: Right::Write,
    };
    engine.run(&script, &mut |words| Reply::count(words.len()))
}

#[test]
fn scripts_have_their_libraries() {
    for (source, expected) in [
        ("KEYS[1] .. ARGV[1] .. redis.call('a', 1, 2.5)", "ka3"),
        ("cjson.encode(cjson.decode('[1.5,null,\"a/b\",{}]'))", r#"[1.5,null,"a\/b",{}]"#),
        ("cmsgpack.unpack(cmsgpack.pack({a = {'b'}})).a[1]", "b"),
        ("struct.pack('>I2Bc0', 258, 3, 'web')", "\x01\x02\x03web"),
        ("table.concat({struct.unpack('<hBc0', '\\254\\255\\1ab')}, ' ')", "-2 a 5"),
        ("('a=1, b=22'):gsub('(%a)=(%d+)', '%2%1')", "1a, 22b"),
        ("('f(a(b))c'):match('%b()')", "(a(b))"),
        ("select(2, pcall(error, 'mine'))", "mine"),
    ] {
        assert_eq!(run(format!("return {source}"), 0), Ok(Reply::text(expected)), "{source}");
    }
}

#[test]
#[ignore = "slow"]
fn every_endless_script_is_stopped() {
    for source in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "local function spin() while true do end end xpcall(spin, spin)",
        "pcall(string.find, ('a'):rep(1e4), '.-.-.-.-b')",
        "pcall(function() local s = 'a' while true do s = s .. s end end)",
        "pcall(string.rep, ('a'):rep(1e4), 1e6)",
        "local t = {} t[1] = t return t",
        "local t = {} for _ = 1, 60 do t = {t, t} end return t",
    ] {
        assert!(format!("{:?}", run(source, 0).expect_err(source)).contains("stopped"), "{source}");
    }
    assert!(run("for _ = 1, 1e4 do end", 0).is_ok());
    assert!(run("for _ = 1, 1e4 do end", 100_000_000).is_err());
}

#[test]
fn the_deadline_interrupts_the_decoding_of_many_long_strings() {
    for source in [
        r#"cjson.decode('[' .. ('"' .. ('a'):rep(40) .. '",'):rep(500) .. '1]')"#,
        "cmsgpack.unpack(cmsgpack.pack(('a'):rep(40)):rep(500))",
    ] {
        assert_eq!(run(source, 0), Ok(Reply::Null), "{source}");
        assert!(run(source, 10_000_000).is_err(), "{source}");
    }
}

/// Lua subtracts 1 from the index in a C `int`, which the compiler must wrap.
#[test]
fn the_lowest_integer_index_is_outside_the_array() {
    let source = "local t = {1, 2} local before = t[-2^31] t[-2^31] = 7 return before or t[-2^31]";
    assert_eq!(run(source, 0), Ok(Reply::Integer(7)));
}

#[test]
fn nothing_leads_out_of_the_sandbox() {
    for source in [
        "return os",
        "return io",
        "return debug",
        "return loadstring",
        "return dofile",
        "return newproxy",
        "return coroutine",
        "x = 1",
        "return unpack({}, 0, 2^31 - 1)",
        "table.insert({}, -2^31 + 1, 1)",
        "return ('a'):rep(1e6):find(('a?'):rep(1e6))",
        "local function f() return 1 + f() end f()",
        "local s, t = ('a'):rep(1e6), {} for i = 1, 5e3 do t[i] = s end return struct.pack(('s'):rep(5e3), unpack(t))",
        "return struct.unpack('c0', 'a')",
        "return struct.unpack('b', 'a', 2^62)",
        "return cjson.decode(('['):rep(1e5))",
        "return cmsgpack.unpack(('\\145'):rep(1e5))",
    ] {
        assert!(matches!(run(source, 0), Ok(Reply::Error(_))), "{source}");
    }
    let lua = mlua::Lua::new();
    let bytecode = run(lua.load("return 1").into_function().unwrap().dump(false), 0);
    assert!(format!("{bytecode:?}").contains("Error compiling script"), "{bytecode:?}");
    assert_eq!(
        run("local t = {} for i = 1, 7000 do t[i] = 'x' .. i end return redis.call(unpack(t))", 0),
        Ok(Reply::Integer(7_000))
    );
}
