"""A model of a copy that fetches only what differs (docs/internals/storage.md, "Copies").

Two replicas apply one log of writes and deletions to a series with three timestamps. Each flushes and merges when it
likes, so their files, versions and numbers of deletions differ. Then one takes the state of the other, which may be
ahead of it or behind it. A checksum is the set of visible points itself, so the model has no collisions.

The receiver may have lost its catalog. It then has only the files of its directory, in an order that may be wrong.

The search looks for a replica whose points are not those of the log at its index.

In `RangeModel`, the source cannot vouch for a time range, and the other replica may serve it in its place.
"""

from typing import NamedTuple

TIMES = range(3)
WRITES = (((0,), "a"), ((1, 2), "a"), ((0, 1), "b"))
DELETIONS = ((0, 1), (2, 2))

RULES = {
    "whole_ranges": "files whose times overlap, on either replica, are kept or fetched together",
    "key_has_deletions": "a saved checksum counts only while the same deletions affect its files",
    "same_deletions": "a move takes the source's very files for equal without a checksum only under the same deletions",
    "keeps_own_deletions": "kept files stay under the deletions of their own replica",
    "raises_clean": "no deletion of the receiver affects a fetched file",
    "clips_deletions": "no deletion of the source affects a kept file, unless a checksum has confirmed that",
    "confirms_missed": "deletions that the receiver has missed are applied only if the checksums are equal then",
    "confirms_found": "files that no catalog names are kept only if their checksums are equal, like all others",
    "greatest_version": "the next flush gets a version above those of both replicas",
    "one_switch": "all ranges and the index change at once",
}

RANGE_RULES = {
    "unknown_is_not_empty": "an unknown range counts even where its replica has no file",
    "helper_knows": "a helper serves no range that overlaps an unknown range of its own",
    "needs_proof": "a helper's range serves only with an equal checksum, or if it is unchanged between both indexes",
    "proves_whole_range": "the proof covers all times of the exchanged files, not only the unknown ones",
    "later_epochs": "the proof uses the epochs of the replica with the later index",
    "epochs_have_deletions": "an epoch has the times of deletions, too",
    "joins_to_later": "two epochs that are joined get the later index",
    "distrusts_outvoted": "the checksum of an outvoted range confirms nothing",
    "rebuilt_is_cut": "a rebuilt file has only the times of the damaged one, whatever else its inputs have",
    "rebuilt_is_clean": "no deletion of its store affects a rebuilt file",
}


class Write(NamedTuple):
    times: tuple
    value: str


class Deletion(NamedTuple):
    first: int
    last: int
    number: int = 0


class File(NamedTuple):
    version: int
    clean: int
    points: tuple

    @property
    def first(self):
        return self.points[0][0]

    @property
    def last(self):
        return self.points[-1][0]


class Replica(NamedTuple):
    """What a manifest holds. Memory is left out, because a copy replaces it and the log brings it back."""

    covered: int = 0
    files: tuple = ()
    deletions: tuple = ()
    next_version: int = 1
    next_deletion: int = 1
    epochs: tuple = ()
    """For `RangeModel`: the last index of each flush, and the times that it has changed."""


class State(NamedTuple):
    log: tuple = ()
    source: Replica = Replica()
    receiver: Replica = Replica()
    phase: str = "log"
    """The replicas do not affect each other before the copy, so they take turns: "log", "source", "receiver"."""


def points_of_log(entries):
    points = {}
    for entry in entries:
        if isinstance(entry, Write):
            points |= dict.fromkeys(entry.times, entry.value)
        else:
            points = {time: value for time, value in points.items() if not entry.first <= time <= entry.last}
    return points


def visible(files, deletions):
    points = {}
    for file in sorted(files, key=lambda file: file.version):
        later = [deletion for deletion in deletions if deletion.number > file.clean]
        points |= {time: value for time, value in file.points if not any(d.first <= time <= d.last for d in later)}
    return points


def flushed(replica, log, index):
    entries = log[replica.covered : index]
    deleted = [entry for entry in entries if isinstance(entry, Deletion)]
    added = [entry._replace(number=number) for number, entry in enumerate(deleted, replica.next_deletion)]
    next_deletion = replica.next_deletion + len(added)
    points = tuple(sorted(points_of_log(entries).items()))
    # A border between two partitions lies after the first timestamp of some flushes, and not of others.
    for parts in {(points,), (points[:1], points[1:])}:
        files = tuple(File(replica.next_version, next_deletion - 1, part) for part in parts if part)
        yield Replica(
            index, replica.files + files, (*replica.deletions, *added), replica.next_version + 1, next_deletion
        )


def merged(replica):
    points = tuple(sorted(visible(replica.files, replica.deletions).items()))
    version = max(file.version for file in replica.files)
    return replica._replace(files=(File(version, replica.next_deletion - 1, points),) if points else (), deletions=())


def without_catalog(replica):
    """The deletions are lost. The result of an unfinished merge may lie beside its sources."""
    leftovers = merged(replica).files if replica.files else ()
    for found in (replica.files, replica.files[::-1], replica.files + leftovers):
        files = tuple(File(version, 0, file.points) for version, file in enumerate(found, 1))
        yield Replica(files=files, next_version=len(files) + 1)


def ranges_of(files):
    """The first and last time of each set of files whose times overlap."""
    ranges = []
    for file in sorted(files, key=lambda file: file.first):
        if ranges and file.first <= ranges[-1][1]:
            ranges[-1] = ranges[-1][0], max(ranges[-1][1], file.last)
        else:
            ranges.append((file.first, file.last))
    return ranges


class Model:
    def __init__(self, without=None, *, entries=3):
        self.rules = RULES.keys() - {without}
        self.entries = entries

    def steps(self, state):
        for label, after in self._steps(state):
            yield label, after, None

    @staticmethod
    def check(state):
        for replica in (state.source, state.receiver):
            if visible(replica.files, replica.deletions) != points_of_log(state.log[: replica.covered]):
                return "a replica has other points than the log at its index"
        return None

    def _steps(self, state):
        if state.phase == "log" and len(state.log) < self.entries:
            for entry in (*(Write(*each) for each in WRITES), *(Deletion(*each) for each in DELETIONS)):
                yield f"{entry} is logged", state._replace(log=(*state.log, entry))
        elif state.phase == "log":
            yield "the log is complete", state._replace(phase="source")
        elif state.phase == "source":
            yield from ((label, state._replace(source=after)) for label, after in self._jobs(state.source, state.log))
            yield "the source makes an offer", state._replace(phase="receiver")
        else:
            jobs = self._jobs(state.receiver, state.log)
            yield from ((label, state._replace(receiver=after)) for label, after in jobs)
            if state.phase == "receiver":
                for damaged in (None, *state.receiver.files):
                    copy = self._copied(state.receiver, state.source, damaged)
                    yield f"a copy, with damage in {damaged}", State(state.log, Replica(), copy, "copied")
                for found in without_catalog(state.receiver):
                    copy = self._copied(found, state.source, None, is_trusted="confirms_found" not in self.rules)
                    yield f"a copy to the files {found.files}", State(state.log, Replica(), copy, "copied")

    @staticmethod
    def _jobs(replica, log):
        for index in range(replica.covered + 1, len(log) + 1):
            yield from ((f"a flush up to {index}", after) for after in flushed(replica, log, index))
        if len(replica.files) > 1 or (replica.files and replica.deletions):
            yield "a merge", merged(replica)

    def _checksum(self, files, deletions):
        return visible(files, deletions if "key_has_deletions" in self.rules else ())

    def _key(self, files, deletions):
        """The content of each file in the order of versions, with the times of the deletions that affect it."""
        counted = deletions if "same_deletions" in self.rules else ()
        return [
            (file.points, {(each.first, each.last) for each in counted if each.number > file.clean})
            for file in sorted(files, key=lambda file: file.version)
        ]

    def _copied(self, own, source, damaged, *, is_trusted=False):
        shift = own.next_deletion - 1
        missed = [each._replace(number=each.number + shift) for each in source.deletions]
        ranges = ranges_of(own.files + source.files)
        if "whole_ranges" not in self.rules:
            ranges = ranges_of(source.files)
        files = []
        deletions = list(own.deletions if "keeps_own_deletions" in self.rules else ())
        for first, last in ranges:
            ours = [file for file in own.files if first <= file.first <= last]
            theirs = [file for file in source.files if first <= file.first <= last]
            wanted = self._checksum(theirs, source.deletions)
            clipped = [each._replace(first=max(first, each.first), last=min(last, each.last)) for each in missed]
            after_missed = self._checksum(ours, [*own.deletions, *missed])
            is_identical = self._key(ours, own.deletions) == self._key(theirs, source.deletions)
            is_equal = is_identical or self._is_equal(self._checksum(ours, own.deletions), wanted, first, last)
            if damaged not in ours and (is_equal or (is_trusted and ours)):
                files += ours
            elif damaged not in ours and missed and (after_missed == wanted or "confirms_missed" not in self.rules):
                files += ours
                deletions += clipped
            else:
                raised = shift if "raises_clean" in self.rules else 0
                files += [file._replace(clean=file.clean + raised) for file in theirs]
                deletions += clipped if "clips_deletions" in self.rules else missed
            if "one_switch" not in self.rules:
                rest = [file for file in own.files if file.first > last]
                return own._replace(files=(*files, *rest), deletions=tuple(deletions))
        next_version = max(own.next_version, source.next_version)
        if "greatest_version" not in self.rules:
            next_version = source.next_version
        return Replica(source.covered, tuple(files), tuple(deletions), next_version, shift + source.next_deletion)

    @staticmethod
    def _is_equal(ours, theirs, first, last):
        """A checksum is that of the points between the borders, even if a file reaches beyond them."""
        return {time: value for time, value in ours.items() if first <= time <= last} == theirs


class Unknown(NamedTuple):
    first: int
    last: int
    is_outvoted: bool
    file: File | None = None


def with_a_fault(replica):
    """A file is damaged. Or the replica has silently lost its points, and is outvoted."""
    for file in replica.files:
        yield replica, Unknown(file.first, file.last, is_outvoted=False, file=file)
        others = tuple(each for each in replica.files if each is not file)
        yield replica._replace(files=others), Unknown(file.first, file.last, is_outvoted=True)


def points_within(replica, times):
    return {time: value for time, value in visible(replica.files, replica.deletions).items() if time in times}


class RangeModel(Model):
    """The receiver is the helper. `Model` has shown that whole ranges of two replicas can be joined."""

    def __init__(self, without=None, *, entries=3):
        super().__init__(entries=entries)
        self.rules = RANGE_RULES.keys() - {without}

    def _steps(self, state):
        if state.phase == "receiver":
            jobs = self._jobs(state.receiver, state.log)
            yield from ((label, state._replace(receiver=after)) for label, after in jobs)
        else:
            yield from super()._steps(state)

    def _jobs(self, replica, log):
        for label, after in super()._jobs(replica, log):
            if after.covered == replica.covered:
                yield label, after
                continue
            changed = list(after.files[len(replica.files) :])
            if "epochs_have_deletions" in self.rules:
                changed += after.deletions[len(replica.deletions) :]
            times = frozenset(time for each in changed for time in range(each.first, each.last + 1))
            yield label, after._replace(epochs=(*replica.epochs, (after.covered, times)))
        if len(replica.epochs) > 1:
            (earlier, some), (later, more), *rest = replica.epochs
            index = later if "joins_to_later" in self.rules else earlier
            yield "two epochs are joined", replica._replace(epochs=((index, some | more), *rest))

    def check(self, state):
        if state.phase != "receiver":
            return None
        expected = points_of_log(state.log[: state.source.covered])
        for source, unknown in with_a_fault(state.source):
            for helper, unknown_there in ((state.receiver, None), *with_a_fault(state.receiver)):
                points = self._completed(source, unknown, helper, unknown_there)
                if points is not None and points != expected:
                    return "a copy has other points than the log at the index of its offer"
                if self._rebuilt(source, unknown, helper, unknown_there) not in (None, expected):
                    return "a store with a rebuilt file has other points than the log at its index"
                if points is None and unknown_there is None and helper.covered == source.covered:
                    return "an intact replica at the same index does not serve, so a repair might never end"
        return None

    def _completed(self, source, unknown, helper, unknown_there):
        """The points of the copy, or None if it must wait."""
        has_files = any(file.first <= unknown.last and unknown.first <= file.last for file in source.files)
        if not has_files and "unknown_is_not_empty" not in self.rules:
            return points_within(source, TIMES)
        ranges = ranges_of([*source.files, *helper.files, *filter(None, (unknown, unknown_there))])
        (times,) = [range(first, last + 1) for first, last in ranges if first <= unknown.first <= last]
        if unknown_there is not None and unknown_there.first in times and "helper_knows" in self.rules:
            return None
        has_checksum = not unknown.is_outvoted or "distrusts_outvoted" not in self.rules
        is_equal = has_checksum and points_within(source, times) == points_within(helper, times)
        proved = times if "proves_whole_range" in self.rules else range(unknown.first, unknown.last + 1)
        if "needs_proof" in self.rules and not is_equal and not self._is_unchanged(source, helper, proved):
            return None
        return points_within(source, set(TIMES) - set(times)) | points_within(helper, times)

    def _rebuilt(self, source, unknown, helper, unknown_there):
        """The points after only the damaged file is replaced, or None if the helper cannot serve its times."""
        times = range(unknown.first, unknown.last + 1)
        is_refused = unknown_there is not None and len(ranges_of([unknown, unknown_there])) == 1
        if unknown.is_outvoted or is_refused or not self._is_unchanged(source, helper, times):
            return None
        inputs = tuple(file for file in helper.files if file.first <= unknown.last and unknown.first <= file.last)
        points = points_within(helper._replace(files=inputs), times if "rebuilt_is_cut" in self.rules else TIMES)
        clean = source.next_deletion - 1 if "rebuilt_is_clean" in self.rules else 0
        kept = [file for file in source.files if file is not unknown.file]
        return visible([*kept, File(source.next_version, clean, tuple(points.items()))], source.deletions)

    def _is_unchanged(self, source, helper, times):
        earlier, later = sorted((source, helper), key=lambda replica: replica.covered)
        epochs = later.epochs if "later_epochs" in self.rules else source.epochs
        return all(changed.isdisjoint(times) for index, changed in epochs if index > earlier.covered)
