"""Turns the words of a command line into targets to build and tests to run."""

import json
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from .areas import AREAS, filterset_of
from .paths import REPOSITORY

WORKSPACE = ("--workspace",)
# See the manifest of this package.
FEATURES_OF_THE_PROGRAM = ("--package", "pyralog-tools")
# The tests of these packages start the program, which cargo builds only for its own tests.
USERS_OF_THE_PROGRAM = {"pyralog-tests", "pyralog-examples"}


@dataclass(frozen=True)
class Selection:
    """Arguments for cargo, and a filterset of nextest."""

    targets: tuple[str, ...] = WORKSPACE
    filterset: str = "all()"


def select(words: list[str]) -> Selection:
    """An area or a path may come first. All other words are parts of the names of tests."""
    scope, names = Selection(), words
    if words and words[0] in AREAS:
        scope, names = Selection(filterset=filterset_of(words[0])), words[1:]
    elif words and "/" in words[0]:
        scope, names = of_path((REPOSITORY / words[0]).resolve()), words[1:]
    for name in names:
        if not re.fullmatch(r"[\w:-]+", name):
            raise SystemExit(f"'{name}' cannot be a part of the name of a test; see --help")
    by_name = " | ".join(f"test({name.replace('-', '_')})" for name in names) or "all()"
    return Selection(scope.targets, f"({scope.filterset}) & ({by_name})")


def of_path(path: Path) -> Selection:
    """The tests of the crate around a path. Below `src` or `tests`, only those of that folder."""
    command = ["cargo", "metadata", "--no-deps", "--format-version=1"]
    packages = json.loads(subprocess.check_output(command))["packages"]
    crates = {Path(package["manifest_path"]).parent: package for package in packages}
    folder = next((one for one in [path, *path.parents] if one in crates), None)
    if folder is None or not path.exists():
        raise SystemExit(f"{path} is not in a crate; an example is storage/log")
    name, part = crates[folder]["name"], folder.joinpath(*path.relative_to(folder).parts[:1])
    targets = [
        "--lib" if target["kind"] == ["lib"] else f"--test={target['name']}"
        for target in crates[folder]["targets"]
        if target["test"] and Path(target["src_path"]).is_relative_to(part)
    ]
    if not targets:
        raise SystemExit(f"{part} has no tests of its own; the areas are {', '.join(AREAS)}")
    if name in USERS_OF_THE_PROGRAM:
        targets += ["--package=pyralog", "--test=cli"]
    return Selection((*FEATURES_OF_THE_PROGRAM, f"--package={name}", *targets), f"package(={name})")
