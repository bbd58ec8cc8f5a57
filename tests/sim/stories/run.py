"""Plays a story."""

import gc
import hashlib
import traceback
from collections import defaultdict
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from tempfile import TemporaryDirectory
from unittest.mock import patch

from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.storage.timeseries.parquet.writer import _Writer
from tests.sim.cluster.real_clients import real_clients_in
from tests.sim.stories.backups import Backups
from tests.sim.stories.cluster import Cluster
from tests.sim.stories.dashboard import Dashboard
from tests.sim.stories.meetings import Meetings
from tests.sim.stories.model import Model
from tests.sim.stories.step import Skipped
from tests.sim.stories.story import Story, short_repr

_remembered_scrypt = lru_cache(1_024)(hashlib.scrypt)


class Run:
    """All that the steps of one story share."""

    def __init__(self, cluster, directory):
        self.cluster = cluster
        self.model = Model()
        self.meetings = Meetings()
        self.line_writer = LineWriter()
        self.backups = Backups(cluster, directory)
        self.dashboard = Dashboard(cluster.setup.seed)
        self.saved = None
        """The name of the user's last backup, and the model of that moment."""
        self.earlier_files = defaultdict(list)
        """For each node, the content of its stores before each `Flush`."""

    def remember_files(self, node):
        paths = [path for path in node.disk.files() if path.startswith("data/")]
        self.earlier_files[node].append({path: node.disk.read(path) for path in paths})

    def take(self, step):
        self.cluster.trace.note("story", short_repr(step))
        with suppress(Skipped):
            step.play(self)
        self.meetings.note_change(step.kind(), self.model.changed)
        self.model.changed = set()
        if self.cluster.setup.has_dashboard:
            self.dashboard.refresh(self)
        self.cluster.check_stores()


@dataclass(frozen=True)
class Failure:
    position: int
    """That of the failed step in its story."""
    kind: str
    message: str


@dataclass(frozen=True)
class Outcome:
    failure: Failure | None
    meetings: Meetings
    digest: str
    """The hash of all that has happened in the simulator."""


def play(story, show=None):
    cluster = Cluster(story.setup, show)
    with ExitStack() as stack:
        # A story keeps most of its objects until it ends, so looking for garbage before that only costs time.
        gc.disable()
        stack.callback(gc.enable)
        run = Run(cluster, stack.enter_context(TemporaryDirectory()))
        stack.enter_context(real_clients_in(cluster))
        stack.enter_context(story.setup.constants())
        stack.enter_context(run.meetings.watching())
        stack.enter_context(patch.object(hashlib, "scrypt", _remembered_scrypt))
        if story.setup.is_upgraded:
            stack.enter_context(_first_files_without_ranges(cluster))
        stack.callback(cluster.close)
        cluster.boot()
        return Outcome(_first_failure(run, story.steps), run.meetings, cluster.trace.digest)


def _first_files_without_ranges(cluster):
    """Until a node restarts, list new files as the releases before format 10 did. Only ORDER HISTORY orders those."""
    finish = _Writer._finish

    def finish_without_range(writer):
        file = finish(writer)
        is_old = not file.is_tile and all(node.starts <= 1 for node in cluster.nodes)
        return replace(file, series=None) if is_old else file

    return patch.object(_Writer, "_finish", finish_without_range)


def _first_failure(run, steps):
    for position, step in enumerate(steps):
        try:
            run.take(step)
        except Exception as error:  # noqa: BLE001 - whatever the product raises here is a finding
            return Failure(position, type(error).__name__, f"{short_repr(step)}\n{traceback.format_exc(-4)}")
    return None


def check(setup, *steps):
    """Play a transcript."""
    failure = play(Story(setup, list(steps))).failure
    assert failure is None, failure.message


def fault_of_story(seed):
    failure = play(Story.draw(seed)).failure
    return failure and failure.message
