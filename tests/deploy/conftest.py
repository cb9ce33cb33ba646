"""Fixtures for tests that run the image."""

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from containers import Engine, create_bridge, is_isolated
from image import Image, build


@pytest.fixture(scope="session")
def image() -> Iterator[Image]:
    """Builds the image and the bridge. Fixtures with a wider scope make their own `Engine`."""
    if not is_isolated():
        pytest.skip("containers need root privileges and scripts/test deploy")
    create_bridge()
    with tempfile.TemporaryDirectory(prefix="ferry-image-") as folder:
        yield build(Path(folder))


@pytest.fixture
def engine(image: Image) -> Iterator[Engine]:
    """Provides an engine whose containers and volumes last for one test."""
    with tempfile.TemporaryDirectory(prefix="ferry-containers-") as folder:
        engine = Engine(image, Path(folder))
        yield engine
        engine.close()
