"""A value of each kind that a pipe sends or stores. No field has its default."""

import numpy as np

from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.pipes import steps
from iotdb_cluster.cluster.metagroup.pipes.notes import CentreExpiry, LeftOutSeries, PipeNotes, Protection
from iotdb_cluster.cluster.metagroup.pipes.pipe import IncomingPipe, Link, Pipe, PipeOptions, PipeView, Sweep
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.columns.blocks import ENDS, DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import object_array
from iotdb_cluster.protocol.payloads import pipes as codec
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.pipes import (
    Database,
    DigestRequest,
    DigestResponse,
    ExpiredTimes,
    PipeSchema,
    RangeDigest,
    Scope,
    Sender,
)
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import Compression, DataType, Encoding, LogicalType, Measurement
from iotdb_cluster.types.series_ranges import ALL_SERIES, SeriesRanges
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan

_GAPS = np.array([True, False, True, True, False])
ROWS = DeviceRows(
    ("", ".`a.b`.größe"),
    np.array([2, 5], ENDS),
    np.array([LEAST_TIME, GREATEST_TIME, -1, 0, 1_000]),
    {
        ("on", DataType.BOOLEAN): Column(np.array([True, False, False, True, True]), _GAPS),
        ("i", DataType.INT32): Column(np.array([-(2**31), 2**31 - 1, 0, 1, 2], np.int32)),
        ("n", DataType.INT64): Column(np.array([LEAST_TIME, GREATEST_TIME, 0, -1, 1])),
        ("f", DataType.FLOAT): Column(np.array([20.25, 0.1, np.inf, -0.0, 20.5], np.float32), _GAPS),
        ("d", DataType.DOUBLE): Column(np.array([20.01, 20.02, np.nan, 1 / 3, 19.99])),
        ("t", DataType.TEXT): Column(object_array([b"", b"", b"a\nb", b"\0\xff", b""]), _GAPS),
    },
)

SOURCE, TARGET = Database("root.plant", b"source-1"), Database("root.ulm", b"target-1")
_TAGGED = (Measurement("bar", DataType.DOUBLE, Encoding.PLAIN, Compression.SNAPPY, (("tag:unit", "bär"),)),)
_DIGESTS = (
    RangeDigest(".a", "v", 3, 2**64 - 1, LEAST_TIME, 5),
    RangeDigest(".b", "", 1, 0, GREATEST_TIME, GREATEST_TIME),
)

CALLS = {
    "sender": (Sender(TARGET, b"holder"), codec.encode_sender, codec.read_sender),
    "request": (
        DigestRequest(TARGET, (Scope(LEAST_TIME, 5), Scope(6, 7, ()), Scope(8, 9, ("", ".a"))), True, 77),
        codec.encode_digest_request,
        codec.read_digest_request,
    ),
    "digests": (
        DigestResponse((_DIGESTS, (), _DIGESTS[:1]), True, ExpiredTimes({"": 4, ".**": 5}), ExpiredTimes({".a": 6})),
        codec.encode_digests,
        codec.read_digests,
    ),
    "schema": (
        PipeSchema({"": _TAGGED, ".a": (), ".b": _TAGGED}, ((".line", ("hall", "site")),)),
        codec.encode_schema,
        codec.read_schema,
    ),
    "removals": (
        (DeletedTimes(".a", ("v", "w"), SpanList.of([(LEAST_TIME, 5), (7, 7)])),),
        codec.encode_removals,
        codec.read_removals,
    ),
}
"""Each value with its encoder and its reader."""

OPTIONS = PipeOptions("ulm", SOURCE.path, "centre:6667", TARGET.path, 10_000, True)
_WRITTEN, _DELETED = MarkedSpan(1, 2), MarkedSpan(3, 4, "root.plant.*.bar")
_LOSS = Loss("ulm", LossCause.DELETE_NOT_CARRIED, "root.plant.press.bar", 5, 6)
OUTGOING = Pipe(
    options=OPTIONS,
    user="sender",
    created_ms=7,
    lease_id=b"holder",
    stepped_at_ms=8,
    changes=Backlog(9, (_WRITTEN, _DELETED), (MarkedSpan(10, 11),)),
    checks=Backlog(12, (MarkedSpan(13, 14),), (MarkedSpan(15, 16),)),
    link=Link(TARGET.id, 17, (MarkedSpan(18, 19),), (MarkedSpan(20, 21),), True),
    taken_at_ms=22,
    delivered_ms=23,
    left_out="größe",
    sweep=Sweep(24, 25),
    losses=(_LOSS,),
)
INCOMING = IncomingPipe(
    "bonn", TARGET, SOURCE, 26, (b"origin",), b"holder", 27, 2_800, 29, "left", 30, "station", "10.0.0.1", 31, 32
)
PIPES = Pipes((OUTGOING,), (INCOMING,))
VIEW = PipeView(SOURCE, 33, OUTGOING, INCOMING)

_STEP_ID = steps.StepId("ulm", b"holder", 9)
STEPS = [
    steps.PipeOpened(OPTIONS, b"holder", True, "sender", 34),
    steps.PipeAdvanced(
        _STEP_ID,
        (_DELETED,),
        (MarkedSpan(13, 13),),
        (MarkedSpan(20, 20),),
        (_LOSS,),
        "a",
        Sweep(35, 36),
        True,
        True,
        37,
    ),
    steps.PipeLinked(_STEP_ID, steps.Resync.ADOPT, b"target-2", 38),
    steps.PipeAccepted(INCOMING, SOURCE.id, 27),
    steps.PipeDropped("ulm"),
    steps.PipeLossesCleared("ulm"),
]

# -- format 7 ----------------------------------------------------------------------------------------------------------

NOTES = PipeNotes(
    Protection(
        (MarkedSpan(39, 40),),
        SeriesRanges({(".a", "v"): (MarkedSpan(41, 42),)}),
        SeriesRanges({ALL_SERIES: (ALL_TIMES,)}),
        b"listed",
    ),
    (LeftOutSeries(".a", "on", LogicalType.DATE, DataType.BOOLEAN), LeftOutSeries("", "b", DataType.FLOAT, None)),
    CentreExpiry(ExpiredTimes({"": 43}), ExpiredTimes({".**": 44})),
)
_NEWER_LOSS = Loss("ulm", LossCause.TOO_OLD_FOR_CENTRE, "root.plant.press", 45, 46)
_NOTED = OUTGOING._replace(notes=NOTES, losses=(_LOSS, _NEWER_LOSS))
NOTED_PIPES = Pipes(
    (_NOTED,), (INCOMING,), (Loss("kiel", LossCause.SOURCE_DROPPED, "root.gone", 47, 48),), frozenset({"root.standby"})
)
NOTED_VIEW = VIEW._replace(outgoing=_NOTED, is_former_target=True)
NOTED_STEP = STEPS[1]._replace(losses=(_NEWER_LOSS,), notes=NOTES, withdrawn=(_LOSS,))
DAMAGE_STEP = steps.SourceDamaged(OPTIONS.database, FileLoss(b"digest", (MarkedSpan(49, 50),)))
