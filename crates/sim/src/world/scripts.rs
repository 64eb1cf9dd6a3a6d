//! The script engine of simulated nodes, in place of Lua.

use atoll_protocol::redis::{Script, ScriptEngine};
use atoll_protocol::types::Reply;
use bytes::Bytes;

/// Every script adds its first argument to its key. If the sum is below the second argument, it is stopped and must have no effect.
pub(super) struct BoundedAddition;

impl ScriptEngine for BoundedAddition {
    fn run(
        &self,
        script: &Script,
        call: &mut dyn FnMut(&[Bytes]) -> Reply,
    ) -> Result<Reply, Reply> {
        let (Some(key), [amount, min]) = (&script.key, &script.args[..]) else {
            return Err(Reply::syntax_error());
        };
        let min: i64 = String::from_utf8_lossy(min).parse().map_err(Reply::error)?;
        match call(&["incrby".into(), key.clone(), amount.clone()]) {
            Reply::Integer(sum) if sum < min => Err(Reply::Null),
            reply => Ok(reply),
        }
    }

    fn compile(&self, _: &[u8]) -> Result<(), Reply> {
        Ok(())
    }
}
