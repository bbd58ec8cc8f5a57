"""A collected column has the strings that were put into it, in both of its forms, and holds no others."""

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.coded_texts import CodedTexts, TextDictionary
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.page_texts import TextCollector
from iotdb_cluster.columns.values import object_array

ROW_COUNT = 12
SOURCES = st.lists(st.tuples(st.lists(st.binary(max_size=3), min_size=1, max_size=5), st.booleans()), max_size=4)


def source_column(strings, codes, is_file):
    if not is_file:
        return Column(object_array(strings)[codes])
    offsets = np.cumsum([0, *map(len, strings)], dtype=np.int32)
    return CodedTexts(TextDictionary(offsets, b"".join(strings)), codes.astype(np.uint8), None)


@given(SOURCES, st.randoms(use_true_random=False))
def test_a_collected_column_has_the_strings_of_its_rows(sources, random):
    collector, expected, free = TextCollector(ROW_COUNT), [b""] * ROW_COUNT, list(range(ROW_COUNT))
    for strings, is_file in sources:
        rows = random.sample(free, random.randint(0, len(free)))
        codes = np.array([random.randrange(len(strings)) for _ in rows], np.int64)
        collector.put(np.array(rows, np.int64), source_column(strings, codes, is_file))
        for row, code in zip(rows, codes, strict=True):
            expected[row] = strings[code]
        if random.random() < 0.5:
            del expected[random.randint(1, len(expected)) :]
            collector.keep_first(len(expected))
        free = [row for row in free if row not in rows and row < len(expected)]
    column = collector.column(slice(None), None)
    assert expected == column.values.tolist() == column.packed().entries().tolist()
    held = [part.data if isinstance(part, TextDictionary) else b"".join(part) for part in collector._parts]
    assert sum(map(len, held)) <= sum(map(len, expected))
