"""`--keep-all` moves repeated rows to free timestamps, and an import replaces stored points only with `--overwrite`."""

from pathlib import Path
from random import Random

import pytest

from iotdb_cluster import Session
from iotdb_cluster.apps.import_export.importer.comparing import forecast, moved_rows
from iotdb_cluster.errors import ValueRefused
from tests.apps.import_export.rig import imported
from tests.apps.import_export.test_import import node, run

__all__ = ["node", "run"]

T = 1_700_000_000_000


def write(path, rows, head="time,v"):
    Path(path).write_text("\n".join([head, *(",".join(map(str, (T + time, *cells))) for time, *cells in rows)]))
    return path


@pytest.fixture
def session(node):
    with Session([node.client_address]) as opened:
        yield opened


def points(session, device):
    return [(time - T, *values) for time, *values in session.query(f"SELECT * FROM {device}")]


@pytest.mark.parametrize("seed", range(4))
def test_the_rows_of_unsorted_files_get_the_timestamps_that_a_loop_gives_them(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(moved_rows, "REQUEST_POINTS", 50)
    random = Random(seed)
    rows = [(random.randrange(600), number + 0.5, -number - 0.5) for number in range(400)]
    files = [write(tmp_path / f"{half}.csv", rows[200 * half :][:200], "time,v,w") for half in range(2)]
    expected, free = {}, 0
    for time, value, _ in sorted(rows):
        expected[T + max(time, free)] = value
        free = max(time, free) + 1
    store = imported(*files, keep_all=True)
    assert {"v": expected, "w": {time: -value for time, value in expected.items()}} == store.points
    assert 800 == store.result.points
    assert (
        f"moves {sum(T + time not in expected or expected[T + time] != v for time, v, _ in rows)} rows" in store.notes
    )


def test_the_latest_event_of_a_log_with_its_newest_row_first_stays_the_latest(tmp_path):
    older = write(tmp_path / "a.csv", [(-9, 0.5), (-9, 1.5)])
    newer = write(tmp_path / "b.csv", [(20, 6.5), (20, 5.5), (10, 4.5), (0, 3.5), (0, 2.5)])
    assert {"v": [number + 0.5 for number in range(7)]} == imported(older, newer, keep_all=True).values


def test_lines_move_in_the_order_of_their_exact_times(tmp_path):
    lines = [f"m v={value} {T * 10**6 + rest}" for value, rest in [(3, 9), (1, 5), (2, 5), (3, 10)]]
    (tmp_path / "a.lp").write_text("\n".join(lines))
    with pytest.raises(ValueRefused, match="--keep-all.*--keep-last"):
        imported(tmp_path / "a.lp")
    assert {"m.v": {T: 1, T + 1: 2, T + 2: 3}} == imported(tmp_path / "a.lp", keep_all=True).points


def test_a_fast_signal_is_refused(tmp_path):
    with pytest.raises(ValueRefused, match="root.p.v at .* finds no free timestamp.*--precision us"):
        imported(write(tmp_path / "a.csv", [(0, number + 0.5) for number in range(1_002)]), keep_all=True)


def test_the_steps_of_a_test_program_are_not_proposed_as_devices(tmp_path):
    # The tester logs the end of a step and the start of the next one at the same time.
    rows = [(30_000 * (9 * step + row), step % 3 + 1, 3 + step + row / 16) for step in range(9) for row in range(10)]
    path = write(tmp_path / "cell.csv", rows, "time,Step_Index,Voltage")
    with pytest.raises(
        ValueRefused, match=r"8 of 90 rows would be overwritten, such as [^ ]+ at [^ ]+ --keep-all"
    ) as refusal:
        imported(path)
    assert "Step_Index'" not in refusal.value.message
    assert [voltage for *_, voltage in rows] == imported(path, keep_all=True).values["Voltage"]


@pytest.mark.slow
def test_a_second_run_changes_nothing_and_moved_rows_pass_stored_points(run, session):
    session.insert_row("root.log.a", T + 1, ["part"], ["other"])
    write("log.csv", [(0, "belt"), (0, "fan"), (0, "belt"), (3, "pump"), (9_000, "fan")], "time,part")
    command = "import", "log.csv", "--prefix", "root.log.a", "--device-column", "", "--keep-all"
    for more in ((), (), ("--verify",), ("--dry-run",)):
        done = run(*command, *more)
        assert 0 == done.exit_code, (done.exception, done.output)
        assert "moves 3 rows to free timestamps, by up to 3 ms" in done.output
        assert [*enumerate(["belt", "other", "fan", "belt", "pump"]), (9_000, "fan")] == points(session, "root.log.a")


@pytest.mark.slow
@pytest.mark.parametrize("more", [(), ("--keep-all",)])
def test_stored_points_get_other_values_only_with_overwrite(run, session, more):
    device = f"root.loggers.d{len(more)}"

    def load(rows, *options):
        return run(
            "import", write("a.csv", [*rows, *[(9, 0.5), (9, 1.5)] * len(more)]), "--prefix", device, *more, *options
        )

    assert [0, 0] == [load([(0, 1.5)]).exit_code, load([(0, 1.5), (1, 2.5)]).exit_code]
    for options in ((), ("--dry-run",)):
        refusal = load([(0, 81.5), (1, 2.5), (2, 3.5)], *options).exception
        assert "would replace 1 stored point" in str(refusal) and "--overwrite" in str(refusal)
    assert [(0, 1.5), (1, 2.5)] == points(session, device)[: -2 * len(more) or None]
    assert 0 == load([(0, 81.5), (2, 3.5)], "--overwrite").exit_code
    assert [(0, 81.5), (1, 2.5), (2, 3.5)] == points(session, device)[:3]


@pytest.mark.slow
def test_a_new_time_range_and_unreadable_series_are_not_compared(run, session, monkeypatch):
    monkeypatch.delattr(forecast, "verify")
    for time in (0, 5):
        assert 0 == run("import", write("a.csv", [(time, 1.5)]), "--prefix", "root.blind.d").exit_code
    session.execute("CREATE USER writer 'a long password'")
    session.execute("GRANT USER writer PRIVILEGES INSERT_TIMESERIES ON root.blind")
    login = "--user", "writer", "--password", "a long password"
    done = run("import", write("a.csv", [(0, 2.5)]), "--prefix", "root.blind.d", *login)
    assert 0 == done.exit_code, done.exception
    assert [(0, 2.5), (5, 1.5)] == points(session, "root.blind.d")


BURST = [(0, 1.5), (0, 2.5), (0, 1.5), (1, 3.5)]


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ([BURST, BURST], [1.5, 2.5, 1.5, 3.5]),
        ([[(-9, 0.5), *BURST], [*BURST, (9, 4.5)], BURST], [0.5, 1.5, 2.5, 1.5, 3.5, 4.5]),
        ([BURST[:2], BURST], [1.5, 2.5, 1.5, 3.5]),
        ([BURST, BURST[:2]], [1.5, 2.5, 1.5, 3.5]),
        ([BURST, BURST[1:]], [1.5, 2.5, 1.5, 3.5]),
        ([BURST, [(0, 2.5), (0, 9.5)]], [1.5, 2.5, 1.5, 9.5, 3.5]),
    ],
)
@pytest.mark.parametrize("suffix", ["csv", "lp"])
def test_rows_that_overlapping_files_share_are_stored_once(tmp_path, files, expected, suffix):
    paths = [tmp_path / f"{number}.{suffix}" for number in range(len(files))]
    for path, rows in zip(paths, files, strict=True):
        if suffix == "csv":
            write(path, rows)
        else:
            path.write_text("".join(f"m v={value} {T + time}\n" for time, value in rows))
    assert [expected] == list(imported(*paths, keep_all=True).values.values())


@pytest.mark.parametrize("names", ["v vw", "vw v", "v vw vw", "uv vw", "v vw uvw"])
@pytest.mark.parametrize("suffix", ["csv", "lp"])
def test_overlapping_files_with_different_columns_share_their_rows(tmp_path, names, suffix):
    rows = [(time, {"u": -number - 0.5, "v": value, "w": number + 0.5}) for number, (time, value) in enumerate(BURST)]
    paths = [tmp_path / f"{number}.{suffix}" for number, _ in enumerate(names.split())]
    for path, own in zip(paths, names.split(), strict=True):
        if suffix == "csv":
            write(path, [(time, *map(values.get, own)) for time, values in rows], ",".join(["time", *own]))
        else:
            fields = [",".join(f"{name}={values[name]}" for name in own) for _, values in rows]
            path.write_text("".join(f"m {text} {T + time}\n" for text, (time, _) in zip(fields, rows, strict=True)))
    expected = {name: {T + at: values[name] for at, (_, values) in enumerate(rows)} for name in names.replace(" ", "")}
    assert expected == {path[-1]: points for path, points in imported(*paths, keep_all=True).points.items()}


def test_a_row_that_differs_in_a_shared_column_is_no_copy(tmp_path):
    first = write(tmp_path / "a.csv", [(0, 1.5, 2.5)], "time,u,v")
    second = write(tmp_path / "b.csv", [(0, 1.5, 3.5, 4.5)], "time,u,v,w")
    expected = {"u": {T: 1.5, T + 1: 1.5}, "v": {T: 2.5, T + 1: 3.5}, "w": {T + 1: 4.5}}
    assert expected == imported(first, second, keep_all=True).points


def test_rows_of_two_files_that_only_swap_their_values_are_no_copies(tmp_path):
    files = [write(tmp_path / f"{row[1]}.csv", [row], "time,v,w") for row in ((0, 1.5, 2.5), (0, 2.5, 1.5))]
    assert {"v": [1.5, 2.5], "w": [2.5, 1.5]} == imported(*files, keep_all=True).values


def test_lines_with_equal_values_within_one_timestamp_do_not_collide(tmp_path):
    (tmp_path / "a.lp").write_text(f"m v=1 {T * 10**6 + 5}\nm v=1 {T * 10**6 + 9}\n")
    assert {"m.v": {T: 1}} == imported(tmp_path / "a.lp").points
