"""Makes the scripts of `tests/clients/node` runnable."""

import os
import shutil
from pathlib import Path

SCRIPTS = Path(__file__).parents[1] / "node"


def link_packages(folder: Path) -> None:
    """Node looks for packages in the folders above a file."""
    if not (link := folder / "node_modules").is_symlink():
        link.symlink_to(Path(os.environ["CARGO_TARGET_DIR"], "clients-node/node_modules"))


def copy_script(folder: Path, name: str) -> Path:
    link_packages(folder)
    return Path(shutil.copy(SCRIPTS / name, folder))
