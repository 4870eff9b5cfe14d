"""A static site, as AWS documents its answers and as a browser shows it."""

import http.client
import json

from case import equal, put
from cluster import BUCKET
from harness import check
from lane_browser import rendered

DOMAIN = "web.localhost"
PAGES = {
    "index.html": '<title>home</title><script src="app.js"></script>',
    "app.js": 'document.title += " with script"',
    "docs/index.html": '<title>docs</title><script src="../app.js"></script>',
    "docs/größe 1+1.html": "<title>odd</title>",
    "404.html": "<title>lost</title>",
}
CONFIGURATION = {
    "IndexDocument": {"Suffix": "index.html"},
    "ErrorDocument": {"Key": "404.html"},
    "RoutingRules": [
        {"Condition": {"KeyPrefixEquals": "manual/"}, "Redirect": {"ReplaceKeyPrefixWith": "docs/"}},
        {"Condition": {"KeyPrefixEquals": "app/", "HttpErrorCodeReturnedEquals": "404"}, "Redirect": {"ReplaceKeyWith": "index.html", "HttpRedirectCode": "302"}},
    ],
}


def website(case):
    """Index and error documents and redirects work once the bucket is public, in a browser too. No request changes anything."""
    here = case.region("here")
    here.configure(f'website_domain = "{DOMAIN}"')
    host = f"{BUCKET}.{DOMAIN}:{here.endpoint.host.rsplit(':', 1)[1]}"

    def visit(path, method="GET", **headers):
        """The status, and where it leads or else the page."""
        connection = http.client.HTTPConnection(here.endpoint.host)
        connection.request(method, path, headers={"Host": host, **headers})
        answer = connection.getresponse()
        return answer.status, answer.getheader("Location") or answer.read().decode()

    for key, text in PAGES.items():
        put(here, key, text.encode(), ContentType="text/javascript" if key.endswith(".js") else "text/html")
    put(here, "moved", b"", WebsiteRedirectLocation="/docs/")
    check("NoSuchWebsiteConfiguration" in visit("/")[1], "a bucket is a website by itself")
    here.s3.put_bucket_website(Bucket=BUCKET, WebsiteConfiguration=CONFIGURATION)
    equal({name: here.s3.get_bucket_website(Bucket=BUCKET)[name] for name in CONFIGURATION}, CONFIGURATION, "the configuration")
    status, page = visit("/")
    check(status == 403 and "home" not in page and "lost" not in page, f"a private bucket answers {status} {page}")
    here.s3.put_public_access_block(Bucket=BUCKET, PublicAccessBlockConfiguration={"BlockPublicPolicy": False, "RestrictPublicBuckets": False})

    def allow(*actions):
        statement = {"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": [f"arn:aws:s3:::{BUCKET}", f"arn:aws:s3:::{BUCKET}/*"]}
        here.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))

    allow("s3:GetObject")
    etag = here.s3.head_object(Bucket=BUCKET, Key="index.html")["ETag"]
    for path, headers, expected in (
        ("/", {}, (200, PAGES["index.html"])),
        ("/?list-type=2&acl", {}, (200, PAGES["index.html"])),
        ("/", {"If-None-Match": etag}, (304, "")),
        ("/", {"Range": "bytes=7-10"}, (206, "home")),
        ("/docs/", {}, (200, PAGES["docs/index.html"])),
        ("/docs", {}, (302, "/docs/")),
        ("/docs/gr%C3%B6%C3%9Fe%201%2B1.html", {}, (200, PAGES["docs/größe 1+1.html"])),
        ("/moved", {}, (301, "/docs/")),
        ("/manual/a%20b?x=1", {}, (301, f"http://{host}/docs/a%20b?x=1")),
        ("/nothing", {}, (404, PAGES["404.html"])),
        ("/app/deep", {}, (302, f"http://{host}/index.html")),
    ):
        equal(visit(path, **headers), expected, f"{path} {headers}")
    put(here, "404.html", b"", WebsiteRedirectLocation="/docs/")
    equal(visit("/nothing"), (301, "/docs/"), "an error document that redirects")
    put(here, "404.html", PAGES["404.html"].encode(), ContentType="text/html")
    lane = case.lane(here)
    for path, title in (("/manual", "lost"), ("/manual/", "docs with script")):
        page = rendered(lane, f"http://{host}{path}")
        check(f"<title>{title}</title>" in page, f"the browser shows {page} for {path}")
    allow("s3:*")
    equal([visit("/index.html", method)[0] for method in ("PUT", "POST", "DELETE", "HEAD")], [405, 405, 405, 200], "other methods")
    here.s3.put_bucket_website(Bucket=BUCKET, WebsiteConfiguration={"RedirectAllRequestsTo": {"HostName": "example.com", "Protocol": "https"}})
    equal(visit("/docs/?x=1"), (301, "https://example.com/docs/?x=1"), "a redirect of all")
    here.s3.delete_bucket_website(Bucket=BUCKET)
    equal(visit("/")[0], 404, "the status without a website")
