"""What a fixture contains: `python workload.py FORMAT ROUND ADDRESS KEPT`. It runs with the release's own client.

Each round writes new points, overwrites some of the round before it, and deletes some. KEPT is `mixed` for a newer
node of a cluster that is being upgraded. Such a node refuses renames, and judges the steps of counters differently.
"""

import subprocess
import sys
from contextlib import closing
from time import sleep

import numpy as np

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError, StatusCode

YEAR_2100 = 4_102_444_800_000
TEN_YEARS_MS = 315_360_000_000
ODD_NAMES = ['"with.dot"', "'single'", '"two words"', "`tick`", "odd`name", "a-b", "Größe"]


class SessionBeforeFormat4(Session):
    """Those releases may refuse the first row of a database, if its leader learns of the database at that moment."""

    def insert_row(self, *arguments):
        _once_more_if_refused(super().insert_row, arguments)

    def insert_tablet(self, *arguments):
        _once_more_if_refused(super().insert_tablet, arguments)


def _once_more_if_refused(insert, arguments):
    try:
        insert(*arguments)
    except RequestError as error:
        if error.code != StatusCode.PATH_NOT_EXIST_ERROR:
            raise
        insert(*arguments)


def every_format(session, turn, number):
    first = 100 * turn
    times = list(range(first - 10, first + 40))
    for database in range(8):
        for device in ("a", "b", "deep.c"):
            columns = [[time * 3 + turn for time in times], [time / 4 + turn for time in times]]
            session.insert_tablet(f"root.db{database}.{device}", ["n", "x"], ["INT64", "DOUBLE"], times, columns)
    kinds = ["BOOLEAN", "INT32", "FLOAT", "TEXT"]
    columns = [[True, False], [-(2**31), turn], [0.1, float("inf")], ["", f"größer {turn}"]]
    session.insert_tablet("root.db0.kinds", ["b", "i", "f", "t"], kinds, [-first, 2**62], columns)
    session.insert_row("root.db0.kinds", first, ["i"], [7])
    session.insert_row("root.db0.a", 5 + first, ["n"], [-1])
    session.insert_row("root.db1.sparse", first, [f"only{turn}"], [turn])

    for device in ("usual", "`dev`", "zoo", "`x.y`"):
        session.insert_row(f"root.names.{device}", first, ["s", *ODD_NAMES], [turn + at / 8 for at in range(8)])
        session.insert_row(f"root.names.{device}", first + 1, ["s"], [2.5])
    session.insert_tablet("root.names.usual", ['"with.dot"'], ["DOUBLE"], [first + 2, first + 3], [[0.5, 1.5]])
    session.insert_row("root.names.other", first, ["single"], ["of another type"])

    # Other series in each round, so that no deletion hides an earlier one. Few points, so that no compaction ends it.
    session.delete_data(f"root.names.zoo.{ODD_NAMES[turn - 1]}", 150)
    session.delete_data(f"root.names.`dev`.{ODD_NAMES[turn % 3]}", 150)
    session.delete_data(f"root.db{turn}.*.x", 93)
    session.delete_data(f"root.db{turn + 4}.b", 92)
    session.delete_data("root.db2.a.n", first + 5)
    session.insert_row("root.db2.a", first, ["n"], [99])
    if turn > 1:
        session.execute("DELETE TIMESERIES root.db4.again.v")
        session.execute("DELETE STORAGE GROUP root.dropped")
    session.insert_row("root.db4.again", first, ["v"], [[1, "text", 0.5][turn % 3]])
    session.insert_row("root.dropped.d", first, [f"v{turn}"], [turn])

    session.insert_row("root.expiring.d", YEAR_2100 + turn, ["v"], [turn])
    if turn == 1:
        session.insert_row("root.expiring.d", 5, ["v"], [5])
        unit = "" if number == 1 else "ms"  # The first release knew no units.
        session.execute(f"SET TTL TO root.expiring {TEN_YEARS_MS}{unit}")
        session.execute("CREATE TIMESERIES root.db5.empty.v WITH DATATYPE=INT32, ENCODING=RLE")
        session.execute("CREATE ROLE readers")
        session.execute("GRANT ROLE readers PRIVILEGES 'READ_TIMESERIES' ON root.db0")
    user = f"user{turn}"
    session.execute(f"CREATE USER {user} 'secret{turn}'")
    session.execute(f"GRANT readers TO {user}")
    session.execute(f"GRANT USER {user} PRIVILEGES 'READ_TIMESERIES','INSERT_TIMESERIES' ON root.db{turn}")
    session.execute(f"REVOKE USER {user} PRIVILEGES 'INSERT_TIMESERIES' ON root.db{turn}")
    session.execute(f"GRANT USER {user} PRIVILEGES 'READ_TIMESERIES' ON root.names.usual.\"with.dot\"")


def twins_of_format_1(session, turn):
    """Two series whose names differ only in quotes. One is deleted before a flush, as the upgrade demands."""
    if turn == 1:
        session.insert_tablet("root.twins.d", ["v", "w"], ["INT64"] * 2, list(range(20)), [list(range(20))] * 2)
        session.insert_row("root.twins.d", 3, ['"v"', '"w"'], [-1, "text"])
    if turn == 2:
        session.execute('DELETE TIMESERIES root.twins.d."v"')
        session.execute('DELETE TIMESERIES root.twins.d."w"')


def from_format_2(session, turn):
    first = 100 * turn
    session.tag_keys(f"root.db6.line{turn}", ["hall", "site"])
    session.insert_rows([(f"root.db6.line{turn}.h{hall}.ulm", first, ["v"], [hall / 2]) for hall in range(5)])
    session.execute(f"DELETE FROM root.db7.a.n WHERE time >= {first} AND time < {first + 9}")
    session.execute(f"CREATE TIMESERIES root.db7.t.v{turn}(w{turn}) DOUBLE TAGS(unit=bar) ATTRIBUTES(maker=acme)")
    session.execute(f"ALTER TIMESERIES root.db7.t.v{turn} ADD TAGS hall=north")
    session.execute(f"CREATE ALIGNED TIMESERIES root.db7.new{turn}(d DATE, b BLOB)")
    session.execute(f"INSERT INTO root.db7.new{turn}(time, d, b) VALUES (1, '2024-01-31', X'6100')")
    session.execute(f"GRANT WRITE_DATA ON root.db7.** TO USER user{turn}")


def from_format_4(session, turn):
    # Enough rows for statistics. Half of them replace those of the round before.
    session.insert_rows([("root.db6.long", 300 * turn + at, ["v"], [turn + at / 4]) for at in range(600)])
    # Enough measurements for a sparse file, and then a block for several databases.
    values = [turn, turn / 4, f"text {turn}", True]
    session.insert_rows([("root.wide.d", 100 * turn + at, [f"s{at}"], [values[at % 4]]) for at in range(40)])
    session.insert_rows([(f"root.db{database}.a", 100 * turn + 50, ["n"], [database]) for database in range(8)])
    # Buckets of a database with files and deletions move, and one is spread from its creation.
    if turn == 2:
        session.execute("ALTER DATABASE root.db1 WITH DATA_REGION_GROUP_NUM=4")
    if turn == 1:
        session.execute("CREATE DATABASE root.fleet WITH DATA_REGION_GROUP_NUM=4")
    for database in ("db1", "fleet"):
        rows = [(f"root.{database}.m{at % 20}", 100 * turn + at, ["v"], [turn + at / 4]) for at in range(60)]
        session.insert_rows(rows)
        session.execute(f"DELETE FROM root.{database}.m{turn}.v WHERE time < {100 * turn + 30}")
        session.execute(f"DELETE TIMESERIES root.{database}.m{turn + 10}.v")
    if turn == 1:
        session.execute("SET TTL TO root.expiring.kept INF")
        session.insert_row("root.expiring.kept", 5, ["v"], [1])
        # No window is due before 2100, so the points of a fixture do not depend on when it is opened.
        session.execute(
            f"CREATE CQ sums RESAMPLE BOUNDARY {YEAR_2100} "
            "BEGIN SELECT sum(v) INTO root.db6.sums(v) FROM root.expiring.d GROUP BY(1h) END"
        )


def from_format_5(session, turn):
    """Databases that are dropped and created again: spread under the same path, and under a longer or shorter one."""
    if turn > 1:
        session.execute("DROP DATABASE root.reborn")
        session.execute("DROP DATABASE root.nested" + ("" if turn % 2 else ".line"))
    session.execute("CREATE DATABASE root.reborn WITH DATA_REGION_GROUP_NUM=4")
    session.execute(f"CREATE DATABASE root.auto{turn} WITH DATA_REGION_GROUP_NUM=AUTO")
    session.execute("CREATE DATABASE root.nested" + (".line" if turn % 2 else ""))
    devices = ["root.nested.line.d", f"root.auto{turn}.d", *(f"root.reborn.m{number}" for number in range(turn, 12))]
    # The second request is one block for several databases, because their series exist by then.
    for time in (100 * turn, 100 * turn + 1):
        session.insert_rows([(device, time, ["v"], [[1, "text", 0.5][turn % 3]]) for device in devices])
    if turn == 1:
        # A guarded database. No window is due before 2100, so nothing waits, whenever the fixture is opened.
        session.execute(
            f"CREATE CQ guard RESAMPLE BOUNDARY {YEAR_2100} "
            "BEGIN SELECT sum(v) INTO root.db6.guard(v) FROM root.guarded.d GROUP BY(1h) END"
        )
        session.insert_row("root.guarded.d", YEAR_2100, ["v"], [1])
        session.execute("SET TTL TO root.guarded 86400000ms")
        session.execute("ALTER CQ guard OWNER TO CURRENT_USER")
    # The first release lacks this class, and imports this file, too.
    from iotdb_cluster.client.tables.mixed_rows import DeviceColumns

    # Each kind of device gets a block, and the blocks share one entry.
    times, values = np.array([100 * turn]), np.array([turn / 4])
    session.insert_columns([DeviceColumns([f"root.db5.kind{at}"], times, {f"v{at}": values}) for at in range(3)])


def accounts_of_format_5(session, turn):
    """A user whose salt is no longer its identity, and the privilege that format 5 adds."""
    session.execute(f"ALTER USER user{turn} SET PASSWORD 'secret{turn}'")
    session.execute(f"GRANT BACKUP ON root.** TO USER user{turn}")


def files_of_format_5(session, turn):
    """A row a minute for 10 hours: enough for scaled decimals and hourly statistics. Some values cannot be scaled."""
    times = [60_000 * (600 * turn + at) for at in range(600)]
    decimals = [(2_000 + 3 * at + at % 5) / 100 for at in range(600)]
    decimals[7:10] = float("inf"), -0.0, 1 / 3
    columns = [decimals, decimals, [2**62 + at for at in range(600)]]
    session.insert_tablet("root.hours.d", ["d", "f", "n"], ["DOUBLE", "FLOAT", "INT64"], times, columns)
    session.insert_tablet("root.hours.d", ["gaps"], ["DOUBLE"], times[200::3], [decimals[200::3]])


def queries_of_format_6(session, turn):
    """A continuous query with a reach. No window is due before 2100."""
    if turn == 1:
        session.execute(
            f"CREATE CQ held RESAMPLE BOUNDARY {YEAR_2100} BEGIN SELECT time_weighted_avg(d, 'method'='linear') "
            "INTO root.db6.held(d) FROM root.hours.d GROUP BY(1h) END"
        )


def jobs_of_format_6(session, turn):
    """Jobs that have finished, and whose drop is long ago. So a fixture has no warning, whenever it is opened."""
    # Earlier releases lack this module, and import this file, too.
    from iotdb_cluster.client.jobs import Incident, JobState, JobStatus

    fault, drop = Incident("größer", turn), Incident("not JSON", TEN_YEARS_MS)
    for name in (f"kept{turn}", "dropped"):
        counts = (("points", turn),)
        session.report_job(JobStatus("mqtt", name, 60_000, JobState.FINISHED, "done", 100 * turn, counts, fault, drop))
    session.execute("DROP JOB mqtt dropped")


def pipes_of_format_6(session, turn, address):
    """The cluster is both sides of a pipe, which leaves out a series, lists a loss, and has changes to send."""
    first = 100 * turn
    if turn == 1:
        session.insert_row("root.copied.d", 5, ["v", "unfit"], [0.5, "only here"])
    session.insert_rows([("root.piped.d", first + at, ["v", "unfit"], [at / 4, at]) for at in range(10)])
    words = ["pipe", "own", "--node", address, "--database", "root.piped", "--to", address, "--as", "root.copied"]
    command = [sys.executable, "-m", "iotdb_cluster.cli.main", *words, "--once", "--deletes", "--every", "31d"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "not all series were sent" in done.stderr, done.stderr
    session.execute("DELETE FROM root.piped.d.v WHERE time <= 5")
    session.execute(f"DELETE FROM root.piped.d.v WHERE time = {first + 3}")
    session.insert_row("root.piped.d", first + 50, ["v"], [-1.5])


def queries_of_format_7(session, turn):
    """A continuous query with a bound for the gaps of its meters. No window is due before 2100."""
    if turn == 1:
        session.execute(
            f"CREATE CQ used RESAMPLE BOUNDARY {YEAR_2100} BEGIN SELECT increase(n, 'restarts'='false') "
            "INTO root.db6.used(n) FROM root.hours.d GROUP BY(1h) END"
        )


def pipes_of_format_7(session, turn, address):
    """A pipe protects a value and a tag of its target. That of the first turn then ends with its database."""
    source, target = f"root.source{turn}", f"root.target{turn}"
    session.insert_row(f"{source}.d", 5, ["v"], [0.5])
    session.insert_row(f"{target}.d", 5, ["v"], [1.5])
    session.execute(f"ALTER TIMESERIES {target}.d.v ADD TAGS unit=bar")
    words = ["pipe", f"kept{turn}", "--node", address, "--database", source, "--to", address, "--as", target]
    command = [sys.executable, "-m", "iotdb_cluster.cli.main", *words, "--once", "--every", "31d"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "--overwrite" in done.stderr, done.stderr
    if turn == 1:
        session.execute(f"DROP DATABASE {source}")


def widenings_of_format_7(session, turn):
    """Each round widens the series of the round before, and one of its own. `kept` shares their files and types."""
    names, types = ["i", "n", "f"], ["INT32", "INT64", "FLOAT"]
    for device in ("kept", f"d{turn - 1}", f"d{turn}"):
        columns = [[turn, -(2**31)], [turn, 2**60], [0.1, turn]]
        session.insert_tablet(f"root.widened.{device}", names, types, [turn, 100 * turn], columns)
    session.execute(f"ALTER TIMESERIES root.widened.d{turn}.i SET DATA TYPE INT64")
    session.insert_row(f"root.widened.d{turn}", 7, ["i"], [2**40])
    session.execute(f"ALTER TIMESERIES root.widened.d{turn - 1}.* SET DATA TYPE DOUBLE")
    session.insert_row(f"root.widened.d{turn - 1}", turn - 1, names, [0.5, 1.5, 0.1])


def negative_totals_of_format_8(session, turn, number):
    """A continuous query lists the notice of a negative total. It runs once for 1970, and next in the year 2068."""
    if turn > 1:
        return
    session.insert_tablet("root.feed_in.d", ["kwh"], ["DOUBLE"], [1_000, 2_000, 3_000], [[-20.0, -1_170.0, -20.0]])
    # From format 14 on, such a step is a notice only if the call accepts it.
    call = "increase(kwh, 'restarts'='true')" if number >= 14 else "increase(kwh)"
    session.execute(
        "CREATE CQ fed RESAMPLE EVERY 18000d BOUNDARY 0 "
        f"BEGIN SELECT {call} INTO root.db6.fed(kwh) FROM root.feed_in.d GROUP BY(24h) END"
    )
    for _ in range(600):
        (computed_until,) = [row[3] for row in session.query("SHOW CQS") if row[0] == "fed"]
        if computed_until is not None and computed_until > "2019":
            break
        sleep(0.1)
    assert "negative total" in str(list(session.query("SHOW CQ LOSSES")))


def sparse_blocks_of_format_8(session, turn):
    """Rows with one value each, of all types. The second call has integers that the leader converts."""
    from iotdb_cluster.client.tables.mixed_rows import DeviceColumns

    numbers = [np.array([turn], dtype) for dtype in (np.bool_, np.int32, np.int64, np.float32, np.float64)]
    first = dict(zip("bilfdt", [*numbers, [f"round {turn}"]], strict=True))
    for time, columns in enumerate((first, dict.fromkeys("ifd", numbers[2])), 100 * turn):
        groups = [
            DeviceColumns([device], np.array([time + 10 * at]), {name: column})
            for device in ("root.db5.changes0", "root.db5.changes1")
            for at, (name, column) in enumerate(columns.items())
        ]
        session.insert_columns(groups)


def deletes_of_format_9(session, turn):
    """Deletions that carry their patterns. The backlog of a piped database also gets a dropped series."""
    first = 100 * turn
    session.execute(f"CREATE TIMESERIES root.exact.d.v{turn}(alias{turn}) INT64")
    for device in ("root.exact.d", "root.exact.deep.d"):
        session.insert_rows([(device, first + at, [f"v{turn}", "gone"], [at, at]) for at in range(4)])
    session.execute(f"DELETE FROM root.exact.d.alias{turn} WHERE time = {first}")
    session.execute(f"DELETE FROM root.exact.**.v{turn} WHERE time = {first + 1}")
    session.execute("DELETE TIMESERIES root.exact.*.gone")
    session.insert_row("root.piped.d", first, ["dropped"], [turn])
    session.execute("DELETE TIMESERIES root.piped.*.dropped")


def tag_keys_of_format_9(session, turn):
    """Each round frees the tag keys of the round before, and claims others for the same path."""
    if turn > 1:
        session.execute("DELETE TIMESERIES root.keyed.press.**")
    if session.tag_keys("root.keyed.press"):  # Release 0.8.0 has freed them with the series, and lacks this statement.
        session.execute("DROP UNUSED TAG KEYS root.keyed.press")
    assert {"root.keyed.press": [(f"key{turn}",)]} == session.tag_keys("root.keyed.press", [f"key{turn}"])
    session.insert_row("root.keyed.press.a", turn, ["v"], [turn])


def tiles_of_format_10(session, turn):
    """Nine days of a narrow, a wide and a sparse device. Later rounds overwrite and delete points of their tiles."""
    day_ms = 86_400_000
    first = 18_432 * day_ms
    if turn == 1:
        wide_names = [f"w{column:03}" for column in range(260)]
        for day in range(9):
            times = range(first + day * day_ms, first + (day + 1) * day_ms, day_ms // 100)
            session.insert_rows([("root.tiled.pump", time, ["p"], [time % 97 / 10]) for time in times])
            session.insert_rows([("root.tiled.wide", time, wide_names, [day] * 260) for time in times[::50]])
            session.insert_rows([("root.tiled.plc", time, [f"t{at % 40:02}"], [at]) for at, time in enumerate(times)])
        # Only a later point completes the span.
        session.insert_row("root.tiled.pump", first + 40 * day_ms, ["p"], [0.5])
    else:
        session.insert_row("root.tiled.plc", first + turn * day_ms, ["t00"], [-turn])
        session.execute(f"DELETE FROM root.tiled.wide.w00{turn} WHERE time = {first + day_ms}")


def files_of_format_11(session, turn):
    """Enough rows in irregular whole seconds for ticks: registers, 32-bit floats, integers alone, and sparse rows."""
    times = [60_000 * (600 * turn + at) + 1_000 * (at * at % 47) for at in range(600)]
    counts = [2_000 + 3 * at + at % 5 for at in range(600)]
    registers = [count * 0.1 for count in counts]
    widened = [float(np.float32(count / 100)) for count in counts]
    registers[7:10] = widened[17:20] = float("inf"), -0.0, 1 / 3
    roots = [count**0.5 for count in counts]
    names = ["register", "widened", "root2"]
    session.insert_tablet("root.ticks.plc", names, ["DOUBLE"] * 3, times, [registers, widened, roots])
    session.insert_tablet("root.ticks_only.meter", ["n"], ["INT64"], times, [counts])
    session.insert_rows([("root.ticks_sparse.d", times[at], [f"s{at % 40}"], [widened[at]]) for at in range(600)])


def files_of_format_12(session, turn):
    """Enough rows for statistics, with a signalling NaN after the smallest value of each round."""
    values = np.arange(600.0) + turn
    values.view(np.uint64)[1] = 0x7FF0_0000_0000_0002
    session.insert_tablet("root.minima.d", ["v"], ["DOUBLE"], 600 * turn + np.arange(600), [values])


def files_of_format_14(session, turn):
    """Enough rows without empty cells for a full file: decimals, values with all digits, and integers."""
    times = 600 * turn + np.arange(600)
    columns = [times / 4, np.sqrt(times + 0.5), 3 * times]
    session.insert_tablet("root.gapless.d", ["v", "w", "n"], ["DOUBLE", "DOUBLE", "INT64"], times, columns)


def rows_of_format_13(session, turn):
    """Whole numbers that create DOUBLE series, and a row that is refused because its device lies below a series."""
    session.insert_row("root.doubles.row", turn, [f"v{turn}"], [turn])
    session.insert_rows([(f"root.doubles.rows{at}", turn, [f"v{turn}"], [at]) for at in range(3)])
    try:
        session.insert_rows([(device, 10 + turn, ["w"], [1]) for device in ("root.doubles.row.v1", "root.doubles.row")])
    except RequestError as error:
        assert "root.doubles.row.v1" in str(error), error
    else:
        raise AssertionError("a device lies below a series")


def deletes_of_format_13(session, turn):
    """Each round deletes scattered points of the rounds before it and of its own, also in a piped database."""
    for device in ("root.listed.one", "root.listed.all", "root.piped.listed"):
        session.insert_rows([(device, 100 * turn + at, ["v", "w"], [at % 20 + 0.5, at / 4]) for at in range(60)])
    for series in ("root.listed.one.v", "root.listed.all.*", "root.piped.listed.w"):
        session.execute(f"DELETE FROM {series} WHERE v = {turn + 0.5}")


def deletes_of_format_14(session, turn):
    """Each round deletes scattered rows from two of a device's three series, which then share a list."""
    rows = [("root.listed.shared", 100 * turn + at, ["u", "v", "w"], [at % 20 + 0.5, 1.5, 2.5]) for at in range(60)]
    session.insert_rows(rows)
    session.execute(f"DELETE FROM root.listed.shared.v, root.listed.shared.w WHERE u = {turn + 0.5}")


def results_of_format_13(session, turn):
    """Each round empties a window of a continuous query, whose target then refuses the results of earlier runs."""

    def wait_for_results(count):
        for _ in range(600):
            if count == len(list(session.query("SELECT v FROM root.db6.counted"))):
                return
            sleep(0.1)
        raise AssertionError(f"the query has not left {count} results")

    if turn == 1:
        session.insert_row("root.feed_in.thinned", 1_000, ["v"], [0.5])
        session.execute("CREATE TIMESERIES root.db6.counted.v INT64")
        session.execute(
            "CREATE CQ counted RESAMPLE EVERY 18000d BOUNDARY 0 "
            "BEGIN SELECT count(v) INTO root.db6.counted(v) FROM root.feed_in.thinned GROUP BY(24h) END"
        )
    next_day = 86_400_000 + turn
    session.insert_row("root.feed_in.thinned", next_day, ["v"], [0.5])
    wait_for_results(2)
    session.execute(f"DELETE FROM root.feed_in.thinned.v WHERE time = {next_day}")
    wait_for_results(1)


def renames_of_format_13(session, turn, address):
    """A database with a sparse device is copied by a scan, and then renamed, which seals and drops it."""
    old, new = f"root.misspelt{turn}", f"root.renamed.r{turn}"
    session.execute(f"CREATE TIMESERIES {old}.d.v(speed) DOUBLE TAGS(unit=rpm)")
    session.insert_rows([(f"{old}.d", at, ["v"], [turn + at / 4]) for at in range(5)])
    session.insert_rows([(f"{old}.plc", at, [f"t{at % 40}"], [turn + at / 4]) for at in range(80)])
    session.execute(f"SELECT * INTO root.renamed.copy{turn}(::) FROM {old}.plc")
    subprocess.run(
        [sys.executable, "-m", "iotdb_cluster.cli.main", "rename", old, new, "-y", "--node", address], check=True
    )


def interrupted_renames_of_format_13(session, turn, address):
    """What renames leave if their commands are killed: a pending alias, a watch that has seen a write, and a seal."""
    # Earlier releases lack these modules, and import this file, too.
    from iotdb_cluster.apps.rename.calls import ClusterCalls, RenameCalls
    from iotdb_cluster.apps.rename.stages import PENDING_ALIAS
    from iotdb_cluster.client.connections.failover import parse_address
    from iotdb_cluster.client.connections.logins import Account
    from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest
    from iotdb_cluster.types.plans import ChangePropertiesPlan

    device = f"root.renamed.half{turn}"
    session.execute(f"CREATE TIMESERIES {device}.old(speed) DOUBLE")
    session.execute(f"CREATE TIMESERIES {device}.new DOUBLE")
    session.execute(f"CREATE DATABASE root.sealed{turn}")
    with closing(ClusterCalls([parse_address(address)], Account("root", "root", "UTC"))) as cluster:
        calls = RenameCalls(cluster)
        calls.change_properties([ChangePropertiesPlan(f"{device}.new", (), ((PENDING_ALIAS, "speed"),))])
        calls.step(RenameRequest(RenameAction.WATCH, "root.renamed", (f"{device}.old",), first=turn, last=100))
        session.insert_row(device, 50, ["old"], [0.5])
        _seal(calls.state(), f"root.sealed{turn}")


def renames_of_format_14(session, turn, address):
    """An unfinished rename whose points a DELETE has held and released. The earlier renames have ended."""
    from iotdb_cluster.apps.copying.calls import ClusterCalls
    from iotdb_cluster.apps.rename.calls import RenameCalls
    from iotdb_cluster.client.connections.failover import parse_address
    from iotdb_cluster.client.connections.logins import Account
    from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest
    from iotdb_cluster.types.path_pairs import PathPair

    old, new = f"root.renamed.from{turn}", f"root.renamed.to{turn}"
    session.insert_rows([(device, at, ["v"], [0.5]) for device in (old, new) for at in range(3)])
    with closing(ClusterCalls([parse_address(address)], Account("root", "root", "UTC"))) as cluster:
        pairs = (PathPair(f"{old}.*", f"{new}.*"),)
        RenameCalls(cluster).step(RenameRequest(RenameAction.BEGIN, paths=(old, new), pairs=pairs))
    session.execute(f"DELETE FROM {old}.v, {new}.v WHERE time = 1")
    # The pipe of this database remembers the rename.
    old, new = f"root.piped.from{turn}", f"root.piped.to{turn}"
    session.insert_row(old, turn, ["u"], [0.5])
    subprocess.run(
        [sys.executable, "-m", "iotdb_cluster.cli.main", "rename", old, new, "-y", "--node", address], check=True
    )


def queries_of_format_14(session, turn):
    """A continuous query whose windows follow the local clock. No window is due before 2100."""
    if turn == 1:
        session.execute(
            f"CREATE CQ shifts RESAMPLE BOUNDARY {YEAR_2100} BEGIN SELECT count(n) "
            "INTO root.db6.shifts(n) FROM root.hours.d GROUP BY LOCAL TIME(8h) END"
        )


def relations_of_format_14(session, turn):
    """A table that each round replaces, one of every type, a view, and a table that is dropped."""
    import pyarrow as pa

    from iotdb_cluster.types.relations import RelationKind

    calls = session.relations
    calls.store_table("root.lists", "numbers", pa.table({"n": [turn, 0]}), replace=True)
    types = [pa.bool_(), pa.int64(), pa.float32(), pa.float64(), pa.decimal128(12, 2), pa.string(), pa.date32()]
    columns = [pa.array([turn, None], pa.int32()).cast(arrow_type) for arrow_type in types]
    columns += [pa.array([turn, None], arrow_type) for arrow_type in (pa.time64("us"), pa.timestamp("us", "UTC"))]
    columns.append(pa.array([b"\xff", None]))
    calls.store_table("root.lists", f"Types {turn}", pa.table(columns, [str(column.type) for column in columns]))
    calls.store_view("root.lists", "report", f"SELECT n + {turn} FROM numbers", replace=True)
    if turn == 2:
        calls.drop("root.lists", "Types 1", RelationKind.TABLE)


def _seal(state, database):
    """No call of a client seals a database without dropping it, so this sends the plans as a node does."""
    from iotdb_cluster.client.admin.calls import DATA_SERVICE, NodeClient
    from iotdb_cluster.protocol.payloads.plans import encode_plan
    from iotdb_cluster.protocol.rpc.nodes import node_struct
    from iotdb_cluster.protocol.wire.structs import ProposeRequest
    from iotdb_cluster.server.requests.regions import RegionPlan
    from iotdb_cluster.types.plans import WatchPlan, WatchStep, open_database_plan

    for plan in (open_database_plan(database), WatchPlan(database, WatchStep.SEAL, "killed")):
        ((group, part),) = RegionPlan(database, state.incarnation_of(database), encode_plan(plan)).by_group(state.table)
        request = ProposeRequest(header=node_struct(state.node(group)), plans=[part.encode()], deadline_ms=60_000)
        statuses = []
        for node in state.nodes:  # Only the leader of the group responds with a status.
            with NodeClient(node.data_address, DATA_SERVICE, 60_000) as client:
                statuses += client.ask("propose", request).statuses
        assert {200} == {status.statusType.code for status in statuses}, statuses


def passwords_of_format_13(connect, address):
    """For a moment, the nodes demand their owner's secret. Then the meta group has a hash of the default password."""
    for old, new in (("root", "only ours"), ("only ours", "root")):
        with connect(address, password=old) as session:
            session.execute(f"ALTER USER root SET PASSWORD '{new}'")


if __name__ == "__main__":
    number, turn, address, kept = int(sys.argv[1]), int(sys.argv[2]), *sys.argv[3:]
    connect = SessionBeforeFormat4 if number < 4 else Session
    if number >= 13:  # From this format on, only the internal session has calls such as `tag_keys`.
        from iotdb_cluster.client.internal_session import InternalSession as connect
    with connect(address, **({"dialect": "2020"} if number >= 13 else {})) as session:
        every_format(session, turn, number)
        if number == 1 and kept != "log":
            twins_of_format_1(session, turn)
    if number >= 2:
        with connect(address, **({"todays_sql": True} if number == 2 else {"dialect": "current"})) as session:
            from_format_2(session, turn)
            if number >= 4:
                from_format_4(session, turn)
            if number >= 5:
                from_format_5(session, turn)
                accounts_of_format_5(session, turn)
                files_of_format_5(session, turn)
            if number >= 6:
                queries_of_format_6(session, turn)
                jobs_of_format_6(session, turn)
                pipes_of_format_6(session, turn, address)
            if number >= 7:
                queries_of_format_7(session, turn)
                pipes_of_format_7(session, turn, address)
                widenings_of_format_7(session, turn)
            if number >= 8:
                sparse_blocks_of_format_8(session, turn)
            if number >= 8 and kept != "mixed":
                negative_totals_of_format_8(session, turn, number)
            if number >= 9:
                deletes_of_format_9(session, turn)
                tag_keys_of_format_9(session, turn)
            if number >= 10:
                session.execute("ORDER HISTORY")
                if kept == "ordered":
                    tiles_of_format_10(session, turn)
            if number >= 11:
                files_of_format_11(session, turn)
            if number >= 12:
                files_of_format_12(session, turn)
            if number >= 13:
                rows_of_format_13(session, turn)
                deletes_of_format_13(session, turn)
                results_of_format_13(session, turn)
            if number >= 13 and kept != "mixed":
                renames_of_format_13(session, turn, address)
                interrupted_renames_of_format_13(session, turn, address)
            if number >= 14:
                renames_of_format_14(session, turn, address)
            if number >= 14:
                deletes_of_format_14(session, turn)
                files_of_format_14(session, turn)
                queries_of_format_14(session, turn)
                relations_of_format_14(session, turn)
    if number >= 13:
        passwords_of_format_13(connect, address)
