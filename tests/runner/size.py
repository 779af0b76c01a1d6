"""Prints the lines of production code, without blanks and comments, and the words of the manual."""

import re
from collections import Counter
from pathlib import Path

from .paths import REPOSITORY

FOLDERS = ["storage", "actors", "supervisors", "bin"]
# The attribute of a module that only tests use, and the name of that module if it is a file.
TEST_FILE = re.compile(r"^#\[cfg\(test\)\]\n(?:#.*\n)*(?:pub\S* )?mod (\w+);\n", re.MULTILINE)
INLINE_TESTS = re.compile(r"^#\[cfg\(test\)\]\n(?:#.*\n)*mod \w+ \{\n(?:.*\n)*?\}$", re.MULTILINE)


def code_lines(module: Path, folder: Path) -> int:
    """The lines of a module and of those below it, whose files are in `folder`."""
    text = TEST_FILE.sub("", INLINE_TESTS.sub("", module.read_text()))
    lines = [
        line for line in map(str.strip, text.splitlines()) if line and not line.startswith("//")
    ]
    children = re.findall(r"^(?:pub\S* )?mod (\w+);", text, re.MULTILINE)
    return len(lines) + sum(code_lines(folder / f"{name}.rs", folder / name) for name in children)


def main() -> None:
    lines: Counter[str] = Counter()
    for folder in FOLDERS:
        for root in (REPOSITORY / folder).glob("*/src/*.rs"):
            if root.stem in ("lib", "main"):
                lines[folder] += code_lines(root, root.parent)
        print(f"{lines[folder]:8,} lines of Rust in {folder}")
    print(f"{lines.total():8,} lines of production code")
    pages = [*REPOSITORY.glob("*.md"), *REPOSITORY.glob("docs/*.md")]
    print(f"{sum(len(page.read_text().split()) for page in pages):8,} words in the manual")


if __name__ == "__main__":
    main()
