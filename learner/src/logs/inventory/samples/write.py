"""Writes the Parquet files of the tests with pyarrow, so that no library reads only its own files."""

from datetime import datetime, timezone
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

HERE = Path(__file__).parent
MARCH = datetime(2024, 3, 4, 5, 6, 7, tzinfo=timezone.utc)
JUNE = datetime(2024, 6, 1, tzinfo=timezone.utc)


def write(name, table, **options):
    pq.write_table(table, HERE / name, store_schema=False, write_statistics=False, **options)


def amazon(unit):
    schema = pa.schema([
        pa.field("bucket", pa.string(), nullable=False),
        pa.field("key", pa.string(), nullable=False),
        ("is_latest", pa.bool_()),
        ("is_delete_marker", pa.bool_()),
        ("size", pa.int64()),
        ("last_modified_date", pa.timestamp(unit, "UTC")),
        ("e_tag", pa.string()),
        ("storage_class", pa.string()),
    ])
    rows = [
        ("photos", "gone", True, True, None, JUNE, None, None),
        ("photos", "a+b%20ü", True, False, 300_000_000_000, MARCH, "e", "GLACIER_IR"),
        ("photos", "gone", False, False, 7, MARCH, "e", "STANDARD"),
    ]
    return pa.table(list(zip(*rows)), schema=schema)


write("amazon-ms.parquet", amazon("ms"), compression="snappy")
write("amazon-us.parquet", amazon("us"), compression="gzip", row_group_size=2)
write("amazon-ns.parquet", amazon("ns"), compression="none", data_page_version="2.0")
write("amazon-int96.parquet", amazon("ns"), use_deprecated_int96_timestamps=True)
write("amazon-zstd.parquet", amazon("ms"), compression="zstd")

# More rows than a batch has, with nulls at places that no batch begins with.
COUNT = 10_000
write("many.parquet", pa.table({
    "bucket": ["b"] * COUNT,
    "key": [f"k{row % 7}" for row in range(COUNT)],
    "size": [row % 7 for row in range(COUNT)],
    "storage_class": [None if row % 7 == 3 else "GLACIER" for row in range(COUNT)],
}), compression="gzip", row_group_size=9_000)

# Times as bare milliseconds, and a map between the columns that are read.
write("azure.parquet", pa.table({
    "Name": ["photos/raw", "photos/raw/a", "photos/raw/b"],
    "Metadata": pa.array([[("a", "b"), ("c", "d")], [], None], pa.map_(pa.string(), pa.string())),
    "Last-Modified": [int(MARCH.timestamp()) * 1000] * 3,
    "Content-Length": [0, 5, 6],
    "AccessTier": [None, "Hot", "Cool"],
    "AccessTierChangeTime": [None, 0, int(JUNE.timestamp()) * 1000],
    "hdi_isfolder": [True, None, False],
}))

write("google.parquet", pa.table({
    "project": ["123"] * 2,
    "bucket": ["photos"] * 2,
    "name": ["a", "a"],
    "size": [5, 6],
    "timeCreated": [MARCH, MARCH],
    "timeDeleted": [None, JUNE],
    "storageClass": ["NEARLINE", "REGIONAL"],
    "timeStorageClassUpdated": [JUNE, MARCH],
}))
