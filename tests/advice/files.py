"""Writes objects as the logs and inventories that owners have, and reads tables back into objects."""

import collections
import csv
import datetime
import json
import math
import time
import urllib.parse

from prices import DAY, Object, midnight_from

START = 20_089 * DAY
END = START + 365 * DAY
PRIVATE = "10.1.2.3"
TRANSITIONS = {"STANDARD_IA": "S3.TRANSITION_SIA.OBJECT", "GLACIER_IR": "S3.TRANSITION_GIR.OBJECT"}

# A line of a log. An operation with a dot is named as in S3's access log, and can be written only there.
Event = collections.namedtuple("Event", "at bucket key operation size sent address query", defaults=(0, PRIVATE, ""))


def stamp(at, form="%Y-%m-%dT%H:%M:%SZ"):
    return time.strftime(form, time.gmtime(at))


def seconds(text):
    return int(float(text)) if text.replace(".", "").isdigit() else int(datetime.datetime.fromisoformat(text).timestamp())


def events(objects, start=START, end=END):
    """What clients did to the objects in this time, in order."""
    found = []
    for item in objects:
        own = [(item.born, "PUT", 0)] + [(at, "GET", sent) for at, sent in item.reads] + [(item.ended, "DELETE", 0)]
        found += [Event(at, item.bucket, item.key, operation, item.size, sent) for at, operation, sent in own if start <= at < end]
    return sorted(found, key=lambda event: event.at)


def span(log):
    """The time that is priced: from the first line to the midnight after the last."""
    return min(event.at for event in log), midnight_from(max(event.at for event in log) + 1)


def table(log):
    number = lambda value, is_told: value if is_told and value is not None else ""
    lines = (
        f"{e.at},{e.bucket},{cell(e.key)},{e.operation},{number(e.size, e.operation != 'DELETE')},{number(e.sent, e.operation == 'GET')}\n"
        for e in log
    )
    return "timestamp,bucket,key,operation,size,bytes\n" + "".join(lines)


def cell(text):
    return '"' + text.replace('"', '""') + '"' if any(sign in text for sign in ',"\n') else text


def access_log(log):
    lines = []
    for number, e in enumerate(log):
        operation = e.operation if "." in e.operation else f"REST.{e.operation}.OBJECT"
        verb, key = operation.split(".")[1], urllib.parse.quote(e.key)
        request = f'"{verb} /{key}{e.query} HTTP/1.1" {204 if verb == "DELETE" else 200} -'
        who, request = ("- AmazonS3", '"-" - -') if operation.startswith("S3.") else (f"{e.address} owner", request)
        when = stamp(e.at, "%d/%b/%Y:%H:%M:%S +0000")
        sizes = f"{e.sent or '-'} {e.size or '-'}"
        lines.append(f'owner {e.bucket} [{when}] {who} {number:016X} {operation} {key or "-"} {request} {sizes} 9 8 "-" "sdk" -\n')
    return "".join(lines)


def cloudtrail(log):
    records = [
        {
            "eventVersion": "1.09", "eventTime": stamp(e.at), "eventSource": "s3.amazonaws.com", "requestID": f"R{number}",
            "eventName": f"{e.operation.title()}Object", "sourceIPAddress": e.address,
            "requestParameters": {"bucketName": e.bucket, "key": e.key},
            "additionalEventData": {"bytesTransferredIn": e.size if e.operation == "PUT" else 0, "bytesTransferredOut": e.sent},
        }
        for number, e in enumerate(log)
    ]
    return json.dumps({"Records": records})


def cloudwatch(log):
    records = (
        {
            "bucket_name": e.bucket, "request_time": stamp(e.at), "request_id": f"R{number}", "operation": f"REST.{e.operation}.OBJECT",
            "key_name": e.key, "request_uri": f"{e.operation} /{e.bucket}/{e.key} HTTP/1.1", "http_status": 200,
            "object_size": e.size, "bytes_sent_size": e.sent,
        }
        for number, e in enumerate(log)
    )
    return "".join(json.dumps(record) + "\n" for record in records)


def inventory(book, objects, at, lifecycle):
    """The objects that exist just before this time, each in the class where it is then."""
    lines = ["Bucket,Key,Size,LastModifiedDate,StorageClass\n"]
    for item in objects:
        for tier, arrived, left in lifecycle.stays(book, item):
            if arrived < at <= left:
                lines.append(f"{item.bucket},{urllib.parse.quote(item.key)},{item.size},{stamp(item.born)},{tier.name}\n")
    return "".join(lines)


def transitions(book, objects, start, end, lifecycle):
    """The lines in which S3's access log tells what the rules moved."""
    moves = ((item, tier, at) for item in objects for tier, at, _ in lifecycle.stays(book, item)[1:])
    return [Event(at, item.bucket, item.key, TRANSITIONS[tier.name], item.size) for item, tier, at in moves if start <= at < end]


def read_table(path):
    """The lines of a table in order. Sizes and bytes that it leaves out are `None`."""
    number = lambda text: int(text) if text else None
    with open(path, newline="", encoding="utf-8") as file:
        log = [
            Event(seconds(row["timestamp"]), row["bucket"], row["key"], row["operation"], number(row["size"]), number(row["bytes"]))
            for row in csv.DictReader(file)
        ]
    return sorted(log, key=lambda event: event.at)


def read_inventory(path):
    """S3 Inventory writes keys as they are in a URL."""
    key = lambda row: urllib.parse.unquote_plus(row["Key"])
    with open(path, newline="", encoding="utf-8") as file:
        return [
            Object(row["Bucket"], key(row), int(row["Size"]), seconds(row["LastModifiedDate"]), storage_class=row.get("StorageClass"))
            for row in csv.DictReader(file)
        ]


def objects_of(log, listed=()):
    """The objects that a log tells of, and those of an inventory. One that neither dates counts as made just before the log."""
    first_put = {}
    for e in log:
        if e.operation == "PUT":
            first_put.setdefault((e.bucket, e.key), e.at)
    alive = {(item.bucket, item.key): item for item in listed if item.born < first_put.get((item.bucket, item.key), math.inf)}
    found, deleted = list(alive.values()), set()
    for e in log:
        name = e.bucket, e.key
        if e.operation in ("PUT", "DELETE") and name in alive:
            alive.pop(name).ended = e.at
            deleted.add(name)
        if e.operation == "PUT" or (e.operation == "GET" and name not in alive):
            born = e.at if e.operation == "PUT" or name in deleted else log[0].at - 1
            alive[name] = Object(e.bucket, e.key, e.size or e.sent or 0, born)
            found.append(alive[name])
        if e.operation == "GET":
            item = alive[name]
            item.born = min(item.born, e.at)
            item.reads.append((e.at, item.size if e.sent is None else e.sent))
    return found
