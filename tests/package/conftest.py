"""The tests of the Debian package need root, and the tools that `.ci/long install` provides."""

import os
from pathlib import Path

import pytest

from tests.package.building import KEPT_VARIABLE, build_base, build_packages, build_previous_package


@pytest.fixture(scope="session")
def built(tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("containers need root")
    directory = Path(os.environ.get(KEPT_VARIABLE) or tmp_path_factory.mktemp("built")).resolve()
    directory.mkdir(parents=True, exist_ok=True)
    return directory


@pytest.fixture(scope="session")
def packages(built):
    return build_packages(built)


@pytest.fixture(scope="session")
def previous_package(built):
    return build_previous_package(built)


@pytest.fixture(scope="session")
def base(built):
    return build_base(built)
