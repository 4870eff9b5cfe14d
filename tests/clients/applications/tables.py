"""An Iceberg catalog that hands out temporary keys, and two engines that have no others.

No package registry has Polaris or Lakekeeper. So the catalog is PyIceberg's, behind the REST protocol. Like those two, it calls
AssumeRole for each table that is loaded, with a session policy for that table's folder.
"""

import glob
import json
import os
import urllib.parse

import duckdb
import pyarrow
from pyiceberg.catalog.rest import CreateTableRequest, RestCatalog
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.table import CommitTableRequest

from case import client, equal, keys, refused
from cluster import BUCKET, REGION
from harness import Failure, check
from service import serve
from sessions import allowing, set_role, using

NAMESPACE = "sales"


class Catalog:
    def __init__(self, case, region):
        endpoint = region.endpoint
        self.sts, self.role = client(endpoint, service="sts"), set_role(region, "lake", allowing("s3:*", BUCKET, f"{BUCKET}/*"))
        self.store = {"s3.endpoint": endpoint.url, "s3.region": REGION, "s3.path-style-access": "true"}
        own = {"s3.access-key-id": endpoint.access_key, "s3.secret-access-key": endpoint.secret_key}
        self.tables = SqlCatalog("lake", uri=f"sqlite:///{case.folder}/catalog.db", warehouse=f"s3://{BUCKET}", **self.store, **own)
        self.tables.create_namespace(NAMESPACE)
        self.sessions = []
        self.url = serve(case, self.answer)

    def answer(self, method, path, body):
        match method, urllib.parse.urlsplit(path).path.strip("/").split("/")[1:]:
            case "GET", ["config"]:
                return 200, {"defaults": {}, "overrides": {}}
            case "GET", ["namespaces"]:
                return 200, {"namespaces": self.tables.list_namespaces()}
            case "HEAD", ["namespaces", *_]:
                return 204, None
            case "GET", ["namespaces", namespace]:
                return 200, {"namespace": [namespace], "properties": {}}
            case "GET", ["namespaces", namespace, "tables"]:
                return 200, {"identifiers": [{"namespace": [namespace], "name": name} for _, name in self.tables.list_tables(namespace)]}
            case "POST", ["namespaces", namespace, "tables"]:
                asked = CreateTableRequest.model_validate({"location": None, "partition-spec": None, "write-order": None, **json.loads(body)})
                return 200, self.loaded(self.tables.create_table((namespace, asked.name), asked.table_schema))
            case "GET", ["namespaces", namespace, "tables", name]:
                return 200, self.loaded(self.tables.load_table((namespace, name)))
            case "POST", ["namespaces", namespace, "tables", name]:
                return 200, self.commit({**json.loads(body), "identifier": {"namespace": [namespace], "name": name}})
            case "POST", ["transactions", "commit"]:
                (change,) = json.loads(body)["table-changes"]
                self.commit(change)
                return 204, None
        return 404, {"error": {"message": f"{method} {path}", "type": "NotFoundException", "code": 404}}

    def commit(self, change):
        asked = CommitTableRequest.model_validate(change)
        table = self.tables.load_table((*asked.identifier.namespace.root, asked.identifier.name))
        return json.loads(self.tables.commit_table(table, asked.requirements, asked.updates).model_dump_json())

    def loaded(self, table):
        folder = table.location().removeprefix("s3://")
        policy = allowing(["s3:GetObject", "s3:GetObjectVersion", "s3:PutObject", "s3:DeleteObject"], f"{folder}/*")
        listing = {"Condition": {"StringLike": {"s3:prefix": [f"{folder.partition('/')[2]}/*"]}}}
        policy["Statement"].append({**allowing("s3:ListBucket", BUCKET)["Statement"][0], **listing})
        session = self.sts.assume_role(RoleArn=self.role, RoleSessionName="engine", Policy=json.dumps(policy), ExternalId="lake")
        self.sessions.append(session)
        key = session["Credentials"]
        key = {"s3.access-key-id": key["AccessKeyId"], "s3.secret-access-key": key["SecretAccessKey"], "s3.session-token": key["SessionToken"]}
        return {"metadata-location": table.metadata_location, "metadata": json.loads(table.metadata.model_dump_json()), "config": {**self.store, **key}}


def attached(case, catalog):
    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    database.execute(f"SET home_directory = '{case.folder}'")
    extensions = os.path.join(os.path.dirname(os.path.dirname(duckdb.__file__)), "duckdb_ext", "extensions", f"v{duckdb.__version__}", "*")
    for name in ("httpfs", "avro", "iceberg"):
        (path,) = glob.glob(os.path.join(extensions, f"{name}.duckdb_extension"))
        database.execute(f"LOAD '{path}'")
    database.execute(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{catalog.url}', AUTHORIZATION_TYPE 'none')")
    return database


def iceberg(case):
    """PyIceberg and DuckDB each write a table and read the other's rows, with keys for that table alone, until they are revoked."""
    here = case.region("here")
    catalog = Catalog(case, here)
    engine, rows = RestCatalog("lake", uri=catalog.url), pyarrow.table({"id": range(1000)})
    for name in ("salaries", "orders"):
        engine.create_table((NAMESPACE, name), rows.schema).append(rows)
    database = attached(case, catalog)
    equal(database.execute(f"SELECT sum(id) FROM lake.{NAMESPACE}.orders").fetchone(), (sum(range(1000)),), "what DuckDB reads")
    database.execute(f"INSERT INTO lake.{NAMESPACE}.orders SELECT * FROM range(1000, 1500)")
    orders = engine.load_table((NAMESPACE, "orders"))
    equal(sorted(orders.scan().to_arrow()["id"].to_pylist()), list(range(1500)), "what PyIceberg reads")
    s3 = using(catalog.sessions[-1], here.endpoint.url)
    with refused("AccessDenied"):
        s3.get_object(Bucket=BUCKET, Key=next(key for key in keys(here) if "salaries" in key))
    with refused("AccessDenied"):
        s3.list_objects_v2(Bucket=BUCKET)
    here.cli("session", "revoke", "--role", "lake")
    try:
        orders.scan().to_arrow()
    except OSError as error:
        check("denied" in str(error).lower(), f"the engine fails for another reason: {error}")
    else:
        raise Failure("the engine reads with a revoked session")
    equal(len(engine.load_table((NAMESPACE, "orders")).scan().to_arrow()), 1500, "the rows, with a new session")
