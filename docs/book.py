"""An mdBook preprocessor for links that leave docs/.

Linked Markdown pages are appended to the book. Links to other files become their paths.
"""

import json
import os
import re
import sys
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
LINK = re.compile(r"\[([^\[\]]*)\]\(([^)#:\s]+)(#[^)]*)?\)")


def book_path(file: Path) -> Path:
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS)
    return "repository" / file.relative_to(ROOT)


def rewrite(text: str, page: Path, appendix: list[Path]) -> str:
    """Rewrites the links of a page, and adds the outside pages that it links to `appendix`."""

    def replace(link: re.Match[str]) -> str:
        target = (page.parent / link[2]).resolve()
        if not target.exists():
            return link[0]
        outside = not target.is_relative_to(DOCS)
        if target.is_dir() or (outside and target.suffix != ".md"):
            path = f"`{target.relative_to(ROOT)}`"
            return path if link[1].startswith("`") else f"{link[1]} ({path})"
        if outside and target not in appendix:
            appendix.append(target)
        relative = os.path.relpath(book_path(target), book_path(page).parent)
        return f"[{link[1]}]({relative}{link[3] or ''})"

    return LINK.sub(replace, text)


def visit(items: list[Any], appendix: list[Path]) -> None:
    for item in items:
        if "Chapter" in item:
            chapter = item["Chapter"]
            chapter["content"] = rewrite(chapter["content"], DOCS / chapter["path"], appendix)
            visit(chapter["sub_items"], appendix)


def main() -> None:
    _, book = json.load(sys.stdin)
    appendix: list[Path] = []
    visit(book["items"], appendix)
    # The list grows during the loop, because these pages have links too.
    texts = {page: rewrite(page.read_text("utf-8"), page, appendix) for page in appendix}
    book["items"].append({"PartTitle": "Elsewhere in the repository"})
    for page, text in sorted(texts.items()):
        chapter = {
            "name": str(page.relative_to(ROOT)),
            "content": text,
            "path": str(book_path(page)),
            "sub_items": [],
            "parent_names": [],
        }
        book["items"].append({"Chapter": chapter})
    json.dump(book, sys.stdout)


if __name__ == "__main__" and sys.argv[1:2] != ["supports"]:
    main()
