#!/usr/bin/env python3
"""Generates atoll/blocking.py from atoll/aio.py. It needs ruff in the PATH.

It removes `async` and `await`, and applies NAMES and PHRASES. Then ruff repairs the imports and
formats the result. unasync replaces only single tokens, which does not cover PHRASES.
"""

import argparse
import ast
import io
import re
import subprocess
import sys
import tokenize
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent / "atoll"
SOURCE = PACKAGE / "aio.py"
TARGET = PACKAGE / "blocking.py"
COMMAND = "bindings/python/generate_blocking.py"
HEADER = f"# Generated from aio.py by `{COMMAND}`. Do not edit.\n"

# Whole words, also in docstrings, comments and quoted annotations.
NAMES = {
    "AsyncClient": "Client",
    "AsyncCodecKeyspace": "CodecKeyspace",
    "AsyncCodecTransaction": "CodecTransaction",
    "AsyncFeed": "Feed",
    "AsyncIterator": "Iterator",
    "AsyncKeyspace": "Keyspace",
    "AsyncTransaction": "Transaction",
    "__aenter__": "__enter__",
    "__aexit__": "__exit__",
    "asynccontextmanager": "contextmanager",
    "connect_async": "connect",
}

# Regular expressions and their replacements.
PHRASES = {
    r"from \. import _loop\n": "",
    r"\b_loop\.run\(\s*([\w.]+),\s*": r"\1.run(",
    r"from asyncio import sleep": "from time import sleep",
    r"\bAwaitable, ": "",
    r"\bAwaitable\[(\w+)\]": r"\1",
    r"The asyncio client": "The blocking client",
    r"among event loops": "among threads",
}

# What the tables above missed, in code or in prose.
UNTRANSLATED = re.compile(
    r"(?i:async|await|coroutine|event\s+loop)|\b_loop\b|\b_*a(?:iter|next|close|closing)_*\b"
)


class GenerationError(Exception):
    """The blocking client cannot be generated. The message says what to do."""


def remove_keywords(source: str) -> str:
    """Removes `async` and `await` from the code, but not from strings and comments."""
    lines = io.StringIO(source).readlines()
    tokens = list(tokenize.generate_tokens(io.StringIO(source).readline))
    # Backwards, so that the columns of the remaining tokens stay valid.
    for token in reversed(tokens):
        if token.type == tokenize.NAME and token.string in ("async", "await"):
            row, start = token.start
            line = lines[row - 1]
            lines[row - 1] = line[:start] + line[token.end[1] :].lstrip(" ")
    return "".join(lines)


def translate(source: str) -> str:
    """Returns the blocking form of asynchronous code, unformatted."""
    text = re.sub(r"\w+", lambda word: NAMES.get(word[0], word[0]), remove_keywords(source))
    for pattern, replacement in PHRASES.items():
        text = re.sub(pattern, replacement, text)
    if found := UNTRANSLATED.search(text):
        line = text.split("\n")[text.count("\n", 0, found.start())].strip()
        raise GenerationError(
            f"cannot translate `{line}` in {SOURCE.name}; "
            f"reword it, or extend NAMES or PHRASES in {COMMAND}"
        )
    return text


def ruff(text: str, *arguments: str) -> str:
    """Filters text through ruff, with the settings that apply to the generated file."""
    command = ["ruff", *arguments, "--quiet", "--stdin-filename", str(TARGET)]
    try:
        result = subprocess.run(
            command, input=text, capture_output=True, cwd=PACKAGE, encoding="utf-8", check=False
        )
    except FileNotFoundError:
        raise GenerationError("ruff is not in the PATH; run `pip install ruff`") from None
    if result.returncode != 0:
        raise GenerationError(f"ruff rejects the translation of {SOURCE.name}:\n{result.stderr}")
    return result.stdout


def generate(source: str) -> str:
    """Returns the text of blocking.py for the text of aio.py."""
    try:
        ast.parse(source, SOURCE.name)
    except SyntaxError as error:
        raise GenerationError(f"{SOURCE.name} is not valid Python: {error}") from None
    # I001 sorts the renamed imports. UP028 turns a loop that only yields into `yield from`.
    fixed = ruff(translate(source), "check", "--select=I001,UP028", "--fix", "--unsafe-fixes")
    return ruff(HEADER + fixed, "format")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--check", action="store_true", help="write nothing, and fail if blocking.py is stale"
    )
    arguments = parser.parse_args()
    try:
        generated = generate(SOURCE.read_text(encoding="utf-8")).encode()
    except GenerationError as error:
        sys.exit(f"error: {error}")
    if not arguments.check:
        TARGET.write_bytes(generated)
    elif not TARGET.exists() or TARGET.read_bytes() != generated:
        sys.exit(
            f"error: {TARGET} is stale; make any change in {SOURCE.name}, then run `{COMMAND}`"
        )


if __name__ == "__main__":
    main()
