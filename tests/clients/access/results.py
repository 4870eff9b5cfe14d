"""A user who may read only the result of a function cannot get the original."""

from botocore.auth import HmacV1QueryAuth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

import entrances
from accounts import allow, arns, deny, principal
from case import equal
from entrances import ENTRANCES, Trait, signed
from harness import check
from scene import ACTIONS, CONTENT, OBJECT, Scene
from web import fetch

READS = ["s3:GetObject", "s3:GetObjectVersion"]
CALLS = {"vaultaire:Function": ["empty", "empty,b,a", "empty,x%2Cy"]}

ALLOWED = ["empty", "empty%2Cb%2Ca", "empty%2Cx%252cy", "empty&x-arg=x%2Cy", "empty&versionId=null"]
REFUSED = ["", "other", "empty%2C", "empty%2Ca%2Cb", "empty%2Cx%2Cy", "empty&x-arg=b%2Ca", "empty&attributes"]


def sigv2(region, key, path):
    request = AWSRequest("GET", f"{region.endpoint.url}/{path}")
    HmacV1QueryAuth(Credentials(*key)).add_auth(request)
    return request.url


def check_only_results(scene, node):
    def status(query, method="GET", path=OBJECT, **options):
        response = fetch(**signed(scene, node, method, path + query, **options))
        check(CONTENT not in response.content, f"{query} returns the original")
        return response.status_code

    for entrance, traits in ENTRANCES.items():
        if Trait.READS in traits and Trait.ANONYMOUS not in traits:
            equal(entrance(scene, node), entrance is entrances.function, f"access through {entrance.__name__}")

    for options in ({}, {"signer": S3SigV4QueryAuth}, {"key": scene.temporary_key}):
        equal([status(f"?x-function={call}", **options) for call in ALLOWED], [200] * len(ALLOWED), "allowed calls")
        equal([status(f"?x-function={call}", **options) for call in REFUSED], [403] * len(REFUSED), "other calls")

    equal([status(query, "HEAD") for query in ("?x-function=empty", "", "?partNumber=1")], [200, 403, 403], "HEADs")
    equal(status("?x-function=empty&partNumber=1"), 400, "a part of a result")

    source = {"x-amz-copy-source": f"{scene.name}/{OBJECT}"}
    upload = scene.region.s3.create_multipart_upload(Bucket=scene.name, Key="parts")["UploadId"]
    part = f"?partNumber=1&uploadId={upload}"
    equal(status(part, "PUT", "parts", headers=source), 403, "a copy of a part")
    equal(status(f"{part}&x-function=empty", "PUT", "parts", headers=source), 400, "a part with a function")
    equal(status("?x-function=empty", "PUT", "copied", headers=source), 400, "a copy with a function")

    url = sigv2(scene.region, scene.key, f"{scene.name}/{OBJECT}")
    equal(fetch(url).status_code, 403, "a SigV2 URL")
    response = fetch(f"{url}&x-function=empty")
    equal((response.status_code, "s3v4" in response.text), (403, True), "a SigV2 URL with a function")


def result_only(case):
    region = case.region("here")
    [node] = region.nodes

    scene = Scene(region, "allowed", "user")
    others = [action for action in ACTIONS if action not in READS] + ["s3:GetObjectAttributes"]
    results = allow(READS, arns(scene.name), Condition={"StringEquals": CALLS})
    scene.set_policy("user", allow(others, arns(scene.name)), results)
    check_only_results(scene, node)

    scene = Scene(region, "denied", "bucket")
    user = principal(scene.name)
    originals = deny(READS, arns(scene.name), Principal=user, Condition={"StringNotEquals": CALLS})
    scene.set_bucket_policy(allow("s3:*", arns(scene.name), Principal=user), originals)
    scene.cli("function", "put", "other", f"{region.folder}/denied.wasm", "--bucket", scene.name)
    check_only_results(scene, node)

    owner = (region.endpoint.access_key, region.endpoint.secret_key)
    url = sigv2(region, owner, f"{scene.name}/{OBJECT}")
    equal(fetch(f"{url}&x-function=empty").status_code, 200, "the SigV2 URL of a user who may read the original")

    # An ETag that followed from the content would confirm guesses of a redacted text.
    etags = set()
    for _ in range(2):
        region.s3.put_object(Bucket=scene.name, Key=OBJECT, Body=CONTENT)
        etags.add(fetch(f"{url}&x-function=empty").headers["etag"])
    equal(len(etags), 2, "the ETags of results for two uploads of one content")
