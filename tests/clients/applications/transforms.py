"""What a function reads, how its results are split into ranges, and the limit on compilation."""

import gzip
import io
import os
import subprocess
import zlib

import zstandard
from boto3.s3.transfer import TransferConfig
from s3transfer.exceptions import S3DownloadFailedError

from case import client, equal, eventually, put, refused
from cluster import BUCKET
from functions import compiled
from harness import MIB, Endpoint, Failure, check

TEXT = b"card 4111\n" * 50
REDACTED = b"card ****\n" * 50

# Like Go's runtime, it always reads the clock and randomness. Its argument says what it prints.
VARYING = """#include <time.h>
#include <unistd.h>
int main(int count, char **arguments) {
    long long year = time(0) / (365 * 86400), noise;
    getentropy(&noise, sizeof noise);
    char mode = arguments[1][0];
    static long long output[64];
    output[63] = mode == 'y' ? year : mode == 'n' ? noise : 0;
    write(1, output, sizeof output);
}"""


def install(region, name, module, *options):
    return region.cli("function", "put", name, module, "--bucket", BUCKET, *options)


def through(region, function, node=0):
    """A client whose every request names the function."""

    def add_query(request, **_):
        request.url += f"?x-function={function}"

    s3 = client(Endpoint(region.nodes[node].ready["s3_url"], region.endpoint.access_key, region.endpoint.secret_key))
    s3.meta.events.register("before-sign.s3", add_query)
    return s3


def get(s3, **request):
    return s3.get_object(Bucket=BUCKET, Key="a", **request)


def download(s3):
    file = io.BytesIO()
    config = TransferConfig(multipart_threshold=200, multipart_chunksize=200, use_threads=False)
    s3.download_fileobj(BUCKET, "a", file, Config=config)
    return file.getvalue()


def download_fails(s3):
    try:
        download(s3)
    except S3DownloadFailedError:
        return
    raise Failure("a file was assembled from different results")


def function_input(case):
    """A redaction function reads decoded content or does not run, unless its operator chooses raw input."""
    here = case.region("here")
    module = compiled(case.folder, "redact.c")
    install(here, "redact", module)
    s3 = through(here, "redact")
    packed = gzip.compress(TEXT)

    for encoding, body in (
        ("identity", TEXT),
        ("GZIP", gzip.compress(TEXT[:7]) + gzip.compress(TEXT[7:])),
        ("deflate", zlib.compress(TEXT)),
        ("gzip, zstd", zstandard.compress(packed)),
    ):
        put(here, "a", body, ContentEncoding=encoding, ContentDisposition="attachment")
        answer = get(s3)
        equal(answer["Body"].read(), REDACTED, encoding)
        equal((answer.get("ContentEncoding"), answer.get("ContentDisposition")), (None, "attachment"), "the headers")

    for encoding, body, reason in (
        ("br", TEXT, "is not gzip"),
        ("gzip", TEXT, "does not match"),
        ("gzip", packed[:-9], "does not match"),
        ("deflate", zlib.compress(TEXT)[:-6], "does not match"),
        ("zstd", zstandard.compress(TEXT)[:-2], "does not match"),
        ("zstd", zstandard.compress(bytes(65 * MIB)), "64 MiB"),
        ("gzip,gzip,gzip,gzip", packed, "3 encodings"),
    ):
        put(here, "a", body, ContentEncoding=encoding)
        with refused("InvalidRequest", reason):
            get(s3)

    put(here, "a", packed, ContentEncoding="gzip")
    cached = get(s3)["ETag"]
    here.refuses("function", "set-input", "absent", "raw", "--bucket", BUCKET, saying=["no function"])
    here.cli("function", "set-input", "redact", "raw", "--bucket", BUCKET)
    equal(install(here, "redact", module)["input"], "raw", "the setting of an unchanged module")
    equal(get(s3, IfNoneMatch=cached)["Body"].read()[:2], packed[:2], "raw input")
    here.cli("backup", "secret", f"{here.folder}/recovery-secret")
    equal(here.cli("info")["warnings"], [], "the warnings after a choice")


def function_ranges(case):
    """No download mixes results, whether they differ by the clock, randomness, the node or a replacement."""
    here = case.region("here", count=2)
    varying = compiled(case.folder, here.file("varying.c", VARYING))
    install(here, "f", varying)
    put(here, "a", TEXT)

    steady = [through(here, "f&x-arg=steady", node) for node in (0, 1)]
    equal(download(steady[0]), bytes(512), "a download in ranges")
    equal(get(steady[1], Range="bytes=1-2")["Body"].read(), bytes(2), "a range without an ETag")

    yearly = [through(here, "f&x-arg=year", node) for node in (0, 1)]
    for condition in ({}, {"IfMatch": "*"}):
        with refused("InvalidRequest", "If-Match"):
            get(yearly[0], Range="bytes=1-", **condition)
    whole = get(yearly[0])
    piece = get(yearly[1], Range="bytes=-8", IfMatch=whole["ETag"])
    equal(piece["Body"].read(), whole["Body"].read()[-8:], "a range from another node")

    noisy = through(here, "f&x-arg=noise")
    download_fails(noisy)
    with refused("304"):
        get(noisy, IfNoneMatch=get(noisy)["ETag"])

    other = compiled(case.folder, here.file("other.c", VARYING.replace("noise : 0", "noise : 1")))
    for replace in (lambda **_: put(here, "a", TEXT.upper()), lambda **_: install(here, "f", other)):
        s3 = through(here, "f&x-arg=steady", node=1)
        s3.meta.events.register("after-call.s3.GetObject", replace)
        download_fails(s3)


def compile_limit(case):
    """A compilation ends at its time limit, and nothing is installed."""
    here = case.region("here")
    module = compiled(case.folder, "redact.c")
    truncated = here.file("truncated.wasm", "\0asm\1")
    here.refuses("function", "put", "f", truncated, "--bucket", BUCKET, saying=["unexpected end"])

    socket = os.path.join(os.path.dirname(here.nodes[0].config), "runner")
    program = os.path.join(os.path.dirname(here.binary), "vaultaire-functions")
    runner = subprocess.Popen([program, "--socket", socket, "--compile-time-ms", "1"], stderr=subprocess.DEVNULL)
    case.callback(runner.kill)
    here.configure("", '[functions]\nsocket = "runner"\n')
    eventually(lambda: os.path.exists(socket), "the runner")

    here.refuses("function", "put", "f", module, "--bucket", BUCKET, saying=["more than 1 ms"])
    equal(here.cli("function", "list", "--bucket", BUCKET)["functions"], [], "the functions")
    check(runner.poll() is None, "the runner ended with the compilation")
