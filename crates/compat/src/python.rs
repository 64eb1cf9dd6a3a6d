//! The interface of the Python package, which `python_api.py` reads from its sources.

use std::io::Write;
use std::path::Path;
use std::process::Command;

use crate::Result;
use crate::listing::Listing;
use crate::programs::run_tool;

pub(crate) fn list(package: &Path) -> Result<Listing> {
    let script = include_str!("../python_api.py");
    Ok(Listing::parse(&run_tool(Command::new("python3").args(["-c", script]).arg(package))?))
}

/// Whether a supported Python is installed. If not, says so, bypassing the capture of test output.
/// With `ATOLL_TOOLS_REQUIRED`, a missing Python is an error.
pub(crate) fn is_available() -> Result<bool> {
    let probe = "import sys; sys.exit(sys.version_info < (3, 10))";
    let found = run_tool(Command::new("python3").args(["-c", probe])).is_ok();
    if !found {
        if std::env::var_os("ATOLL_TOOLS_REQUIRED").is_some_and(|value| !value.is_empty()) {
            return Err("Python 3.10 or later is missing, and ATOLL_TOOLS_REQUIRED is set".into());
        }
        let _ = writeln!(std::io::stderr(), "python: skipped, because it needs Python 3.10");
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    const MODULE: &str = "
class Base:
    def close(self) -> None: ...
class Client(Base):
    def get(self, key: str, *, level: int = 1) -> bytes: ...
class Value(NamedTuple):
    data: bytes
";

    #[test]
    fn only_breaking_changes_are_rejected() {
        if !super::is_available().unwrap() {
            return;
        }
        let package = tempfile::tempdir().unwrap();
        let exports = "from ._impl import Client, Value\n__all__ = ['Client', 'Value']";
        std::fs::write(package.path().join("__init__.py"), exports).unwrap();
        let list = |source: &str| {
            std::fs::write(package.path().join("_impl.py"), source).unwrap();
            super::list(package.path()).unwrap()
        };
        let released = list(MODULE);
        for (from, to, is_break) in [
            ("= 1", "= 1, ttl: int = 0", false),
            ("Base", "Parent", false),
            ("= 1", "= 1, ttl: int", true),
            ("= 1", "= 2", true),
            ("key", "name", true),
            ("def get", "async def get", true),
            ("close", "shut", true),
            ("data: bytes", "data: bytes\n    kind: int = 0", true),
        ] {
            let breaks = released.breaks(&list(&MODULE.replace(from, to)));
            assert_eq!(!breaks.is_empty(), is_break, "{to}: {breaks:?}");
        }
    }
}
