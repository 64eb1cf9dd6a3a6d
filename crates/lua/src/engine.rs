//! Runs one script: a new interpreter, the libraries of `sandbox.lua`, and the limits.

use std::sync::{Arc, LazyLock};

use atoll_protocol::redis::{Script, ScriptEngine};
use atoll_protocol::time::MonoTime;
use atoll_protocol::types::Reply;
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use bytes::Bytes;
use mlua::chunk::ChunkMode;
use mlua::{
    Error, Function, HookTriggers, Lua, LuaOptions, LuaString, StdLib, Table, Value, VmState,
};

use crate::fuel::{Allowance, Clock, Fuel, MEMORY_BYTES_MAX, STEPS_MAX, TIME_MAX};
use crate::replies::{self, ForScript};
use crate::{bit, document, json, pattern, structs};

/// Instructions between two checks of the limits.
const HOOK_INTERVAL: u32 = 200;

/// The longest script. The compiler cannot be interrupted, and needs quadratic time for some texts.
pub const SOURCE_BYTES_MAX: usize = 128 << 10;

/// The bytecode of `sandbox.lua`.
static SANDBOX: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let lua = Lua::new();
    lua.load(include_str!("sandbox.lua"))
        .set_name("@sandbox")
        .into_function()
        .expect("the tests compile it")
        .dump(false)
});

/// The engine of a node.
pub struct LuaEngine {
    clock: Clock,
}

/// The SHA-1 that names a script.
pub fn sha1(text: &[u8]) -> [u8; 20] {
    digest(&SHA1_FOR_LEGACY_USE_ONLY, text).as_ref().try_into().unwrap_or_default()
}

impl LuaEngine {
    /// An engine that measures its time limit with `clock`.
    pub fn new(clock: impl Fn() -> MonoTime + Send + Sync + 'static) -> Self {
        Self { clock: Arc::new(clock) }
    }

    fn load(&self, source: &[u8]) -> Result<(Lua, Function), Reply> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err(Reply::error("a script has at most 128 KiB; pass data as arguments"));
        }
        // The line break stays, so that line numbers are those of the source.
        let header =
            Script::header(source)?.and_then(|_| source.iter().position(|byte| *byte == b'\n'));
        let source = source.split_at(header.unwrap_or(0)).1;
        let load = || {
            let lua =
                Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
            lua.set_memory_limit(MEMORY_BYTES_MAX)?;
            lua.set_app_data(Fuel::new(self.clock.clone()));
            // The parser does not protect the name of its chunk from the collector (CVE-2025-49844).
            lua.gc_stop();
            let script = lua
                .load(source)
                .set_name("@user_script")
                .set_mode(ChunkMode::Text)
                .into_function()?;
            Ok((lua, script))
        };
        load().map_err(|error| {
            Reply::error(format_args!("Error compiling script (new function): {}", message(&error)))
        })
    }
}

impl ScriptEngine for LuaEngine {
    fn run(
        &self,
        script: &Script,
        call: &mut dyn FnMut(&[Bytes]) -> Reply,
    ) -> Result<Reply, Reply> {
        self.run_with_keys(script, script.key.as_slice(), call)
    }

    fn run_with_keys(
        &self,
        script: &Script,
        keys: &[Bytes],
        call: &mut dyn FnMut(&[Bytes]) -> Reply,
    ) -> Result<Reply, Reply> {
        let (lua, function) = match self.load(&script.source) {
            // A syntax error is the script's own, as in Redis.
            Err(error) if script.source.len() <= SOURCE_BYTES_MAX => return Ok(error),
            loaded => loaded?,
        };
        execute(&lua, function, script, keys, call).map_err(|error| {
            let reason = match Fuel::left(&lua) {
                0 => format!("it exceeds the limit of {STEPS_MAX} instructions, {TIME_MAX:?} or {} MiB of memory", MEMORY_BYTES_MAX >> 20),
                _ => message(&error),
            };
            Reply::error(format_args!("the script was stopped, and had no effect: {reason}"))
        })
    }

    fn compile(&self, source: &[u8]) -> Result<(), Reply> {
        self.load(source).map(drop)
    }
}

fn execute(
    lua: &Lua,
    function: Function,
    script: &Script,
    keys: &[Bytes],
    call: &mut dyn FnMut(&[Bytes]) -> Reply,
) -> mlua::Result<Reply> {
    let sandbox = lua.load(&**SANDBOX).set_mode(ChunkMode::Binary).into_function()?;
    let host = host_functions(lua)?;
    for (name, values) in [("KEYS", keys), ("ARGV", &script.args)] {
        lua.globals().raw_set(
            name,
            ForScript(Reply::Array(values.iter().cloned().map(Reply::Bulk).collect())),
        )?;
    }
    lua.gc_restart();
    let every = HookTriggers::new().every_nth_instruction(HOOK_INTERVAL);
    lua.set_global_hook(every, |lua, _| {
        Fuel::spend(lua, HOOK_INTERVAL as usize).map(|()| VmState::Continue)
    })?;
    let (is_ok, result): (bool, Value) = lua.scope(|scope| {
        let call = scope.create_function_mut(|lua, (count, words): (usize, Table)| {
            Fuel::spend(lua, count)?;
            Ok(ForScript(match replies::words(&words, count)? {
                Some(words) => call(&words),
                None => Reply::error("Lua redis lib command arguments must be strings or integers"),
            }))
        })?;
        sandbox.call((host, call, function))
    })?;
    Ok(match replies::reply(&result, &mut Allowance::new(), 0)? {
        Reply::Error(text) if !is_ok => {
            Reply::Error(format!("{text} script: {}", hex::encode(sha1(&script.source))))
        }
        reply => reply,
    })
}

fn host_functions(lua: &Lua) -> mlua::Result<Table> {
    let host = lua.create_table_from([
        ("find", lua.create_function(pattern::find)?),
        ("encode", lua.create_function(json::encode)?),
        ("decode", lua.create_function(json::decode)?),
        ("pack", lua.create_function(document::pack)?),
        ("unpack", lua.create_function(document::unpack)?),
        ("struct_pack", lua.create_function(structs::pack)?),
        ("struct_unpack", lua.create_function(structs::unpack)?),
        ("struct_size", lua.create_function(structs::size)?),
        ("bit", lua.create_function(bit::apply)?),
        ("caught", lua.create_function(caught)?),
        (
            "sha1hex",
            lua.create_function(|lua, text: LuaString| {
                Fuel::spend(lua, 1).map(|()| hex::encode(sha1(&text.as_bytes())))
            })?,
        ),
    ])?;
    host.raw_set("null", Value::NULL)?;
    Ok(host)
}

/// What `pcall` returns for `error`. It raises the error again if a limit was reached.
fn caught(lua: &Lua, error: Value) -> mlua::Result<Value> {
    let error = match error {
        Value::Error(error) => Value::String(lua.create_string(message(&error))?),
        other => other,
    };
    let is_out_of_memory =
        error.as_string().is_some_and(|text| text.as_bytes().starts_with(b"not enough memory"));
    Fuel::spend(lua, if is_out_of_memory { usize::MAX } else { 1 }).map(|()| error)
}

fn message(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, .. } => message(cause),
        Error::SyntaxError { message, .. }
        | Error::RuntimeError(message)
        | Error::MemoryError(message) => message.lines().next().unwrap_or_default().to_owned(),
        other => other.to_string(),
    }
}
