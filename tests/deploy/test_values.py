"""The manual's store for large values, with an S3 server."""

import os
import re

import pytest

from cluster import Cluster
from sandbox import REPOSITORY


def test_the_recipe_stores_sealed_values_and_notices_a_missing_one(bucket, monkeypatch, tmp_path):
    (tmp_path / "keys").write_text("A" * 43 + "=")
    variables = {"AWS_CONFIG_FILE": os.devnull, "FERRY_SEALING_KEYS_FILE": str(tmp_path / "keys")}
    for name, value in (bucket.env() | variables | {"AWS_DEFAULT_REGION": "us-east-1"}).items():
        monkeypatch.setenv(name, value)
    monkeypatch.syspath_prepend(REPOSITORY / "crates/client-python/src")
    page = (REPOSITORY / "docs/guides/sealing.md").read_text()
    recipe, names = re.search(r"(?s)```python\n(import boto3.*?)```", page)[1], {}
    exec(recipe.replace('"shop"', '"backups"'), names)
    value = "secret " * 1_000_000
    with Cluster(nodes=1) as cluster:
        monkeypatch.setenv("FERRY_SERVER", cluster.url(1))
        job = names["app"].named("echo").enqueue(value)
        assert job.status().args == (value,)
        (name,) = bucket.names("values")
        bucket.request("DELETE", f"/values/{name}")
        with pytest.raises(Exception, match="is missing from the store"):
            job.status()
