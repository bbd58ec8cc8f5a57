"""Rows of devices that report only their changes."""

from random import Random
from types import SimpleNamespace

from tests.nodes.current_client import BOOLEAN, DOUBLE, IDL, INT64, TEXT, connected, open_session, packed_value

FIELDS = 12
ROWS = 12


def sparse_rows(first_time):
    """Each row has the unit of a mixer, a time, and up to three fields in a random order."""
    random = Random(first_time)
    rows = []
    for time in range(first_time, first_time + ROWS):
        values = [time + 0.25, time, f"at {time}", time % 3 == 0]
        numbers = random.sample(range(FIELDS), random.randint(1, 3))
        rows.append((random.choice("ab"), time, {f"f{number}": values[number % len(values)] for number in numbers}))
    return rows


def points_of(rows):
    """The value of each series and time. The paths lack the database."""
    return {(f"mixer.{unit}.{name}", time): value for unit, time, fields in rows for name, value in fields.items()}


def send_records(machine, database, rows):
    """Send rows by `insertRecords`. Returns True if all are acknowledged."""
    request = IDL.TSInsertRecordsReq(
        sessionId=0,
        prefixPaths=[f"{database}.mixer.{unit}" for unit, _, _ in rows],
        measurementsList=[list(fields) for _, _, fields in rows],
        valuesList=[b"".join(map(_packed, fields.values())) for _, _, fields in rows],
        timestamps=[time for _, time, _ in rows],
    )
    with connected(SimpleNamespace(client_address=(machine.host, machine.client_port))) as client:
        # A client that names no version gets no redirects, which have another code.
        login = open_session(client, {})
        return 200 == login.status.code and 200 == client.insertRecords(request).code


def _packed(value):
    if isinstance(value, str):
        return packed_value(TEXT, value.encode())
    return packed_value({float: DOUBLE, int: INT64, bool: BOOLEAN}[type(value)], value)
