"""Records with tagged fields."""

from dataclasses import dataclass
from enum import IntEnum
from functools import partial
from typing import Annotated

import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.protocol.payloads.records import encode_record, read_record


class Colour(IntEnum):
    RED = 1
    BLUE = 2


@dataclass(frozen=True)
class Lamp:
    name: Annotated[str, 1]


@dataclass(frozen=True)
class LaterLamp:
    name: Annotated[str, 1]
    colour: Annotated[Colour, 3] = Colour.RED
    is_on: Annotated[bool, 2] = False


@dataclass(frozen=True)
class Hall:
    key: Annotated[bytes, 1]
    lamps: Annotated[tuple[LaterLamp, ...], 2] = ()
    times: Annotated[tuple[int, ...], 3] = ()


HALL = Hall(b"\xff", (LaterLamp("a"), LaterLamp("ä", Colour.BLUE, is_on=True)), (-(1 << 63), 7))


def decoded(record_class, data):
    return read_all(partial(read_record, record_class), "record", data)


def test_a_record_is_a_thrift_struct_with_its_fields_in_the_order_of_their_tags():
    expected = bytes.fromhex("0b0001 00000001 61  020002 01  080003 00000002  00")
    assert expected == encode_record(LaterLamp("a", Colour.BLUE, is_on=True))


def test_nested_records_come_back_equal():
    assert HALL == decoded(Hall, encode_record(HALL))


def test_a_later_field_changes_neither_the_bytes_nor_the_meaning_of_a_record_without_it():
    assert encode_record(Lamp("a")) == encode_record(LaterLamp("a"))
    assert LaterLamp("a") == decoded(LaterLamp, encode_record(Lamp("a")))


def test_every_record_that_is_cut_off_is_refused():
    data = encode_record(HALL)
    for length in range(len(data)):
        with pytest.raises(MalformedInput):
            decoded(Hall, data[:length])


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        ("00", "name is missing"),
        ("0a0001 0000000000000001 00", "name is I64"),
        ("0b0001 00000000 080003 00000009 00", "not a value of its enum"),
    ],
)
def test_a_missing_field_a_wrong_type_and_an_unknown_number_are_refused(data, cause):
    with pytest.raises(MalformedInput, match=cause):
        decoded(LaterLamp, bytes.fromhex(data))
