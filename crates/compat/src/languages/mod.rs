//! The interfaces of the Python, TypeScript and Go clients. A program in each language reads the client's sources, and prints its listing.

#[cfg(test)]
mod tests;

use std::io::Write;
use std::path::Path;
use std::process::Command;

use crate::Result;
use crate::listing::Listing;
use crate::programs::run_tool;

/// The programs are always those of this repository, also when they read another checkout.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

pub(crate) struct Language {
    name: &'static str,
    /// The client, relative to a checkout.
    sources: &'static str,
    /// Where the tool runs, relative to the repository.
    directory: &'static str,
    tool: &'static str,
    /// Arguments that print the listing of the sources that follow them.
    list: &'static [&'static str],
    /// Arguments that succeed if `needs` is installed.
    probe: &'static [&'static str],
    needs: &'static str,
}

pub(crate) const PYTHON: Language = Language {
    name: "python",
    sources: "bindings/python/atoll",
    directory: "crates/compat",
    tool: "python3",
    list: &["python_api.py"],
    probe: &["-c", "import sys; sys.exit(sys.version_info < (3, 10))"],
    needs: "Python 3.10",
};

pub(crate) const TYPESCRIPT: Language = Language {
    name: "typescript",
    sources: "bindings/typescript/src/index.ts",
    directory: "bindings/typescript",
    tool: "node",
    list: &["test/api.js"],
    probe: &[
        "-e",
        "process.exit(+(parseInt(process.versions.node) < 20 || !fs.existsSync('node_modules')))",
    ],
    needs: "Node 20, and `npm ci` in bindings/typescript",
};

pub(crate) const GO: Language = Language {
    name: "go",
    sources: "bindings/go",
    directory: "bindings/go",
    tool: "go",
    list: &["run", "./internal/api"],
    probe: &["list", "iter"],
    needs: "Go 1.23",
};

impl Language {
    /// The interface of the client in `checkout`.
    pub(crate) fn list(&self, checkout: &Path) -> Result<Listing> {
        let sources = std::path::absolute(checkout.join(self.sources))?;
        Ok(Listing::parse(&run_tool(self.command(self.list).arg(sources))?))
    }

    /// Whether the tools are installed. If not, says so, bypassing the capture of test output.
    /// With `ATOLL_TOOLS_REQUIRED`, a missing tool is an error.
    pub(crate) fn is_available(&self) -> Result<bool> {
        let Self { name, needs, .. } = self;
        let found = self.command(self.probe).output().is_ok_and(|output| output.status.success());
        if !found {
            if std::env::var_os("ATOLL_TOOLS_REQUIRED").is_some_and(|value| !value.is_empty()) {
                let cause = format!("ATOLL_TOOLS_REQUIRED is set, and it needs {needs}");
                return Err(format!("cannot skip {name}: {cause}").into());
            }
            let _ = writeln!(std::io::stderr(), "{name}: skipped, because it needs {needs}");
        }
        Ok(found)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.tool);
        command.args(arguments).current_dir(Path::new(ROOT).join(self.directory));
        command
    }
}
