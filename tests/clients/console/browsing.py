"""The object list with its toolbar, previews and ZIP downloads."""

import concurrent.futures
import gzip
import io
import json
import os
import socket
import zipfile

from cluster import BUCKET
from harness import check, find, same
from person import Person, keys, priced_region, put, read

SORTED_MAX = 5000


def names(person):
    return person.page.locator("tbody th a").all_inner_texts()


def sorting(case):
    """A folder is sorted across its pages. One that is too large says which names the order covers."""
    region = case.region("eu")
    sizes = {f"{number:03}": number * 37 % 120 for number in range(120)}
    for key, size in sizes.items():
        put(region, key, bytes(size))
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda number: put(region, f"big/{number:04}", b""), range(SORTED_MAX + 1)))
    put(region, "050", bytes(sizes["050"]))

    person = Person(case, region).as_operator().click(BUCKET)
    by_size = names(person.click("Size")) + names(person.click("Next page"))
    same(by_size, ["big/", *sorted(sizes, key=sizes.get, reverse=True)], "the largest first")
    same(names(person.click("Size"))[1], "000", "the smallest object")
    same(names(person.click("Last modified"))[1], "050", "the newest object")
    same(names(person.click("Name").click("Name"))[:3], ["big/", "119", "118"], "descending names")
    check("too large" not in person.text(), "a complete order is called partial")

    person.click("big/").click("Name").sees("covers only the 5,000 names from big/0000 to big/4999")
    same(names(person)[0], "4999", "the first name of the first group")
    same(names(person.click("Sort the next 5,000 names").sees("too large")), ["5000"], "the second group")


def toolbar(case):
    """New folder, Rename and Copy URL. A rename overwrites nothing, and spans several batches."""
    region = case.region("eu")
    for key in ("a b+c.txt", "taken", *(f"old/{number:03}" for number in range(101))):
        put(region, key, key.encode())
    person = Person(case, region, permissions=["clipboard-read"]).as_operator().click(BUCKET)
    check(person.find("Rename…").is_disabled(), "Rename is offered without a selection")

    person.field("a b+c.txt").check()
    person.find("Copy URL").click()
    url = person.sees("Copied").page.evaluate("navigator.clipboard.readText()")
    same(url, f"{region.endpoint.url}/{BUCKET}/a%20b%2Bc.txt", "the copied URL")

    person.click("Rename…").fill({"New name": "taken"}).click("Rename").sees("already in use")
    same(person.field("New name").input_value(), "taken", "the refused name")
    person.fill({"New name": "d.txt"}).click("Rename").sees("Renamed 1 object.")
    same([read(region, key) for key in ("d.txt", "taken")], [b"a b+c.txt", b"taken"], "the objects")

    person.field("old/").check()
    person.click("Rename…").fill({"New name": "new"}).find("Rename").click()
    person.sees("Renamed 101 objects.")

    person.page.get_by_text("New folder").click()
    person.fill({"Folder name": "empty"}).click("Create folder").sees("This folder is empty")
    same(keys(region), ["d.txt", "empty/", *(f"new/{number:03}" for number in range(101)), "taken"], "the bucket")


def previews(case):
    """Empty and gzip-encoded text have a preview, and other encodings say why they have none."""
    region = case.region("eu")
    person = Person(case, region).as_operator()
    long_text = b"first line\n" + os.urandom(400_000).hex().encode()

    for body, encoding, expected in (
        (b"", "identity", ["The object is empty"]),
        (gzip.compress(b"<b>plain</b> words"), "gzip", ["<b>plain</b> words"]),
        (gzip.compress(long_text), "gzip", ["first line", "the first 16.0 KiB"]),
        (gzip.compress(b"cut off")[:12], "gzip", ["not valid gzip"]),
        (b"\x0b\x01", "br", ["has no preview"]),
    ):
        region.s3.put_object(Bucket=BUCKET, Key="a.txt", Body=body, ContentEncoding=encoding)
        person.open("/object", bucket=BUCKET, key="a.txt")
        person.click("Preview").sees(*expected)


def zip_over_http_1_0(person):
    """Requests the ZIP as nginx does by default. HTTP/1.0 has no chunks that would reveal an abort."""
    address = person.region.nodes[0].http
    cookies = "; ".join(f"{cookie['name']}={cookie['value']}" for cookie in person.context.cookies())
    request = (
        f"POST /folder/zip?bucket={BUCKET} HTTP/1.0\r\nHost: {address}\r\nOrigin: {person.url}\r\n"
        f"Cookie: {cookies}\r\nContent-Length: 0\r\n\r\n"
    )
    with socket.create_connection(address.split(":"), timeout=60) as connection:
        connection.sendall(request.encode())
        head, body = connection.makefile("rb").read().split(b"\r\n\r\n", 1)

    status_line, *lines = head.decode().split("\r\n")
    headers = dict(line.lower().split(": ", 1) for line in lines)
    return int(status_line.split()[1]), int(headers["content-length"]), body


def broken_zip(case):
    """A ZIP with a denied or archived object is refused. One that fails later is shorter than its announced length."""
    region = priced_region(case)
    region.cli("bucket", "archive", BUCKET, "--allow")
    for key in ("a", "b", "größe/c"):
        put(region, key, bytes(2_000_000))
    person = Person(case, region).as_operator()

    status, length, body = zip_over_http_1_0(person)
    same((status, length), (200, len(body)), "the status and length of a complete ZIP")
    with zipfile.ZipFile(io.BytesIO(body)) as archive:
        same((archive.namelist(), archive.testzip()), (["a", "b", "größe/c"], None), "the complete ZIP")

    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/b"}
    region.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Statement": [denial]}))
    same(zip_over_http_1_0(person)[0], 403, "a ZIP with a denied object")
    region.s3.delete_bucket_policy(Bucket=BUCKET)

    region.cli("tier", "move", f"s3://{BUCKET}/b", "--to", "deep", "--wait")
    same(zip_over_http_1_0(person)[0], 409, "a ZIP with an archived object")

    region.s3.delete_object(Bucket=BUCKET, Key="b")
    case.expected_failures.extend(["has no blob at", "We encountered an internal error"])
    blobs = find(region.folder, "disk-1/blobs/w/**/@*")
    max(blobs, key=lambda path: path.stat().st_mtime_ns).unlink()
    _, length, body = zip_over_http_1_0(person)
    check(len(body) < length, "a ZIP that lacks a lost object looks complete")
