"""The formats of stored data and of calls between nodes (docs/internals/formats.md).

One number covers all files, log entries and calls. A release reads every format up to its own, and serves those
from `MINIMUM_FORMAT` on.
Code that depends on the format asks `supports` for a `Feature`. Only readers and writers of the number compare it.
"""

from collections.abc import Mapping
from enum import Enum

from iotdb_cluster.errors import ReleaseTooOld

FORMAT_2 = 2
"""The format of a cluster whose meta log names none."""
FORMAT_3 = 3
FORMAT_4 = 4
FORMAT_5 = 5
FORMAT_6 = 6
FORMAT_7 = 7
FORMAT_8 = 8
FORMAT_9 = 9
FORMAT_10 = 10
FORMAT_11 = 11
FORMAT_12 = 12
FORMAT_13 = 13
FORMAT_14 = 14

MINIMUM_FORMAT = FORMAT_13
"""The oldest format in which a cluster serves clients: that of the previous release. Older data is still read."""
NEWEST_FORMAT = FORMAT_14

FIRST_RELEASES: Mapping[int, str] = {
    FORMAT_3: "0.2.0",
    FORMAT_4: "0.3.0",
    FORMAT_5: "0.4.0",
    FORMAT_6: "0.5.0",
    FORMAT_7: "0.6.0",
    FORMAT_8: "0.7.0",
    FORMAT_9: "0.8.0",
    FORMAT_10: "0.9.0",
    FORMAT_11: "0.11.0",
    FORMAT_12: "0.12.0",
    FORMAT_13: "0.13.0",
    FORMAT_14: "0.14.0",
}
"""The first release that reads each format."""


class Feature(Enum):
    """Something that nodes may store or send only from a certain format on.

    A feature up to `MINIMUM_FORMAT` has a name only while a reader of stored data needs it.
    """

    CONVERTED_DIRECTORIES = FORMAT_3, "directories in which nothing of format 1 is left"

    DEVICE_TTLS = FORMAT_4, "times to live of devices and patterns"

    DATABASE_INCARNATIONS = FORMAT_5, "databases with an incarnation"
    AUTO_GROUPS = FORMAT_5, "databases whose number of data groups follows the nodes"
    WAITING_EXPIRY = FORMAT_5, "expiries that wait for continuous queries"
    QUERY_UPKEEP = FORMAT_5, "recorded losses and new owners of continuous queries"

    EXPIRY_PAUSES = FORMAT_6, "waits of an expiry that leave out the time without power"
    MOVED_BUCKETS = FORMAT_6, "records of the buckets that have ever moved"
    UNKNOWN_DATABASES = FORMAT_6, "records of databases that only a data group knows"
    JOBS = FORMAT_6, "reports of jobs"
    ZONES = FORMAT_6, "zones of nodes"
    PIPES = FORMAT_6, "pipes"

    GUARDED_TIME = FORMAT_7, "records of the time that expiry trusts"
    PIPE_NOTES = FORMAT_7, "the protected and the left-out series of a pipe, and more causes of its losses"
    FEWER_REPLICAS_IN_REMOVALS = FORMAT_7, "lower numbers of replicas while a node leaves"
    LOST_FILES = FORMAT_7, "pipes from a database that has lost a data file"

    RECORDED_ZONES = FORMAT_8, "continuous queries that record the rules of their time zone"
    DEFERRED_WINDOWS = FORMAT_8, "results of continuous queries that wait until the clock is trusted"

    WAITING_RESULTS = FORMAT_9, "results of continuous queries that wait for room for their series"
    EXACT_DELETES = FORMAT_9, "deletions that carry the pattern of their statement"
    INCOMPLETE_RANGES = FORMAT_9, "records of the times at which a database lacks raw points"
    CONFIRMED_REPLACEMENTS = FORMAT_9, "records of automatic replacements"
    TAG_KEY_CHANGES = FORMAT_9, "entries that claim or free the tag keys of many paths"

    TILES = FORMAT_10, "ranges of series for data files, and history that is ordered by series"

    TAKEOVERS = FORMAT_11, "replacements in which the new node never votes beside the old one"

    ORDERED_REPLACEMENTS = FORMAT_12, "records that say whether a person has ordered a replacement"

    RUN_CHANGES = FORMAT_13, "records of the points that were lost or restored during a run of a continuous query"
    PARTIAL_REFILLS = FORMAT_13, "losses of continuous queries that a merge withdraws only in part"

    NEWCOMERS = FORMAT_14, "the record of the nodes that still receive their share of the data"
    SHARED_TIME_LISTS = FORMAT_14, "lists of deleted time ranges that several series share"

    FULL_FILES = FORMAT_14, "data files whose columns can have no empty cells"

    RECORDED_RENAMES = FORMAT_14, "renames"
    RELATIONS = FORMAT_14, "tables without time, and views,"

    REFILLS_BY_SERIES = FORMAT_14, "losses of continuous queries that a merge withdraws series by series"
    DOUBTFUL_STEPS = FORMAT_14, "losses of continuous queries about the doubtful steps of counters"
    LOCAL_WINDOWS = FORMAT_14, "continuous queries with GROUP BY LOCAL TIME"
    NUMBERS_IN_PATHS = FORMAT_14, "continuous queries with a number in a path that is not in backticks"

    def __init__(self, first_format: int, description: str) -> None:
        self.first_format = first_format
        self.description = description


def supports(format_number: int, feature: Feature) -> bool:
    return format_number >= feature.first_format


def release_too_old(what: str, release: str | None = None) -> ReleaseTooOld:
    """Return the error for data of a later format. `release` is one that reads it, if the data says so."""
    from iotdb_cluster.version import VERSION  # Reading the metadata of the package would slow down every client.

    needed = f"a release later than {VERSION}" if release is None else f"release {release} or later"
    return ReleaseTooOld(f"{what}, which release {VERSION} cannot read. Nothing is damaged: install {needed}")
