"""Timeouts and limits of a Raft group."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RaftSettings:
    """The timeouts and limits of a Raft group. The defaults are those of `conf/iotdb-cluster.yaml`."""

    heartbeat_interval_ms: int = 250
    commit_heartbeat_interval_ms: int = 50
    """The minimum time between two heartbeats that only announce a new commit index.

    While writes follow each other faster than this, no such heartbeats are sent unless a linearizable read waits, or an
    entry such as a membership change is to be announced.
    """
    election_timeout_min_ms: int = 750
    election_timeout_max_ms: int = 1_500
    leader_stall_timeout_ms: int = 5_000
    append_max_bytes: int = 4 * 1024 * 1024
    append_max_entries: int = 4_096
    uncommitted_max_bytes: int = 64 * 1024 * 1024
    uncommitted_max_entries: int = 100_000
    inflight_appends_max: int = 1
    """The maximum number of appends in flight to one peer. Entries that arrive meanwhile share the next call."""
    spare_append_delay_ms: int = 50
    """How long entries are collected for a voter that the last quorum did not need; 0 sends them at once."""
    transfer_timeout_ms: int = 1_500
