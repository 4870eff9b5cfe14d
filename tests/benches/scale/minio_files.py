"""Fills MinIO's drives by copying files, because a million PUTs would take hours.

MinIO has no index. A small object is one file `KEY/xl.meta` on each drive, which holds the data but not the key.
"""

import pathlib
from collections.abc import Iterable

# Objects that MinIO has written itself. They differ in the drive that holds the parity.
ORIGINALS = 1000

MASK = (1 << 64) - 1


def key(number: int) -> str:
    """The name that `vaultaire-load --scattered` gives an object. With other names, its GETs would fail."""
    bits = (number + 0x9E3779B97F4A7C15) & MASK
    bits = ((bits ^ (bits >> 30)) * 0xBF58476D1CE4E5B9) & MASK
    bits = ((bits ^ (bits >> 27)) * 0x94D049BB133111EB) & MASK
    bits ^= bits >> 31
    return f"load/{bits % 256:02x}/{bits >> 32:08x}-{number}.bin"


def copy_objects(bucket: pathlib.Path, numbers: Iterable[int]) -> None:
    """`bucket` is the bucket's folder on one drive."""
    originals = [(bucket / key(number) / "xl.meta").read_bytes() for number in range(ORIGINALS)]

    for number in numbers:
        folder = bucket / key(number)
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "xl.meta").write_bytes(originals[number % ORIGINALS])
