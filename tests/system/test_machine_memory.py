"""How much memory a node counts on, and the defaults that follow from it."""

import pytest

from iotdb_cluster.server.node.configuration.memory_defaults import lowered_defaults
from iotdb_cluster.system.machine_memory import PLENTY, Memory, read_memory
from iotdb_cluster.types.helpers.sizes import MIB

MACHINE = {"proc/meminfo": "MemTotal:  8192000 kB\nMemAvailable:  4096000 kB\nHugePages_Total:  0\n"}
UNIT = "sys/fs/cgroup/system.slice/iotdb-cluster.service"


def memory_of(root, files):
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{content}\n".replace("\n\n", "\n"))
    return read_memory(root)


def group(directory, *, most="max", high="max"):
    """It uses 1,500 MB, of which 1,000 are cached files."""
    statistics = f"anon {500 * MIB}\nactive_file {400 * MIB}\ninactive_file {600 * MIB}"
    files = {"memory.max": most, "memory.high": high, "memory.current": 1_500 * MIB, "memory.stat": statistics}
    return {f"{directory}/{name}": content for name, content in files.items()}


@pytest.mark.parametrize(
    ("groups", "expected"),
    [
        (group(UNIT), Memory(8_000, 4_000)),
        (group(UNIT, most=2_048 * MIB), Memory(2_048, 1_548)),
        (group(UNIT, most=4_096 * MIB, high=2_048 * MIB), Memory(2_048, 1_548)),
        (group(UNIT) | group("sys/fs/cgroup/system.slice", most=2_048 * MIB), Memory(2_048, 1_548)),
        (group(UNIT, most=7_000 * MIB), Memory(7_000, 4_000)),
    ],
)
def test_the_lowest_limit_counts_and_cached_files_are_available(tmp_path, groups, expected):
    files = MACHINE | groups | {"proc/self/cgroup": "0::/system.slice/iotdb-cluster.service"}
    assert expected == memory_of(tmp_path, files)


@pytest.mark.parametrize(
    ("controllers", "mount"), [("memory", "memory"), ("blkio,memory", "memory"), ("blkio,memory", "blkio,memory")]
)
def test_a_container_with_version_1_sees_its_group_as_the_root(tmp_path, controllers, mount):
    files = MACHINE | {
        "proc/self/cgroup": f"5:cpu,cpuacct:/docker/a\n4:{controllers}:/docker/a\n0::/",
        f"sys/fs/cgroup/{mount}/memory.limit_in_bytes": 2_048 * MIB,
        f"sys/fs/cgroup/{mount}/memory.usage_in_bytes": 1_500 * MIB,
        f"sys/fs/cgroup/{mount}/memory.stat": f"total_inactive_file {1_000 * MIB}",
    }
    assert Memory(2_048, 1_548) == memory_of(tmp_path, files)


def test_version_1_tells_the_limit_of_a_parent_that_the_container_does_not_see(tmp_path):
    files = MACHINE | {
        "proc/self/cgroup": "4:memory:/pods/a",
        "sys/fs/cgroup/memory/memory.limit_in_bytes": 9_223_372_036_854_771_712,
        "sys/fs/cgroup/memory/memory.usage_in_bytes": 300 * MIB,
        "sys/fs/cgroup/memory/memory.stat": f"hierarchical_memory_limit {1_024 * MIB}",
    }
    assert Memory(1_024, 724) == memory_of(tmp_path, files)


def test_a_system_that_tells_nothing_keeps_the_defaults(tmp_path):
    assert (PLENTY, {}) == (read_memory(tmp_path), lowered_defaults(PLENTY, ()))


def test_this_machine_tells_its_memory():
    memory = read_memory()
    assert 0 < memory.available_mb <= memory.total_mb < PLENTY.total_mb


@pytest.mark.parametrize(
    ("total_mb", "expected"),
    [
        (
            1_930,
            {
                "query_memory_limit_mb": 128,
                "pg_memory_limit_mb": 512,
                "pg_query_max_count": 2,
                "request_memory_limit_mb": 32,
                "read_cache_mb": 128,
                "series_memory_limit_mb": 384,
            },
        ),
        (
            3_850,
            {
                "pg_memory_limit_mb": 1_024,
                "pg_query_max_count": 4,
                "request_memory_limit_mb": 64,
                "read_cache_mb": 256,
                "series_memory_limit_mb": 896,
            },
        ),
        (7_800, {"series_memory_limit_mb": 1_920}),
        (70_000, {}),
    ],
)
def test_the_defaults_follow_the_memory(total_mb, expected):
    assert expected == lowered_defaults(Memory(total_mb, 0), ())


def test_a_setting_in_the_file_stays():
    assert "pg_memory_limit_mb" not in lowered_defaults(Memory(2_048, 0), {"pg_memory_limit_mb": 2_048})


def test_a_limit_for_each_query_in_the_file_ends_the_sharing_of_memory():
    assert {"pg_share_memory": False} == lowered_defaults(Memory(70_000, 0), {"query_memory_limit_mb"})
    assert {} == lowered_defaults(Memory(70_000, 0), {"query_memory_limit_mb", "pg_share_memory"})
