"""Cases that compare what clients get through a cluster with what the store itself answers."""

import email.utils
import random
import re
import time

import stores
from case import each, equal
from harness import check
from stores import HERE, THERE, send

KEYS = [
    "plain", "empty", "a/", "a/b", "a//b", "a/b/c", "/lead", "d/../x", "d/./y", "dot./..x", "a b+c", "a%2Fb", "ä/日本語", "q?x=1&y#z", "<&>'\"",
    "tab\there", "back\\slash", " edge ", "semi;colon=*", "k" * 1024,
]
PREFIXES = ["", "a", "a/", "a//", "/", "d/../", "ä", "a b", "<", "nothing"]
# What is about the connection or the request, and what only a node tells of its own log.
OWN_HEADERS = re.compile(r"date|server|connection|transfer-encoding|vary|x-amz-(request-id|id-2|bucket-region)|x-amzn-.*|x-vaultaire-.*|access-control-.*")


def fill(store, dice):
    """Returns what requests may name: versions and uploads by their keys, and ETags."""
    s3, versions, uploads, etags = store.s3, {}, {}, ['"0"', "*"]
    s3.put_bucket_versioning(Bucket=THERE, VersioningConfiguration={"Status": "Enabled"})
    for key in KEYS * 2:
        headers = {"x-amz-meta-of": "a test", "content-type": "text/x-test", "cache-control": "no-cache", "x-amz-tagging": "a=b"}
        answer = send(store.endpoint, "PUT", THERE, key, headers=headers, body=b"" if key == "empty" else dice.randbytes(dice.randrange(1, 3000)))
        # moto has no way to some keys, and that is compared too.
        if answer.status == 200:
            versions.setdefault(key, []).append(answer.headers["x-amz-version-id"])
            etags.append(answer.headers["etag"])
    check(len(versions) >= len(KEYS) - 2, f"the store took only {list(versions)}")
    versions["plain"].append(s3.delete_object(Bucket=THERE, Key="plain")["VersionId"])
    for key in ("a/b", "a b+c"):
        uploads[key] = s3.create_multipart_upload(Bucket=THERE, Key=key)["UploadId"]
        s3.upload_part(Bucket=THERE, Key=key, UploadId=uploads[key], PartNumber=1, Body=b"part")
    return versions, uploads, etags


def some(dice, chance, **choices):
    return {name.replace("_", "-"): dice.choice(values) for name, values in choices.items() if dice.random() < chance}


def read_of_object(dice, versions, uploads, etags):
    key = dice.choice([*KEYS, "missing"])
    # Vaultaire, like AWS, ignores an If-Modified-Since beyond the permitted clock skew.
    dates = [email.utils.formatdate(time.time() + shift, usegmt=True) for shift in (-9000, 600)]
    headers = some(
        dice, 0.15, range=["bytes=0-0", "bytes=5-", "bytes=-7", "bytes=2-9999", "bytes=9999-", "bytes=9-2"], if_match=etags, if_none_match=etags,
        if_modified_since=dates, if_unmodified_since=dates, x_amz_checksum_mode=["ENABLED"],
    )
    query = some(dice, 0.15, versionId=[*versions.get(key, []), "null"], partNumber=["1", "2"], response_content_type=["a/b; c=d"])
    kind = dice.random()
    if kind < 0.1:
        return "GET", key, {"tagging": ""}, {}
    if kind < 0.15:
        return "GET", key, {"attributes": ""}, {"x-amz-object-attributes": "ETag,ObjectSize"}
    if kind < 0.2:
        key = dice.choice(list(uploads))
        return "GET", key, {"uploadId": uploads[key], **some(dice, 0.3, max_parts=["1"], part_number_marker=["0", "1"])}, {}
    return dice.choice(["GET", "GET", "HEAD"]), key, query, headers


def listing(dice):
    query = some(dice, 0.4, prefix=PREFIXES, delimiter=["/", "b", " ", "//"], encoding_type=["url"])
    kind, counts = dice.randrange(4), ["0", "1", "3", "1000"]
    of_kind = [
        lambda: some(dice, 0.4, marker=KEYS, max_keys=counts),
        lambda: {"list-type": "2", **some(dice, 0.4, start_after=KEYS, fetch_owner=["true"], max_keys=counts, continuation_token=["nonsense"])},
        lambda: {"versions": "", **some(dice, 0.4, key_marker=KEYS, max_keys=counts)},
        lambda: {"uploads": "", **some(dice, 0.4, key_marker=KEYS, max_uploads=counts)},
    ]
    return "GET", "", {**query, **of_kind[kind]()}, {}


def comparable(answer, bucket, is_listing, has_code):
    """An answer without request ids and dates. A fault of the store is a 503 here."""
    if answer.status >= 500 and answer.status != 501:
        return "a fault"
    headers = {name: value for name, value in answer.headers.items() if not OWN_HEADERS.fullmatch(name)}
    if answer.status >= 400:
        texts = [re.findall(f"<{name}>(.*?)<".encode(), answer.body) for name in ("Code", "Message") if has_code]
        return answer.status, texts, {name: value for name, value in headers.items() if name.startswith("x-amz-")}
    if is_listing or answer.status == 304:
        headers.pop("content-length", None)
    return answer.status, headers, re.sub(f"<(Name|Bucket)>{bucket}<".encode(), rb"<\1><", answer.body)


def compare(case, store):
    dice = random.Random(case.args.seed)
    named, here, statuses = fill(store, dice), stores.front(case, store.endpoint, "read-only"), set()
    for _ in range(case.args.requests):
        method, key, query, headers = listing(dice) if dice.random() < 0.3 else read_of_object(dice, *named)
        while True:
            there, through = (send(side.endpoint, method, bucket, key, query, headers) for side, bucket in ((store, THERE), (here, HERE)))
            # Some errors of moto are plain text.
            kind = (not key or "uploadId" in query, b"<Code>" in there.body)
            equal(comparable(through, HERE, *kind), comparable(there, THERE, *kind), f"{method} {key[:40]!r} {query} {headers}")
            statuses.add(there.status)
            if not (token := re.search(rb"<NextContinuationToken>(.+?)<", there.body)) or dice.random() < 0.5:
                break
            query = {**query, "continuation-token": token.group(1).decode()}
    check(statuses >= {200, 206, 404, 412}, f"the requests have met only {statuses}")


def like_a_node(case):
    """Random reads and lists get the answers of the store, which is another node."""
    compare(case, stores.node(case))


def like_moto(case):
    """The same with moto as the store."""
    compare(case, stores.moto(case))


def freshness(case):
    """What was written or deleted at the store is seen through the cluster at once."""
    store = stores.node(case)
    here = stores.front(case, store.endpoint, "read-only")

    def change_and_look(key):
        dice = random.Random(f"{case.args.seed}{key}")
        for _ in range(case.args.requests // 8):
            body = dice.randbytes(9) if dice.random() < 0.6 else None
            written = send(store.endpoint, "PUT" if body else "DELETE", THERE, key, body=body or b"")
            check(written.status < 300, f"the store answers {written}")
            read, listed = send(here.endpoint, "GET", HERE, key), send(here.endpoint, "GET", HERE, query={"list-type": "2", "prefix": key})
            equal((read.status, read.body if body else None), (200 if body else 404, body), f"{key} after a change")
            etags = re.findall(rb"<ETag>.*?([0-9a-f]{32})", listed.body)
            equal((listed.status, etags), (200, [written.headers["etag"].strip('"').encode()] if body else []), f"the list of {key}")

    each(change_and_look, "abcdefgh")
