"""Three real nodes serve boto3, and lose nothing when one of them is killed."""

import pytest

import cluster
import harness
import server_logs


@pytest.fixture
def nodes(job, tmp_path):
    with server_logs.checked(str(tmp_path)):
        started = cluster.form(str(job.server), str(tmp_path), 3)
        yield started

        for node in started:
            node.kill()


def lane(node, folder):
    endpoint = harness.Endpoint(node.ready["s3_url"], cluster.ACCESS_KEY, cluster.SECRET_KEY)
    return harness.Lane("boto3", endpoint, str(folder))


def assert_stored(s3, objects):
    listed = s3.list_objects_v2(Bucket=cluster.BUCKET)["Contents"]
    assert [entry["Key"] for entry in listed] == sorted(objects)

    for key, content in objects.items():
        harness.same(s3.get_object(Bucket=cluster.BUCKET, Key=key)["Body"].read(), content, key)


def test_three_nodes_serve_boto3_and_survive_a_kill(nodes, tmp_path):
    clients = [lane(node, tmp_path).sdk() for node in nodes]

    # boto3 uploads the largest file in parts.
    objects = {f"{size}-bytes": harness.payload(size) for size in (1_000, 100_000, 9 * harness.MIB)}
    for s3, (key, content) in zip(clients, objects.items(), strict=True):
        (tmp_path / key).write_bytes(content)
        s3.upload_file(str(tmp_path / key), cluster.BUCKET, key)

    for s3 in clients:
        assert_stored(s3, objects)

    # A request may get a 503 during the election, so this client retries as applications do.
    nodes[0].kill()
    survivor = lane(nodes[1], tmp_path).sdk(retries={"mode": "standard"})
    objects["after-the-kill"] = b"written by two nodes"
    survivor.put_object(Bucket=cluster.BUCKET, Key="after-the-kill", Body=objects["after-the-kill"])
    assert_stored(survivor, objects)

    nodes[0].start()
    assert_stored(lane(nodes[0], tmp_path).sdk(retries={"mode": "standard"}), objects)
    nodes[0].run_cli("verify")
