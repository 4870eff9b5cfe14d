"""The manual's recipes for functions, run as they are printed."""

import io
import os
import pathlib
import re
import subprocess
import sys
import tempfile

from PIL import Image, ImageChops, ImageOps, ImageStat

import tools
from case import equal, put, refused
from cluster import REGION
from functions import compiled, presigned
from harness import MIB, check
from transforms import install, through

MANUAL = (pathlib.Path(__file__).resolve().parents[3] / "deploy/manual/guides/functions.md").read_text()
PROGRAM_MAX_S = 120
ORIENTATION_TAG = 0x0112

ECHO = """#include <stdio.h>
#include <stdlib.h>
int main(int count, char **arguments) {
    for (int place = 1; place < count; place++) printf("[%s]", arguments[place]);
    printf(" %s %s %s", getenv("VAULTAIRE_BUCKET"), getenv("VAULTAIRE_KEY"), getenv("VAULTAIRE_CONTENT_TYPE"));
}"""


def run_recipe(region, language, interpreter, file_name, arguments):
    """Returns the file that the recipe has downloaded, and the URL that it has presigned."""
    [source] = re.findall(rf"```{language}\n(.*?)```", MANUAL, re.DOTALL)
    program = region.file(file_name, source.replace('"320"', arguments))
    variables = {
        "AWS_ENDPOINT_URL": region.endpoint.url,
        "AWS_ACCESS_KEY_ID": region.endpoint.access_key,
        "AWS_SECRET_ACCESS_KEY": region.endpoint.secret_key,
        "AWS_REGION": REGION,
        "AWS_DEFAULT_REGION": REGION,
        "AWS_EC2_METADATA_DISABLED": "true",
        "HOME": region.folder,
        "PATH": os.environ["PATH"],
    }

    ended = subprocess.run(
        [interpreter, program], cwd=region.folder, env=variables, capture_output=True, text=True, timeout=PROGRAM_MAX_S
    )
    equal(ended.returncode, 0, ended.stderr)

    result = pathlib.Path(region.folder, "small.jpg")
    downloaded = result.read_text()
    result.unlink()
    return downloaded, ended.stdout.strip()


def sdk_recipes(case):
    """boto3 and the JavaScript SDK sign any arguments in any order, and nobody can change a presigned call."""
    here = case.region("here")
    module = compiled(case.folder, here.file("echo.c", ECHO))
    here.s3.create_bucket(Bucket="photos")
    here.cli("function", "put", "thumb", module, "--bucket", "photos")
    put(here, "a.jpg", b"original", bucket="photos", ContentType="image/jpeg")

    installed = tools.Tools(tempfile.gettempdir())
    installed.install(only="node")
    pathlib.Path(here.folder, "node_modules").symlink_to(installed.node_modules)

    arguments = '"640", "480", "a,b", "", "50%", "ü +&=/\'"'
    expected = "[640][480][a,b][][50%][ü +&=/'] photos a.jpg image/jpeg"
    for recipe in (("python", sys.executable, "recipe.py"), ("js", "node", "recipe.mjs")):
        downloaded, url = run_recipe(here, *recipe, arguments)
        equal(downloaded, expected, f"the download of {recipe}")
        equal(here.endpoint.fetch(url)[1].decode(), expected, f"the presigned URL of {recipe}")

        for changed in (url.replace("640%2C480", "480%2C640"), url.replace("x-function", "x-other")):
            equal(here.endpoint.fetch(changed)[0], 403, changed)

    install(here, "echo", module)
    put(here, "a", b"", ContentType="text/csv")
    released = through(here, "echo&x-arg=480&x-arg=640").get_object(Bucket="data", Key="a")
    equal(released["Body"].read(), b"[480][640] data a text/csv", "arguments in x-arg")
    with refused("SignatureDoesNotMatch", "x-function=NAME,ARGUMENT"):
        through(here, "echo&x-arg=640&x-arg=480").get_object(Bucket="data", Key="a")

    line = [here.binary, "function", "test", module, "1", "--bucket", "b", "--key", "k", "--content-type", "t"]
    equal(subprocess.check_output(line, input=b""), b"[1] b k t", "the variables of a local test")


def photo(size, orientation, endian="<", kind="JPEG", **options):
    """A picture with a different colour in each corner."""
    corners = Image.frombytes("RGB", (2, 2), bytes([255, 0, 0, 0, 255, 0, 0, 0, 255, 255, 255, 255]))
    exif = Image.Exif()
    exif.endian = endian
    exif[ORIENTATION_TAG] = orientation

    file = io.BytesIO()
    corners.resize(size, Image.Resampling.NEAREST).save(file, kind, exif=exif, **options)
    return file.getvalue()


def photos(case):
    """With the manual's limits, the thumbnail of a photo is what Pillow makes of it."""
    here = case.region("here")
    [limits] = re.findall(r"function put thumb .*(--memory \S+ --time \S+)", MANUAL)
    install(here, "thumb", compiled(case.folder, "thumbnail.c"), *limits.split())

    def thumbnail_of(content):
        put(here, "a", content)
        url = presigned(here.endpoint, f"{here.endpoint.url}/data/a?x-function=thumb%2C320")
        status, body, _ = here.endpoint.fetch(url)
        equal(status, 200, body[:500])
        return Image.open(io.BytesIO(body))

    contents = [photo((640, 480), orientation, endian) for orientation in range(1, 9) for endian in "<>"]
    # A progressive JPEG without chroma subsampling needs the most memory, and so does the largest file.
    contents.append(photo((8064, 6048), 6, progressive=True, subsampling=0).ljust(64 * MIB, b"\0"))
    contents.append(photo((640, 480), 6, kind="PNG"))

    for place, content in enumerate(contents):
        expected = Image.open(io.BytesIO(content))
        expected.thumbnail((320, 320))
        expected = ImageOps.exif_transpose(expected)

        result = thumbnail_of(content)
        equal(result.size, expected.size, f"the size of thumbnail {place}")
        difference = max(ImageStat.Stat(ImageChops.difference(result, expected)).mean)
        check(difference < 5, f"thumbnail {place} differs from Pillow's by {difference}")

    damaged = photo((640, 480), 6).replace(b"II*\0\x08\0\0\0", b"II*\0\xfe\xff\xff\xff")
    equal(thumbnail_of(damaged).size, (320, 240), "a photo with damaged EXIF data")

    transparent = io.BytesIO()
    Image.new("RGBA", (8, 8), (0, 0, 0, 0)).save(transparent, "PNG")
    equal(thumbnail_of(transparent.getvalue()).getpixel((0, 0)), (255, 255, 255), "a transparent pixel")
