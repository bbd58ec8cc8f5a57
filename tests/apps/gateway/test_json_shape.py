"""The limits on the parts of a JSON body."""

import gzip
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.apps.gateway.rest import json_shape
from tests.apps.gateway.rig import ROOT, Http

STRINGS = st.text('"\\[]{},:aä', max_size=6)
DOCUMENTS = st.recursive(STRINGS | st.integers(), lambda inner: st.lists(inner) | st.dictionaries(STRINGS, inner))


def signs_of(document) -> str:
    if isinstance(document, list):
        return f"[{','.join(map(signs_of, document))}]"
    if isinstance(document, dict):
        return "{" + ",".join(f":{signs_of(value)}" for value in document.values()) + "}"
    return ""


@given(DOCUMENTS)
def test_signs_in_strings_do_not_count(document) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(json_shape, "_PIECE_BYTES", 3)
        assert signs_of(document).encode() == json_shape._signs_outside_strings(json.dumps(document).encode())


@pytest.mark.parametrize(
    ("values", "status", "message"),
    [
        (b"[]," * 1_000_000, 413, "1,000,001 lists, the limit is 1,000,000"),
        (b"{}," * 100_000, 413, "objects and keys, the limit is 100,000"),
        (b"1," * 4_000_000, 413, "values, the limit is 4,000,000"),
        (b"[" * 900 + b"]" * 900 + b",", 400, "more than 32 lists or objects inside each other"),
    ],
    ids=["lists", "objects", "values", "depth"],
)
def test_a_body_beyond_a_limit_is_refused_with_that_limit(http: Http, values: bytes, status: int, message: str) -> None:
    body = gzip.compress(b'{"values": [' + values + b"1]}", 1)
    refusal = http.post("/rest/v2/insertTablet", body, headers={**ROOT, "Content-Encoding": "gzip"})
    assert (status, True) == (refusal.status, message in refusal.json["message"])
