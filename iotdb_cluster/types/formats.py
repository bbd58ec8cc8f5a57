"""The formats of stored data and of calls between nodes (docs/internals/formats.md).

One number covers all files, log entries and calls. A release reads every format up to its own.
Code that depends on the format asks `supports` for a `Feature`. Only readers and writers of the number compare it.
"""

from collections.abc import Mapping
from enum import Enum

from iotdb_cluster.errors import ReleaseTooOld

FORMAT_1 = 1
"""The format of the first release. Its nodes cannot call those of later formats."""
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

MINIMUM_FORMAT = FORMAT_12
"""The oldest format in which a cluster serves clients: that of the previous release. Older data is still read."""
NEWEST_FORMAT = FORMAT_13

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
}
"""The first release that reads each format."""


class Feature(Enum):
    """Something that nodes may store or send only from a certain format on."""

    CONVERTED_DIRECTORIES = FORMAT_3, "directories in which nothing of format 1 is left"
    PROBES = FORMAT_3, "probes of the links between nodes"
    BACKUP_ENTRIES = FORMAT_3, "backups and restores in the meta log"
    PLANS_WITH_FORMAT = FORMAT_3, "plans that name the format whose rules apply to them"

    SPARSE_FILES = FORMAT_4, "data files that leave out empty cells"
    FILE_STATISTICS = FORMAT_4, "statistics in the footer of a data file"
    MANIFEST_FORMAT = FORMAT_4, "manifests that name their format"
    REMOTE_LISTINGS = FORMAT_4, "listings of the schema that another node computes"
    SPREAD_DATABASES = FORMAT_4, "spread databases"
    DEVICE_TTLS = FORMAT_4, "times to live of devices and patterns"
    CONTINUOUS_QUERIES = FORMAT_4, "continuous queries"
    EXACT_INTEGERS = FORMAT_4, "writes that refuse to round a large integer"
    MULTI_DATABASE_BLOCKS = FORMAT_4, "blocks with rows of several databases"

    INSTALL_DIGESTS = FORMAT_5, "requests for the files of one install entry"

    TYPED_ROUTING_ERRORS = FORMAT_5, "routing errors that name their kind"

    SCALED_DECIMALS = FORMAT_5, "data files that store decimals as integers"
    HOURLY_STATISTICS = FORMAT_5, "statistics for each hour in a data file"

    DECLINED_HANDOVERS = FORMAT_5, "hand-overs that their target can decline"

    STORED_COMMIT_INDEX = FORMAT_5, "commit indexes and histories of terms in the log"
    LOG_CHECKS = FORMAT_5, "comparisons of a member's log with the history of its group"

    COMMITS_FOR_REPAIRS = FORMAT_5, "requests for a repair that name the committed entries"

    DATABASE_GENERATIONS = FORMAT_5, "databases with a generation"

    AUTO_GROUPS = FORMAT_5, "databases whose number of data groups follows the nodes"

    HASH_PARAMETERS = FORMAT_5, "password hashes with their parameters"
    BACKUP_PRIVILEGE = FORMAT_5, "grants of BACKUP"
    BLOCK_LISTS = FORMAT_5, "entries with several blocks"
    WAITING_EXPIRY = FORMAT_5, "expiries that wait for continuous queries"
    QUERY_UPKEEP = FORMAT_5, "recorded losses and new owners of continuous queries"

    DEVICE_SCANS = FORMAT_5, "scans and listings of many devices"

    REFUSED_WRITES = FORMAT_5, "requests for the writes that another node has refused"

    EXPIRY_PAUSES = FORMAT_6, "waits of an expiry that leave out the time without power"
    WEIGHTED_QUERIES = FORMAT_6, "continuous queries with time-weighted aggregates"

    MOVED_BUCKETS = FORMAT_6, "records of the buckets that have ever moved"
    UNKNOWN_DATABASES = FORMAT_6, "records of databases that only a data group knows"

    JOBS = FORMAT_6, "reports of jobs"

    ZONES = FORMAT_6, "zones of nodes"
    PIPES = FORMAT_6, "pipes"

    RELUCTANT_NODES = FORMAT_6, "probes that tell the speed of a disk, and why a node should not lead"

    DELETION_EXCEPTIONS = FORMAT_7, "deletions that spare the devices with a longer time to live"
    GUARDED_TIME = FORMAT_7, "records of the time that expiry trusts"

    PIPE_NOTES = FORMAT_7, "the protected and the left-out series of a pipe, and more causes of its losses"

    NEWEST_SEGMENT = FORMAT_7, "files that name the newest segment of a log"

    SCAN_CLAUSES = FORMAT_7, "scans of devices with conditions, limits and aggregates"

    TYPED_REFUSALS = FORMAT_7, "refusals of rows that name their kind"

    FEWER_REPLICAS_IN_REMOVALS = FORMAT_7, "lower numbers of replicas while a node leaves"

    QUERY_OWNERS = FORMAT_7, "lists of running queries with their users and addresses"

    WIDENED_SERIES = FORMAT_7, "changes of the type of a series"

    METER_QUERIES = FORMAT_7, "continuous queries with the newer options and reports of increase"

    LOST_FILES = FORMAT_7, "pipes from a database that has lost a data file"

    SPARSE_BLOCKS = FORMAT_8, "blocks that list only their values"
    CHECKED_TAG_KEYS = FORMAT_8, "writes that name the version of the tag keys"

    RECORDED_ZONES = FORMAT_8, "continuous queries that record the rules of their time zone"

    DEFERRED_WINDOWS = FORMAT_8, "results of continuous queries that wait until the clock is trusted"
    NEGATIVE_TOTALS = FORMAT_8, "notices of negative totals that may have restarted"

    SERIES_ROOM = FORMAT_8, "probes that tell how much memory a node has left for series"

    WAITING_RESULTS = FORMAT_9, "results of continuous queries that wait for room for their series"
    EXACT_DELETES = FORMAT_9, "deletions that carry the pattern of their statement"
    INCOMPLETE_RANGES = FORMAT_9, "records of the times at which a database lacks raw points"
    CONFIRMED_REPLACEMENTS = FORMAT_9, "records of automatic replacements"
    TAG_KEY_CHANGES = FORMAT_9, "entries that claim or free the tag keys of many paths"
    MIXED_DEVICES = FORMAT_9, "losses that tell of a continuous query which mixes devices"

    STORED_PARTITIONS = FORMAT_9, "manifests with partitions, pages and the facts of files"
    OWN_INSTALLS = FORMAT_9, "installs of moves that leave the files to each member"

    SUMMARIES = FORMAT_9, "summaries of data files"
    CHECK_POSITION = FORMAT_9, "a saved position for the check of a node's files"

    PROGRESS_NOTES = FORMAT_9, "notes that a request advances"
    LINK_PROBES = FORMAT_9, "probes that fill a packet, and that tell whether a node copies files"
    PERIOD_CHECKSUMS = FORMAT_9, "checksums of the history, and copies of only what differs"

    DECLINED_COPIES = FORMAT_10, "snapshots that a follower declines if its missed entries are smaller"
    NODE_LOADS = FORMAT_10, "probes that tell the series of each replica, and whether a node cannot catch up"

    UNKNOWN_RANGES = FORMAT_10, "offers with unknown time ranges, and manifests that tell which times have changed"

    DISPUTE_VERDICTS = FORMAT_10, "outvoted replicas, comparisons of any time range, and the command resolve"

    TILES = FORMAT_10, "ranges of series for data files, and history that is ordered by series"
    AGGREGATES_WITH_VALUES = FORMAT_10, "aggregates of scans that skip the rows of other measurements"
    COPIES_IN_STEPS = FORMAT_10, "replicas that are incomplete until the last step of their copy"

    TAKEOVERS = FORMAT_11, "replacements in which the new node never votes beside the old one"
    COMPACT_ENCODINGS = FORMAT_11, "data files with time units, scaled registers and scaled 32-bit floats"

    VOTE_SWAPS = FORMAT_12, "joint memberships in which an outgoing voter becomes a learner"
    SURE_MINIMA = FORMAT_12, "data files that say that no NaN has hidden a minimum in their statistics"
    ORDERED_REPLACEMENTS = FORMAT_12, "records that say whether a person has ordered a replacement"

    LISTINGS_AS_COLUMNS = FORMAT_12, "listings of devices that another node sends as columns"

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
