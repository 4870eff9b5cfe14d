"""Cases about what reaches the store. The cluster's key there may do everything."""

import itertools
import json
import urllib.parse

import stores
from case import client, equal, refused
from harness import check
from sessions import allowing
from stores import HERE, THERE, Witness, send

BODIES = {
    "tagging": "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
    "retention": "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>",
    "legal-hold": "<LegalHold><Status>ON</Status></LegalHold>",
    "restore": "<RestoreRequest><Days>1</Days></RestoreRequest>",
    "versioning": "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
    "delete": "<Delete><Object><Key>{key}</Key></Object></Delete>",
    "uploadId": "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>0</ETag></Part></CompleteMultipartUpload>",
}
# Ways to say b/secret, an object of another bucket, or the bucket itself.
OUTSIDE = ["b/secret", "a/../b/secret", "a/./../b/secret", "a//../b/secret", "a/..\\b/secret", "/b/secret", "a/../../other/secret", "a/..", "a/../"]


def every_operation(s3, key):
    """Method, key, query, headers and body of each operation on a bucket that the SDK knows."""
    model = s3.meta.service_model
    for operation in map(model.operation_model, model.operation_names):
        path, _, selectors = operation.http["requestUri"].partition("?")
        if not path.startswith("/{Bucket}"):
            continue
        members = operation.input_shape.members
        places = [members[name].serialization for name in operation.input_shape.required_members]
        query = {**dict(urllib.parse.parse_qsl(selectors, True)), **{one["name"]: "1" for one in places if one.get("location") == "querystring"}}
        headers = {"x-amz-copy-source": f"{HERE}/a/own"} if "CopySource" in members else {}
        body = next((BODIES[name].format(key=key) for name in query if name in BODIES), "") if operation.http["method"] in ("PUT", "POST") else ""
        yield operation.http["method"], key if "Key" in path else "", query, headers, body.encode()


def filled_moto(case):
    store = stores.moto(case)
    store.s3.create_bucket(Bucket="other")
    for bucket, key in ((THERE, "a/own"), (THERE, "b/secret"), ("other", "secret")):
        store.s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    return store


def confinement(case):
    """A user who is limited to a/ gets nothing to the store that is about b/ or another bucket, by path, header or body."""
    store = filled_moto(case)
    witness = Witness(case, store, resolves=True)
    here = stores.front(case, witness.endpoint)
    policy = allowing("s3:*", f"{HERE}/a/*")
    policy["Statement"] += [{**allowing("s3:ListBucket*", HERE)["Statement"][0], "Condition": {"StringLike": {"s3:prefix": "a/*"}}}]
    limited = stores.user(here, "limited", json.dumps(policy))
    witness.seen.clear()
    attempts = [(HERE, *request) for key in OUTSIDE for request in every_operation(here.s3, key)]
    attempts += [(bucket, *request) for bucket in ("other", THERE) for request in every_operation(here.s3, "secret")]
    sources = [f"{HERE}/{key}" for key in OUTSIDE] + ["other/secret", f"{THERE}/b/secret", f"{HERE}/a/../../other/secret", "arn:aws:s3:::other/secret"]
    for source, query in itertools.product(sources, ({}, {"uploadId": "1", "partNumber": "1"})):
        attempts += [(HERE, "PUT", "a/copy", query, {"x-amz-copy-source": text}, b"") for text in (source, urllib.parse.quote(source, ""))]
    for prefix, kind in itertools.product(("", "b/", "a/../b/", "a/../", "a/../../other/"), ({}, {"list-type": "2"}, {"versions": ""}, {"uploads": ""})):
        attempts += [(HERE, "GET", "", {"prefix": prefix, **kind}, {}, b"")]
    elsewhere = "<RestoreRequest><OutputLocation><S3><BucketName>other</BucketName><Prefix>x</Prefix></S3></OutputLocation></RestoreRequest>"
    attempts += [(HERE, "POST", "a/own", {"restore": ""}, {}, elsewhere.encode()), (HERE, "DELETE", "a/own", {"versionId": ""}, {}, b"")]
    for header in ("x-amz-acl", "x-amz-grant-read", "x-amz-server-side-encryption-aws-kms-key-id", "x-amz-rename-source"):
        attempts += [(HERE, "PUT", "a/new", {}, {header: "public-read"}, b"")]
    for attempt in attempts:
        bucket, method, *rest = attempt
        answer = send(limited, method, bucket, *rest)
        check(not witness.seen, f"{attempt} has reached the store: {witness.seen}")
        check(answer.status >= 400 or b"<Error>" in answer.body and b"<Deleted>" not in answer.body, f"{attempt}: {answer}")
    check(len(attempts) > 1000, f"only {len(attempts)} attempts")
    s3 = client(limited)
    s3.copy_object(Bucket=HERE, Key="a/copy", CopySource=f"{HERE}/a/own")
    equal([entry["Key"] for entry in s3.list_objects_v2(Bucket=HERE, Prefix="a/")["Contents"]], ["a/copy", "a/own"], "what it may list")
    outcome = s3.delete_objects(Bucket=HERE, Delete={"Objects": [{"Key": "b/secret"}, {"Key": "a/copy"}]})
    equal([[line["Key"] for line in outcome[kind]] for kind in ("Deleted", "Errors")], [["a/copy"], ["b/secret"]], "a batch")
    equal([entry["Key"] for entry in stores.contents(store.s3, THERE)], ["a/own", "b/secret"], "what the store has")


def read_only(case):
    """Whatever the owner and the operator ask of a bucket that is read only, the store sees GET and HEAD alone."""
    store = filled_moto(case)
    witness, before = Witness(case, store), stores.contents(store.s3, THERE)
    here = stores.front(case, witness.endpoint, "read-only")
    for request in every_operation(here.s3, "a/own"):
        send(here.endpoint, request[0], HERE, *request[1:])
    with refused("AccessDenied", f"vaultaire adopt {HERE} --mode shared"):
        here.s3.put_object(Bucket=HERE, Key="a/own", Body=b"")
    form = here.s3.generate_presigned_post(HERE, "a/own")
    fields = [part for name, value in form["fields"].items() for part in ("--form-string", f"{name}={value}")]
    check(b"--mode shared" in case.lane(here).output("curl", "--silent", "--noproxy", "*", *fields, "--form", "file=x", form["url"]), "a form is taken")
    here.cli("adopt", "status")
    here.cli("verify")
    here.cli("unadopt", HERE)
    equal({request[0] for request in witness.seen}, {"GET", "HEAD"}, "what the store has seen")
    equal(stores.contents(store.s3, THERE), before, "the bucket afterwards")


def policies(case):
    """Policies, CORS and a website of the cluster's own stand before the bucket, and tags are read at the store."""
    store = stores.node(case)
    for key, tags in (("index.html", "open=yes"), ("closed", "open=no")):
        store.s3.put_object(Bucket=THERE, Key=key, Body=b"page", Tagging=tags)
    here = stores.front(case, store.endpoint)
    here.configure('website_domain = "web.test"')
    url = f"{here.endpoint.url}/{HERE}"
    equal(here.endpoint.fetch(f"{url}/index.html")[0], 403, "a stranger, at first")
    statement = {**allowing("s3:GetObject", f"{HERE}/*")["Statement"][0], "Principal": "*", "Condition": {"StringEquals": {"s3:ExistingObjectTag/open": "yes"}}}
    here.s3.delete_public_access_block(Bucket=HERE)
    here.s3.put_bucket_policy(Bucket=HERE, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    here.s3.put_bucket_cors(Bucket=HERE, CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]})
    here.s3.put_bucket_website(Bucket=HERE, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
    status, body, headers = here.endpoint.fetch(f"{url}/index.html", headers={"Origin": "https://example.com"})
    equal((status, body, headers["access-control-allow-origin"]), (200, b"page", "*"), "a stranger, by the policy")
    equal([here.endpoint.fetch(f"{url}/{key}")[0] for key in ("closed", "missing")], [403, 403], "other objects")
    equal(here.endpoint.fetch(f"{here.endpoint.url}/", headers={"Host": f"{HERE}.web.test"})[:2], (200, b"page"), "the website")
    reader = client(stores.user(here, "reader", json.dumps(allowing(["s3:GetObject", "s3:DeleteObjectVersion"], f"{HERE}/*"))))
    for action in (
        lambda: reader.get_object(Bucket=HERE, Key="missing"),
        lambda: reader.delete_object(Bucket=HERE, Key="closed", VersionId="null", BypassGovernanceRetention=True),
    ):
        with refused("AccessDenied"):
            action()
    for code, action in (
        ("NoSuchBucketPolicy", lambda: store.s3.get_bucket_policy(Bucket=THERE)),
        ("NoSuchCORSConfiguration", lambda: store.s3.get_bucket_cors(Bucket=THERE)),
    ):
        with refused(code):
            action()


def copied_tags(case):
    """Under a tag condition, a copy inherits tags with the permissions that it needs in any other bucket."""
    store = stores.node(case)
    store.s3.put_object(Bucket=THERE, Key="source", Body=b"page", Tagging="open=yes")
    here = stores.front(case, store.endpoint)

    policy = allowing("s3:GetObject", f"{HERE}/source")
    policy["Statement"][0]["Condition"] = {"StringEquals": {"s3:ExistingObjectTag/open": "yes"}}
    policy["Statement"] += allowing("s3:PutObject", f"{HERE}/copy")["Statement"]
    user = client(stores.user(here, "copier", json.dumps(policy)))
    copy = {"Bucket": HERE, "Key": "copy", "CopySource": f"{HERE}/source"}

    user.copy_object(**copy)
    equal(store.s3.get_object_tagging(Bucket=THERE, Key="copy")["TagSet"], [{"Key": "open", "Value": "yes"}], "the copy's tags")
    with refused("AccessDenied"):
        user.copy_object(**copy, TaggingDirective="REPLACE", Tagging="open=no")
    with refused("AccessDenied"):
        user.get_object_tagging(Bucket=HERE, Key="source")


def overwritten_edit(case):
    """Under a tag condition, a copy onto the same key does not undo a write at the store."""
    store = stores.node(case)
    store.s3.put_object(Bucket=THERE, Key="page", Body=b"old", Tagging="open=yes")
    witness = Witness(case, store)
    here = stores.front(case, witness.endpoint)

    policy = allowing("s3:GetObject", f"{HERE}/page")
    policy["Statement"][0]["Condition"] = {"StringEquals": {"s3:ExistingObjectTag/open": "yes"}}
    policy["Statement"] += allowing("s3:PutObject", f"{HERE}/page")["Statement"]
    editor = client(stores.user(here, "editor", json.dumps(policy)))

    edit = {"Bucket": HERE, "Key": "page", "CopySource": f"{HERE}/page", "MetadataDirective": "REPLACE"}
    editor.copy_object(**edit, Metadata={"team": "a"})
    equal(store.s3.head_object(Bucket=THERE, Key="page")["Metadata"], {"team": "a"}, "the edited metadata")

    def overwrite_before_write(method, _key, _query):
        if method == "PUT":
            store.s3.put_object(Bucket=THERE, Key="page", Body=b"new")

    witness.before = overwrite_before_write
    with refused("PreconditionFailed"):
        editor.copy_object(**edit)
    equal(store.s3.get_object(Bucket=THERE, Key="page")["Body"].read(), b"new", "the object")

    with refused("AccessDenied"):
        editor.copy_object(**edit)


def overwritten_source(case):
    """An object that replaces a readable one at the store, after its tags were read, is neither served nor copied."""
    store = stores.node(case)
    store.s3.put_bucket_versioning(Bucket=THERE, VersioningConfiguration={"Status": "Enabled"})
    witness = Witness(case, store)
    here = stores.front(case, witness.endpoint)

    policy = allowing("s3:GetObject*", f"{HERE}/source")
    policy["Statement"][0]["Condition"] = {"StringEquals": {"s3:ExistingObjectTag/open": "yes"}}
    policy["Statement"] += allowing("s3:PutObject*", f"{HERE}/copy")["Statement"]
    reader = client(stores.user(here, "reader", json.dumps(policy)))

    def write(is_open):
        store.s3.put_object(Bucket=THERE, Key="source", Body=is_open, Tagging=f"open={is_open}")

    def overwrite_before_transfer(method, _key, query):
        if method != "HEAD" and "tagging" not in query:
            write("no")

    for action in (
        lambda: reader.get_object(Bucket=HERE, Key="source")["Body"].read(),
        lambda: reader.get_object_attributes(Bucket=HERE, Key="source", ObjectAttributes=["ETag"]),
        lambda: reader.copy_object(Bucket=HERE, Key="copy", CopySource=f"{HERE}/source"),
    ):
        write("yes")
        witness.before = lambda *_: None
        action()

        witness.before = overwrite_before_transfer
        with refused("AccessDenied"):
            action()
