#!/usr/bin/env python3
"""Checks that the repository is ready for a tag, and prints the notes of that release.

    bin/package/release_notes.py v0.5.0 https://github.com/OWNER/pyralog

The notes are the section of the version in CHANGELOG.md, with links to the files of the tag.
"""

import argparse
import re
import sys
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


def find_all(pattern: str, path: str) -> list[str]:
    """The matches of a pattern in a file of the repository."""
    text = (REPOSITORY / path).read_text(encoding="utf-8")
    return re.findall(pattern, text, re.MULTILINE | re.DOTALL)


def main() -> None:
    """Prints the notes, or exits with the first mismatch."""
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("tag", help="v and the version")
    parser.add_argument("url", help="the web address of the repository")
    arguments = parser.parse_args()
    [version] = find_all(r'^\[workspace\.package\].*?^version = "(.*?)"', "Cargo.toml")
    if arguments.tag != f"v{version}":
        sys.exit(f"the tag is {arguments.tag}, but Cargo.toml has the version {version}")
    if set(find_all(r"image: pyralog:(\S+)", "bin/package/kubernetes.yaml")) != {version}:
        sys.exit(f"all images in bin/package/kubernetes.yaml must be pyralog:{version}")
    sections = find_all(rf"^## {re.escape(version)}\n(.*?)(?=^## |\Z)", "CHANGELOG.md")
    if not sections:
        sys.exit(f"CHANGELOG.md lacks the heading '## {version}'")
    notes = sections[0].strip().replace("](#", "](CHANGELOG.md#")
    print(re.sub(r"\]\((?!\w+://)", f"]({arguments.url}/blob/{arguments.tag}/", notes))


if __name__ == "__main__":
    main()
