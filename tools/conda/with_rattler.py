"""Creates an environment of conda-forge packages on a machine without a conda client.

Usage: with_rattler.py SPECS PREFIX CACHE
"""

import asyncio
import sys
from pathlib import Path

from rattler import Gateway, VirtualPackage, install, solve


async def create(specs: Path, prefix: Path, cache: Path) -> None:
    """Installs the packages that `specs` lists, one per line, into `prefix`."""
    lines = specs.read_text(encoding="utf-8").splitlines()
    records = await solve(
        ["conda-forge"],
        [line for line in lines if line and not line.startswith("#")],
        gateway=Gateway(cache_dir=cache),
        virtual_packages=VirtualPackage.detect(),
    )
    await install(records, prefix, cache_dir=cache, show_progress=False)


if __name__ == "__main__":
    asyncio.run(create(Path(sys.argv[1]), Path(sys.argv[2]), Path(sys.argv[3])))
