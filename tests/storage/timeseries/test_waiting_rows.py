"""Single rows become a block in a turn, so that must not take Python's time for each value."""

from iotdb_cluster.storage.timeseries.memory.memtable import arrays_of_rows, shape_of
from iotdb_cluster.types.schema import DataType
from tests.counting import lines_in


def rows_of_two_controllers(count, width):
    shapes = [shape_of(tuple((f"plc{plc}_{at}", DataType.DOUBLE) for at in range(width))) for plc in (0, 1)]
    return [(f"root.a.plc{time % 2}", time, shapes[time % 2], (time / 2,) * width) for time in range(count)]


def test_more_rows_cost_no_line_for_each_value():
    few, many = (rows_of_two_controllers(count, width=200) for count in (100, 200))
    more_lines = lines_in(lambda: arrays_of_rows(many)) - lines_in(lambda: arrays_of_rows(few))
    assert more_lines < 20 * 100


def test_rows_of_several_shapes_and_types_keep_their_values():
    pump = shape_of((("on", DataType.BOOLEAN), ("v", DataType.INT64), ("note", DataType.TEXT), ("v", DataType.INT64)))
    fan = shape_of((("v", DataType.DOUBLE), ("on", DataType.BOOLEAN)))
    rows = arrays_of_rows(
        [("root.a.pump", 1, pump, (True, 0, b"dry", 2**62 + 1)), ("root.a.fan", 2, fan, (0.5, False))]
    )
    found = {key: column.present(rows.times) for key, column in rows.columns.items()}
    assert {
        ("on", DataType.BOOLEAN): ([2, 1], [False, True]),
        ("v", DataType.INT64): ([1], [2**62 + 1]),
        ("v", DataType.DOUBLE): ([2], [0.5]),
        ("note", DataType.TEXT): ([1], [b"dry"]),
    } == {key: (points.times.tolist(), points.values.tolist()) for key, points in found.items()}
