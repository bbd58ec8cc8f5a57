"""The two sides of a pipe, as empty clusters of one node."""

import pytest

from tests.apps.pipe.rig import SOURCE, TARGET, site


@pytest.fixture
def edge(tmp_path):
    with site(tmp_path / "edge", SOURCE) as session:
        yield session


@pytest.fixture
def centre(tmp_path):
    with site(tmp_path / "centre", TARGET) as session:
        yield session
