"""Validates deploy/kubernetes against the schemas of Kubernetes and KEDA. Unknown fields fail."""

import json

import kubernetes_validate
import pydantic
import pytest
import yaml
from cloudcoil.models.keda import v1alpha1 as keda

from image import REPOSITORY

VERSIONS = ["1.30", "1.37"]
FOLDER = REPOSITORY / "deploy/kubernetes"
OBJECTS = {
    f"{path.relative_to(FOLDER)}:{document['kind']}/{document['metadata']['name']}": document
    for path in sorted(FOLDER.rglob("*.y*ml"))
    for document in yaml.safe_load_all(path.read_text())
    # Only kubectl reads a kustomization, so the API has no schema for it.
    if document["kind"] not in ["Kustomization", "Component"]
}


def validate(document):
    if document["apiVersion"] == "keda.sh/v1alpha1":
        # The models are generated from KEDA's custom resource definitions.
        model = getattr(keda, document["kind"])
        model.model_validate_json(json.dumps(document), strict=True, extra="forbid", by_name=False)
    else:
        for version in VERSIONS:
            kubernetes_validate.validate(document, version, strict=True)


@pytest.mark.parametrize("name", OBJECTS)
def test_the_object_is_valid(name):
    validate(OBJECTS[name])


@pytest.mark.parametrize(
    ("kind", "right", "wrong"),
    [
        ("Deployment", '"readOnlyRootFilesystem"', '"readOnlyRootFileSystem"'),
        ("Deployment", '"runAsUser": 10001', '"runAsUser": "ferry"'),
        ("ScaledObject", '"authenticationRef"', '"authenticationref"'),
        ("ScaledObject", '"maxReplicaCount"', '"max_replica_count"'),
        ("ScaledObject", '"targetValue": "8"', '"targetValue": 8'),
        ("TriggerAuthentication", '"secretTargetRef"', '"secretTargetRefs"'),
    ],
)
def test_a_misspelt_field_or_a_wrong_type_fails(kind, right, wrong):
    text = json.dumps(OBJECTS[f"workers.yaml:{kind}/mail-workers"])
    assert right in text
    with pytest.raises((kubernetes_validate.ValidationError, pydantic.ValidationError)):
        validate(json.loads(text.replace(right, wrong)))
