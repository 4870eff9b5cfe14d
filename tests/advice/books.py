"""Reads the figures of a price book, which are all that the calculation here shares with the program."""

import dataclasses
import functools
import os
import tomllib

FOLDER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "proto", "src", "prices", "books")
AMAZON, AZURE, GOOGLE = "aws-us-east-1", "azure-eastus", "gcs-us-central1"
GB = 1 << 30
# The providers' rules move objects only to the right. No name has two places among the classes of one provider.
WARM_TO_COLD = (
    "STANDARD Hot STANDARD_IA Cool NEARLINE INTELLIGENT_TIERING AUTOCLASS GLACIER_IR Cold COLDLINE GLACIER DEEP_ARCHIVE Archive ARCHIVE"
).split()


def one_request(table, kind):
    return float(table[f"{kind}_1000"]) / 1000 if f"{kind}_1000" in table else float(table[f"{kind}_10000"]) / 10_000


class Tier:
    """A storage class. Prices are dollars for one request, one byte, or one byte and month."""

    def __init__(self, table, hot_table):
        self.table = table
        self.name = table["name"]
        self.coldness = WARM_TO_COLD.index(self.name)
        self.storage, self.hot_storage = (float(each["storage_gb_month"]) / GB for each in (table, hot_table))
        self.put, self.get, self.transition = (one_request(table, kind) for kind in ("put", "get", "transition"))
        self.retrieval = float(table["retrieval_gb"]) / GB
        self.stay_days = table["stay_days_min"]
        self.restore, self.native = table.get("restore"), table.get("native")

    def month(self, size):
        """What storing an object costs a month, with the minimum size and with what an archive adds to each object."""
        billed = max(size, self.table["billed_bytes_min"]) + self.table.get("overhead_bytes", 0)
        return billed * self.storage + self.table.get("overhead_hot_bytes", 0) * self.hot_storage

    def read(self, size):
        return self.get + size * self.retrieval

    def restoring(self, size):
        return one_request(self.restore, "request") + size * float(self.restore["retrieval_gb"]) / GB


@dataclasses.dataclass
class Book:
    name: str
    tiers: dict
    hot: Tier
    internet: float


@functools.cache
def book(name):
    with open(os.path.join(FOLDER, f"{name}.toml"), "rb") as file:
        found = tomllib.load(file)
    hot = next(table for table in found["tier"] if table["name"] == found["hot"])
    tiers = {table["name"]: Tier(table, hot) for table in found["tier"]}
    internet = next(float(table["gb"]) for table in found["egress"] if table["to"] == "internet") / GB
    return Book(name, tiers, tiers[found["hot"]], internet)
