"""Every way to reach a bucket's data.

An entrance takes a scene and a node, and returns whether it got access. Anything but success or a refusal
is an error. Its traits say what it depends on, and so which revocations must close it.
"""

import enum
import io
import threading
import zipfile

from botocore.auth import S3SigV4Auth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from case import equal
from cluster import REGION
from harness import check
from scene import CONTENT, DOMAIN, OBJECT
from web import fetch


class Trait(enum.Flag):
    USER = enum.auto()
    KEY = enum.auto()
    SESSION = enum.auto()
    LINK = enum.auto()
    PREFIX_LINK = enum.auto()
    PRESIGNED = enum.auto()
    ANONYMOUS = enum.auto()
    READS = enum.auto()


BY_KEY = Trait.USER | Trait.KEY
BY_SESSION = BY_KEY | Trait.SESSION
BY_LINK = Trait.USER | Trait.LINK | Trait.PRESIGNED | Trait.READS

ENTRANCES = {}

# A cluster writes one inventory at a time.
INVENTORY_TURN = threading.Lock()


def entrance(traits):
    def register(function):
        ENTRANCES[function] = traits
        return function

    return register


def granted(response, content=CONTENT, refusals=(401, 403)):
    if response.status_code in refusals or b"<Code>ExpiredToken<" in response.content:
        check(CONTENT not in response.content, f"the refusal of {response.url} contains the object")
        return False

    check(response.ok and content in response.content, f"{response.url}: {response.status_code} {response.text}")
    return True


def granted_zip(response, **options):
    if not granted(response, **options):
        return False

    equal(zipfile.ZipFile(io.BytesIO(response.content)).read("report"), CONTENT, "the object in the ZIP")
    return True


def signed(scene, node, method="GET", path=OBJECT, signer=S3SigV4Auth, key=None, headers=None):
    request = AWSRequest(method, f"{node.ready['s3_url']}/{scene.name}/{path}", headers)
    signer(Credentials(*key or scene.key), "s3", REGION).add_auth(request)
    return {"url": request.url, "method": method, "headers": dict(request.headers)}


@entrance(BY_KEY | Trait.READS)
def fast_get(scene, node):
    return granted(fetch(**signed(scene, node)))


@entrance(BY_KEY)
def fast_put(scene, node):
    return granted(fetch(**signed(scene, node, "PUT", "uploaded")), b"")


@entrance(BY_KEY | Trait.READS)
def ordinary_get(scene, node):
    # The fast path takes only requests that are sent exactly as they were signed.
    request = signed(scene, node, path=f"{OBJECT}?response-content-type=text%2Fplain")
    return granted(fetch(**request | {"url": request["url"].replace("%2F", "/")}))


@entrance(BY_KEY | Trait.READS)
def copy(scene, node):
    headers = {"x-amz-copy-source": f"{scene.name}/{OBJECT}"}
    return granted(fetch(**signed(scene, node, "PUT", "copied", headers=headers)), b"CopyObjectResult")


@entrance(BY_SESSION | Trait.READS)
def temporary_key(scene, node):
    return granted(fetch(**signed(scene, node, key=scene.temporary_key)))


@entrance(BY_KEY | Trait.PRESIGNED | Trait.READS)
def presigned_url(scene, node):
    return granted(fetch(**signed(scene, node, signer=S3SigV4QueryAuth)))


@entrance(BY_KEY)
def post_form(scene, node):
    url = f"{node.ready['s3_url']}/{scene.name}"
    return granted(fetch(url, "POST", data=scene.form_fields, files={"file": b"posted"}), b"")


@entrance(BY_KEY | Trait.READS)
def function(scene, node):
    return granted(fetch(**signed(scene, node, path=f"{OBJECT}?x-function=empty")), b"")


@entrance(Trait.ANONYMOUS | Trait.READS)
def website(scene, node):
    return granted(fetch(node.ready["s3_url"], headers={"Host": f"{scene.name}.{DOMAIN}"}))


@entrance(BY_LINK)
def object_link(scene, node):
    return granted(fetch(node.ready["s3_url"] + scene.object_link), refusals=(403, 404))


@entrance(BY_LINK | Trait.PREFIX_LINK)
def folder_link(scene, node):
    return granted(fetch(f"{node.ready['s3_url']}{scene.folder_link}?file=report"), refusals=(403, 404))


@entrance(BY_LINK | Trait.PREFIX_LINK)
def link_zip(scene, node):
    return granted_zip(fetch(f"{node.ready['s3_url']}{scene.folder_link}?zip=yes"), refusals=(403, 404))


@entrance(BY_SESSION | Trait.READS)
def console_download(scene, node):
    response = scene.console.send(node, "GET", f"/object/bytes?bucket={scene.name}&key={OBJECT}")
    return "<h1>Sign in</h1>" not in response.text and granted(response)


@entrance(BY_SESSION)
def console_upload(scene, node):
    return granted(scene.console.send(node, "PUT", f"/upload?bucket={scene.name}&key=new&replace=yes", data=b"x"), b"")


@entrance(BY_SESSION | Trait.READS)
def console_zip(scene, node):
    return granted_zip(scene.console.send(node, "POST", f"/folder/zip?bucket={scene.name}&prefix=docs/"))


@entrance(BY_KEY)
def graphql(scene, node):
    query = '{ bucket(name: "NAME") { objects(prefix: "docs/") { nodes { key } } } }'.replace("NAME", scene.name)
    response = fetch(f"{node.ready['http_url']}/graphql", "POST", json={"query": query}, auth=scene.key)

    is_denied = "Access denied" in response.text and OBJECT not in response.text

    # On a busy node, the first page of a search can be empty.
    return not is_denied and granted(response, b'"nodes":[')


@entrance(Trait.USER)
def inventory(scene, node):
    """The inventory of the user's own bucket is delivered with the user's permissions."""
    try:
        with INVENTORY_TURN:
            node.run_cli("inventory", "now", scene.own_bucket)
    except RuntimeError as error:
        # A transfer of the bucket disables its inventories.
        check("denied" in str(error).lower() or "no enabled inventory" in str(error), error)
        return False
    return True
