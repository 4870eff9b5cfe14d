"""Paginated listings, and the entries that AWS S3 would return for them."""

import functools
import typing

# Some stores return the same page forever.
PAGES_MAX = 20


class Listing(typing.NamedTuple):
    operation: str
    prefix: str
    delimiter: str
    page_size: int

    def entries(self, bucket, call=lambda action: action()):
        """The keys with their sizes, and the common prefixes with the size 0. `call` runs each request."""
        request = {"Bucket": bucket.name, "Prefix": self.prefix, "MaxKeys": self.page_size}
        if self.delimiter:
            request["Delimiter"] = self.delimiter

        entries = []
        for _ in range(PAGES_MAX):
            page = call(functools.partial(getattr(bucket.s3, self.operation), **request))
            entries += [(entry["Key"], entry["Size"]) for entry in page.get("Contents", [])]
            entries += [(entry["Prefix"], 0) for entry in page.get("CommonPrefixes", [])]
            if not page["IsTruncated"]:
                break

            if self.operation == "list_objects":
                request["Marker"] = page.get("NextMarker") or page["Contents"][-1]["Key"]
            else:
                request["ContinuationToken"] = page["NextContinuationToken"]
        return entries

    def expected(self, contents):
        entries = set()
        for key, body in contents.items():
            if key.startswith(self.prefix):
                end = key.find(self.delimiter, len(self.prefix)) if self.delimiter else -1
                entries.add((key, len(body)) if end < 0 else (key[: end + 1], 0))
        return sorted(entries)

    def flaws(self):
        """The names of the differences in `differences.py` that can affect this listing."""
        names = set()
        if self.operation == "list_objects" and self.page_size < 1000:
            names.add("v1-markers")
        if self.prefix and self.delimiter:
            names.add("prefix-pagination")
        return names


LISTINGS = [
    Listing(operation, *request)
    for operation in ("list_objects", "list_objects_v2")
    for request in (("", "", 7), ("", "/", 2), ("docs", "/", 1), ("odd/a", "", 1000))
]
