"""The forms for a bucket's event notifications and replication rules."""

import http.server
import json
import threading

from cluster import BUCKET
from configuration import stored
from harness import check, same
from person import Person, keys, put

HERE = {"bucket": BUCKET}
MARKUP = '<b>&"x'


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if b'"Records"' in body:
            self.server.bodies.append(json.loads(body))
            self.server.has_records.set()
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


def start_webhook(case):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
    server.bodies = []
    server.has_records = threading.Event()
    threading.Thread(target=server.serve_forever, daemon=True).start()
    case.callback(server.shutdown)
    return server


def user_with(case, region, *actions):
    key = region.cli("access-key", "create", "--name", "bob")
    statement = {"Effect": "Allow", "Action": list(actions), "Resource": "*"}
    region.cli("user", "policy", "bob", "--file", region.file("bob.json", json.dumps({"Statement": [statement]})))
    return Person(case, region).with_key(key["access_key"], key["secret_key"])


def picture(case, person, name):
    if case.args.pictures:
        for width in (390, 1280):
            person.page.set_viewport_size({"width": width, "height": 700})
            person.page.screenshot(path=f"{case.args.pictures}/{name}-{width}.png", full_page=True)


def notifications(case):
    """A notification from the form delivers events. Adding and deleting keep the other rules as they are."""
    region = case.region("eu")
    s3 = region.s3
    person = Person(case, region, java_script_enabled=False).as_operator().click(BUCKET).click("Settings")
    person.click("Create event notification").sees("the cluster has none")

    def rules():
        return stored(s3.get_bucket_notification_configuration).get("QueueConfigurations", [])

    def configure(*queues):
        configuration = {"QueueConfigurations": queues}
        s3.put_bucket_notification_configuration(Bucket=BUCKET, NotificationConfiguration=configuration)

    webhook = start_webhook(case)
    for name in ("audit", "thumbnails"):
        region.cli("webhook", "set", name, "--url", f"http://127.0.0.1:{webhook.server_port}/")

    # The form offers neither this event type nor this ARN, and would not send an empty suffix.
    filters = [{"Name": "prefix", "Value": " a\r\n&"}, {"Name": "suffix", "Value": ""}]
    other = {
        "Id": "other",
        "QueueArn": "arn:minio:sqs:eu:audit:webhook",
        "Events": ["s3:ObjectTagging:Delete"],
        "Filter": {"Key": {"FilterRules": filters}},
    }
    person.click("Settings").click("Create event notification")
    person.fill({"Name": "other", "Webhook": "thumbnails", "Prefix": "in/", "Suffix": "&.jpg"})
    configure(other)

    person.click("Save").sees("Select at least one event type")
    person.field("All object create events").check()
    picture(case, person, "notification-form")
    person.click("Save").sees("already exists")
    person.fill({"Name": MARKUP}).click("Save").sees("Somebody else")
    same(rules(), [other], "the rules after refused forms")

    person.click("Save").sees("Saved.", MARKUP, "Objects with prefix in/ and suffix &.jpg", "Webhook thumbnails")
    same([rule["Id"] for rule in rules()], ["other", MARKUP], "the rules")
    for key in ("in/a.jpg", "out/a&.jpg", "in/a&.jpg"):
        put(region, key)
    check(webhook.has_records.wait(60), "no event was delivered")
    delivered = [record["s3"]["object"]["key"] for body in webhook.bodies for record in body["Records"]]
    same([key.replace("%2F", "/") for key in delivered], ["in/a%26.jpg"], "the keys of the events")

    same(person.post("/settings/notifications", **HERE, webhook="audit", events="s3:ObjectAcl:Put"), 409, "no revision")
    same(person.post("/settings/notifications/remove", **HERE, id="other"), 409, "a deletion without a revision")
    person.click("Delete", row="Webhook thumbnails").sees("Saved.")
    same(rules(), [other], "the remaining rule")

    person.click("Create event notification").fill({"Webhook": "audit"})
    boxes = person.page.locator("[name=events]").all()
    offered = [box.get_attribute("value") for box in boxes]
    for box in boxes:
        box.check()
    person.click("Save").sees("Saved.")
    same((rules()[1]["Id"], rules()[1]["Events"]), ("rule-1", offered), "a rule with every event type")
    picture(case, person, "notifications")

    reader = user_with(case, region, "s3:GetBucketNotification")
    reader.open("/settings", **HERE)
    check(reader.find("Delete", row="other").is_disabled(), "a reader can delete a rule")
    same(reader.find("Create event notification").count(), 0, "links to the form for a reader")

    writer = user_with(case, region, "s3:GetBucketNotification", "s3:PutBucketNotification")
    writer.open("/settings/notifications", **HERE)
    check("thumbnails" not in writer.page.content(), "a user without vaultaire:View sees the cluster's webhooks")
    writer.field("Copy").check()
    writer.fill({"Webhook": "missing"}).click("Save")
    same((writer.field("Webhook").input_value(), len(rules())), ("missing", 2), "the form and the rules after a typo")
    writer.fill({"Webhook": "audit"}).click("Save").sees("Saved.", "rule-2")


def replication(case):
    """A rule from the form replicates. Other rules are kept, and a change to them needs a confirmation."""
    eu, us = case.pair()
    put(eu, "in/old")
    person = Person(case, eu, java_script_enabled=False).as_operator().click(BUCKET).click("Settings")

    def rules():
        return stored(eu.s3.get_bucket_replication)["ReplicationConfiguration"]["Rules"]

    person.click("Create replication rule").field("Replicate existing objects").check()
    person.fill({"Name": MARKUP, "Prefix": "in/", "Remote region": "us", "Destination bucket": "missing"}).click("Save")
    picture(case, person, "replication-form")
    same(stored(eu.s3.get_bucket_replication), None, "the rules with a missing destination")
    person.fill({"Destination bucket": BUCKET}).click("Save").sees("Saved.", MARKUP, f"{BUCKET} in us")
    for key in ("in/new", "out/new"):
        put(eu, key)
    eu.wait()
    same(keys(us), ["in/new", "in/old"], "the replicas")

    tagged = {
        "ID": "tagged",
        "Priority": 7,
        "Status": "Disabled",
        "Filter": {"And": {"Prefix": "a&b/", "Tags": [{"Key": "team", "Value": "web"}]}},
        "DeleteMarkerReplication": {"Status": "Disabled"},
        "Destination": {"Bucket": f"arn:aws:s3:::{BUCKET}", "Metrics": {"Status": "Enabled"}},
    }
    configuration = {"Role": "arn:aws:iam::123456789012:role/path/us", "Rules": [*rules(), tagged]}
    eu.s3.put_bucket_replication(Bucket=BUCKET, ReplicationConfiguration=configuration)
    person.click("Delete…", row="in/").click("Delete").sees("Somebody else")
    same(person.post("/settings/replication/remove", **HERE, id="tagged", confirmed="yes"), 409, "without a revision")

    person.open("/settings", **HERE)
    person.sees("prefix a&b/ and tag team=web").click("Create replication rule").click("Save").sees("Saved.")
    same((rules()[:2], rules()[2]["Priority"]), (configuration["Rules"], 8), "the other rules, and the new priority")
    picture(case, person, "replication")
    for row in ("rule-1", "in/"):
        person.click("Delete…", row=row).click("Delete").sees("Saved.")
    remaining = stored(eu.s3.get_bucket_replication)["ReplicationConfiguration"]
    same(remaining, {**configuration, "Rules": [tagged]}, "the remaining configuration")
    person.click("Delete…", row="tagged").click("Delete").sees("No replication rules")


def replication_commands(case):
    """Saving keeps the options of `bucket replicate` that S3's document does not show."""
    eu, us = case.pair()
    person = Person(case, eu).as_operator().click(BUCKET).click("Settings")

    # The command changes this rule, but GetBucketReplication still returns its original XML.
    person.click("Create replication rule").click("Save").sees("Saved.")
    eu.replicate(us, "--existing")
    person.click("Create replication rule").fill({"Prefix": "a/"}).click("Save").sees("Saved.")
    check("New and existing objects" in person.text("tr:has-text('rule-1')"), "the rule has lost --existing")

    eu.replicate(us, "--stop")
    eu.replicate(us, "--existing", "--with-archives")
    person.click("Settings").click("Create replication rule").fill({"Prefix": "a/"}).click("Save")
    person.sees("Saved.", "rule-1", f"us/{BUCKET}", "Archived objects")

    reader = user_with(case, eu, "s3:GetReplicationConfiguration")
    reader.open("/settings", **HERE)
    check(reader.find("Delete…", row="rule-1").is_disabled(), "a reader can delete a rule")
    same(reader.find("Create replication rule").count(), 0, "links to the form for a reader")
