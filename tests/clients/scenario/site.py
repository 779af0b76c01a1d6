"""What a scenario gets."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Site:
    """The program under test, and the folder for all files of a scenario."""

    binary: str
    folder: Path
