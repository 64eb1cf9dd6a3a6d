"""Prints the names that a package exports, with their signatures, in the format of src/listing.rs.

It parses sources and stubs, so the native module need not be built.
"""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

Function = ast.FunctionDef | ast.AsyncFunctionDef


def is_public(name: str) -> bool:
    return not name.startswith("_") or name.endswith("__")


def source(node: ast.expr | None) -> str:
    return ast.unparse(node) if node else "untyped"


def assigned(node: ast.AST) -> list[str]:
    if isinstance(node, ast.Assign):
        return [source(target) for target in node.targets]
    return [source(node.target)] if isinstance(node, ast.AnnAssign) else []


def function_facts(function: Function) -> Iterator[str]:
    name = function.name
    args = function.args
    positional = args.posonlyargs + args.args
    defaults = [None] * (len(positional) - len(args.defaults)) + args.defaults + args.kw_defaults
    required = []
    for parameter, default in zip(positional + args.kwonlyargs, defaults, strict=True):
        if default is None:
            required.append(parameter.arg)
        if parameter.arg == "self":
            continue
        prefix = f"{name}({parameter.arg})"
        # One fact for each member of a union, so that a parameter may accept more types.
        for accepted in source(parameter.annotation).split(" | "):
            yield f"{prefix} accepts {accepted}"
        if default:
            yield f"{prefix} default: {source(default)}"
        if parameter in positional:
            only = " only" if parameter in args.posonlyargs else ""
            yield f"{prefix} position: {positional.index(parameter)}{only}"
    if args.vararg:
        yield f"{name}(*)"
    if args.kwarg:
        yield f"{name}(**)"
    kind = "".join(f"@{source(decorator)} " for decorator in function.decorator_list)
    kind += "async def" if isinstance(function, ast.AsyncFunctionDef) else "def"
    yield f"{name}: {kind}({', '.join(required)}) -> {source(function.returns)}"


class Package:
    def __init__(self, directory: Path) -> None:
        files = [*directory.glob("*.py"), *directory.glob("*.pyi")]
        self.modules = {file.stem: ast.parse(file.read_bytes()).body for file in files}
        self.exports: list[str] = []
        for node in self.modules["__init__"]:
            if isinstance(node, ast.Assign) and "__all__" in assigned(node):
                self.exports = ast.literal_eval(node.value)

    def find(self, module: str, name: str) -> tuple[str, ast.stmt] | None:
        """The definition of a name and its module, following imports within the package."""
        for node in self.modules[module]:
            if isinstance(node, ast.ImportFrom) and node.level == 1 and node.module:
                for alias in node.names:
                    if (alias.asname or alias.name) == name:
                        return self.find(node.module, alias.name)
            elif getattr(node, "name", None) == name or name in assigned(node):
                return module, node
        return None

    def class_facts(self, module: str, node: ast.ClassDef, overridden: set[str]) -> Iterator[str]:
        fields = []
        for member in node.body:
            if isinstance(member, Function):
                if is_public(member.name) and member.name not in overridden:
                    yield from function_facts(member)
                overridden.add(member.name)
                for target in (name for inner in ast.walk(member) for name in assigned(inner)):
                    if target.startswith("self.") and not target.startswith("self._"):
                        yield target.removeprefix("self.")
            for name in filter(is_public, assigned(member)):
                if isinstance(member, ast.AnnAssign):
                    fields.append(member)
                    yield f"{name}: {source(member.annotation)}"
                elif isinstance(member, ast.Assign):
                    yield f"{name}: = {source(member.value)}"
        bases = [source(base).partition("[")[0] for base in node.bases]
        if "NamedTuple" in bases:
            yield "unpacks to: " + ", ".join(source(field.target) for field in fields)
        elif any("dataclass" in source(decorator) for decorator in node.decorator_list):
            yield "requires: " + ", ".join(source(f.target) for f in fields if not f.value)
        for base in bases:
            found = self.find(module, base)
            if not found or base in self.exports:
                yield f"subclass of {base}"
            if found and isinstance(found[1], ast.ClassDef):
                yield from self.class_facts(found[0], found[1], overridden)

    def facts(self, module: str, node: ast.stmt) -> Iterator[str]:
        if isinstance(node, ast.ClassDef):
            yield from self.class_facts(module, node, set())
        elif isinstance(node, Function):
            yield from function_facts(node)


def main() -> None:
    package = Package(Path(sys.argv[1]))
    for name in [*package.exports, "__version__"]:
        if found := package.find("__init__", name):
            print(name, *package.facts(*found), sep="\n  ")


if __name__ == "__main__":
    main()
