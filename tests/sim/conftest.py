"""What the tests of the simulator share."""

import gc
import hashlib
from functools import lru_cache

import pytest

_remembered_scrypt = lru_cache(1_024)(hashlib.scrypt)


@pytest.fixture(autouse=True)
def no_garbage_collection():
    """A scene keeps most of its objects until it ends, so looking for garbage before that only costs time."""
    gc.disable()
    yield
    gc.enable()


@pytest.fixture(autouse=True)
def each_hash_once(monkeypatch):
    """Each node would compute the hashes of the same passwords after each of its starts."""
    monkeypatch.setattr(hashlib, "scrypt", _remembered_scrypt)
