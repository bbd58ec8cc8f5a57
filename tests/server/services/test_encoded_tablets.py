"""Tablets as the Java Session 2.0.12 sent them when it ran `tests/interop/current/java/Tablets.java`.

Those called `off` are the same rows without encoding.
"""

import base64
import json
from contextlib import suppress
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.blocks import rows_of
from iotdb_cluster.columns.tablets import Tablet
from iotdb_cluster.errors import MalformedInput, RequestError, Unsupported
from iotdb_cluster.server.services.current import encoded_tablets
from iotdb_cluster.server.services.current.encoded_tablets import plain_tablet
from iotdb_cluster.server.services.current.tablets import blocks_of_tablets

RECORDED = json.loads((Path(__file__).parents[2] / "golden" / "java_tablets.json").read_text())
ENCODED = [name for name in RECORDED if not name.startswith("off")]
MAX_BYTES = 100_000


def tablet(name):
    sent = RECORDED[name]
    parts = [base64.b64decode(sent[part]) for part in ("timestamps", "values")]
    return Tablet("root.g.d", sent["measurements"], sent["types"], sent["size"], *parts)


def decoded(name, given=None, max_bytes=MAX_BYTES):
    sent = RECORDED[name]
    return plain_tablet(given or tablet(name), sent["encodingTypes"], sent["compressType"], max_bytes)


def cells(plain):
    """As a string, so that NaN equals itself and -0.0 is not 0.0."""
    rows = rows_of(blocks_of_tablets([plain], is_aligned=False).blocks[0].block)
    points = [column.present(rows.times) for column in rows.columns.values()]
    return str([(each.times.tolist(), each.values.tolist()) for each in points])


@pytest.mark.parametrize("step", [1, 7, 65_536])
@pytest.mark.parametrize("name", ENCODED)
def test_an_encoded_tablet_has_the_cells_of_the_plain_one(monkeypatch, name, step):
    monkeypatch.setattr(encoded_tablets, "_STEP_ROWS", step)
    assert cells(tablet(f"off_{RECORDED[name]['size']}")) == cells(decoded(name))


@pytest.mark.parametrize("name", ENCODED)
def test_a_tablet_that_is_cut_off_or_has_other_rows_is_refused(name):
    whole = tablet(name)
    for change in ({"values": whole.values[:200]}, {"times": whole.times[:-1]}, {"rows": whole.rows + 1}, {"rows": 9}):
        with pytest.raises(MalformedInput):
            decoded(name, whole._replace(**change))


@pytest.mark.parametrize("name", [name for name in ENCODED if RECORDED[name]["compressType"]])
@pytest.mark.parametrize("more", [-1, 1, MAX_BYTES])
def test_a_wrong_size_of_compressed_values_is_refused(name, more):
    values = tablet(name).values
    with pytest.raises(MalformedInput):
        decoded(name, tablet(name)._replace(values=values[:-4] + (int.from_bytes(values[-4:]) + more).to_bytes(4)))


def test_a_few_bytes_cannot_stand_for_more_rows_than_a_plain_message_holds():
    with pytest.raises(MalformedInput, match="send fewer rows"):
        decoded("defaults_139", tablet("defaults_139")._replace(rows=2**31 - 1))


def test_an_unknown_encoding_is_refused_with_the_setting_that_avoids_it():
    with pytest.raises(Unsupported, match=r"INT64 in the encoding CHIMP .* enableIoTDBRpcCompression\(false\)"):
        plain_tablet(tablet("defaults_139"), [11] * 10, 0, MAX_BYTES)


@given(st.sampled_from(ENCODED), st.sampled_from(["times", "values"]), st.integers(0, 2**32))
def test_damaged_bytes_are_decoded_or_refused(name, part, seed):
    whole, random = tablet(name), np.random.default_rng(seed)
    for _ in range(10):
        data = np.frombuffer(getattr(whole, part), np.uint8).copy()
        data[random.integers(len(data), size=2)] = random.integers(256, size=2)
        with suppress(RequestError):
            plain = decoded(name, whole._replace(**{part: data.tobytes()}))
            assert (whole.rows, True) == (plain.rows, len(plain.values) <= 2 * MAX_BYTES)
