"""A folder as the bucket."""

import os
from pathlib import Path

from scenario.store import BUCKET, PREFIX


class Folder:
    def __init__(self, folder: Path) -> None:
        self.root = folder / BUCKET
        (self.root / PREFIX).mkdir(parents=True)

    def settings(self, node: str) -> dict[str, str]:
        return {"tier_url": f"file://{self.root / PREFIX}"}

    def names(self) -> list[str]:
        files = (Path(parent, name) for parent, _, names in os.walk(self.root) for name in names)
        return [str(file.relative_to(self.root)) for file in files]
