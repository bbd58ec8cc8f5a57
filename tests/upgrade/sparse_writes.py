"""Rows of devices that report only their changes, and the blocks that these rows become in a node's log."""

from contextlib import closing
from http.client import HTTPConnection, HTTPException
from itertools import count
from random import Random
from types import SimpleNamespace

from thriftpy2.transport import TTransportException

from iotdb_cluster.cluster.datagroup.entries import RoutedPlan, decode_entry
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.journal_reader import read_journal
from iotdb_cluster.types.entries import PLAN_FORMATS
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.plans import BlockListPlan, BlockPlan
from tests.nodes.current_client import BOOLEAN, DOUBLE, IDL, INT64, TEXT, connected, open_session, packed_value
from tests.process.clusters import Writer

FIELDS = 12
ROWS = 12
PAUSE_S = 0.2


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


def send_lines(machine, database, rows):
    """Send rows by line protocol. Returns True if all are acknowledged."""
    lines = [f"mixer,unit={unit} {','.join(map(_field, fields.items()))} {time}" for unit, time, fields in rows]
    url = f"/write?db={database.removeprefix('root.')}&precision=ms&u=root&p=root"
    with closing(HTTPConnection(machine.host, machine.http_port, timeout=60)) as connection:
        connection.request("POST", url, "\n".join(lines))
        response = connection.getresponse()
        assert response.status == 204 or response.status >= 500, f"a collector would drop them: {response.read()}"
        return response.status == 204


def _field(field):
    name, value = field
    return f"{name}=" + {float: "{}", int: "{}i", bool: "{}", str: '"{}"'}[type(value)].format(value)


class SparseWriter(Writer):
    """Sends sparse rows to one machine, whichever release runs there. It keeps points by their series and time."""

    def __init__(self, machine, send):
        self._machine = machine
        self._send = send
        super().__init__(SimpleNamespace(nodes=[]), f"root.s0_{send.__name__}_{machine.directory.name}")

    def _run(self):
        for first_time in count(1, ROWS):
            rows = sparse_rows(first_time)
            try:
                is_acknowledged = self._send(self._machine, self.group, rows)
            except (OSError, HTTPException, TTransportException):
                is_acknowledged = False
            (self.acknowledged if is_acknowledged else self.unknown).update(points_of(rows))
            if self._end.wait(PAUSE_S):
                return


def logged_blocks(machine):
    """The database, the format of the entry, and whether it is sparse, for each block in the log of a stopped node."""
    with closing(RealDisk(machine.data, read_only=True)) as disk:
        logs = read_journal(disk, "raft").groups
    entries = [entry for group, log in logs.items() if group != META_GROUP for entry in log.recovered().entries]
    blocks = set()
    for entry in entries:
        change = decode_entry(entry)
        plan = change.plan if isinstance(change, RoutedPlan) else change
        if isinstance(plan, BlockPlan | BlockListPlan):
            for block in plan.blocks:
                database = ".".join(block.devices[0].split(".")[:2])
                blocks.add((database, PLAN_FORMATS[entry.kind], block.is_sparse))
    return blocks
