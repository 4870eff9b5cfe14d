"""Records the metered costs of the tier `cloud`, whose store is `other`.

`savings --stores` reports only two months. The tests therefore ask for the recorded day with a bill, `bill.csv`.
`costs.json` is the release's answer.
"""

import datetime
from typing import Any

import cluster
from formats import found_cloud
from objects import KIB, put
from sites import Site, pair

BUCKET = "metered"
OBJECTS = 20

BILL = """\
lineItem/UsageAccountId,lineItem/UsageStartDate,lineItem/UsageEndDate,lineItem/CurrencyCode,lineItem/ProductCode,\
lineItem/LineItemType,lineItem/ResourceId,lineItem/UsageType,lineItem/Operation,lineItem/UsageAmount,\
lineItem/UnblendedCost
1,{first_day}T00:00:00Z,{next_day}T00:00:00Z,USD,AmazonS3,Usage,tier,Requests-GIR-Tier1,PutObject,20,0.0004
"""


def store(binary: str, folder: str) -> None:
    first_day = today()

    with pair(binary, folder, "metering") as (main, other):
        main.found(found_cloud(other))
        main.run_cli("tier", "prices", "aws-us-east-1")
        main.run_cli("tier", "price", "hot", "STANDARD")
        main.run_cli("tier", "price", "cloud", "GLACIER_IR")
        main.s3.create_bucket(Bucket=BUCKET)

        for number in range(OBJECTS):
            put(main, BUCKET, f"cold/{number:02}", 200 * KIB)
        main.move(BUCKET, "cold/", "cloud")
        restart(main)

        for number in range(OBJECTS // 2):
            main.s3.get_object(Bucket=BUCKET, Key=f"cold/{number:02}")["Body"].read()
        main.s3.delete_object(Bucket=BUCKET, Key="cold/00")
        cluster.wait_until(lambda: "early_deletion" in report(main)["charges"], "the charge for an early deletion")
        restart(main)

        next_day = today() + datetime.timedelta(days=1)
        (main.folder / "bill.csv").write_text(BILL.format(first_day=first_day, next_day=next_day))
        main.write_json("costs.json", main.run_cli("savings", "--bill", "bill.csv", "--bill-bucket", "tier"))


def restart(site: Site) -> None:
    """Each run of a node has a usage record of its own, and begins with a scan."""
    # A report makes the node store its counts.
    report(site)
    site.kill()

    site.start()
    site.run_cli("workers", "run", "stored-bytes", "--wait")


def report(site: Site) -> dict[str, Any]:
    return site.run_cli("savings", "--stores")["stores"][0]


def today() -> datetime.date:
    return datetime.datetime.now(datetime.UTC).date()
