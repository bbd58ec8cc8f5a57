"""Line protocol in the shapes that real collectors send. Each function yields one body after the other.

The shapes follow captures of Telegraf 1.37, and of the Python clients of InfluxDB and QuestDB. Telegraf writes the
fields of each line in a random order, and a value of OPC UA in a line of its own. The lines of Modbus and of Home
Assistant are synthetic, in the form that these collectors use.
"""

import gzip
import http.client
import itertools
from collections.abc import Callable, Iterator
from contextlib import closing
from random import Random

from bench.writers import BEGIN_MS, FIELDS, LOOPBACK, ROWS, STEP_MS, fleet_rows

Bodies = Callable[[], Iterator[bytes]]

HOSTS = 43
"""So many hosts fill a batch of about 1,000 lines."""

_CPU = "usage_user usage_system usage_idle usage_nice usage_iowait usage_irq usage_softirq usage_steal usage_guest usage_guest_nice"  # noqa: E501
_DISK = "total:i free:i used:i used_percent inodes_total:i inodes_free:i inodes_used:i inodes_used_percent"
_DISK_IO = """reads:i writes:i read_bytes:i write_bytes:i read_time:i write_time:i io_time:i weighted_io_time:i
    iops_in_progress:i merged_reads:i merged_writes:i io_await io_svctm io_util"""
_MEMORY = """active:i available:i available_percent buffered:i cached:i commit_limit:i committed_as:i dirty:i free:i
    high_free:i high_total:i huge_page_size:i huge_pages_free:i huge_pages_total:i inactive:i low_free:i low_total:i
    mapped:i page_tables:i shared:i slab:i sreclaimable:i sunreclaim:i swap_cached:i swap_free:i swap_total:i total:i
    used:i used_percent vmalloc_chunk:i vmalloc_total:i vmalloc_used:i write_back:i write_back_tmp:i"""
_NET = "bytes_recv:i bytes_sent:i drop_in:i drop_out:i err_in:i err_out:i packets_recv:i packets_sent:i speed:i"
_PROCESSES = (
    "blocked:i dead:i idle:i paging:i running:i sleeping:i stopped:i total:i total_threads:i unknown:i zombies:i"
)
_SYSTEM_LINES = [
    *[(f"cpu,cpu={core},host={{}}", _CPU) for core in ("cpu0", "cpu1", "cpu2", "cpu3", "cpu-total")],
    *[(f"disk,device=sda{at},fstype=ext4,host={{}},mode=rw,path=/mnt/{at}", _DISK) for at in range(4)],
    *[(f"diskio,host={{}},name=sda{at}", _DISK_IO) for at in range(4)],
    *[(f"net,host={{}},interface=eth{at}", _NET) for at in range(2)],
    ("kernel,host={}", "boot_time:i context_switches:i entropy_avail:i interrupts:i processes_forked:i"),
    ("mem,host={}", _MEMORY),
    ("processes,host={}", _PROCESSES),
    ("swap,host={}", "total:i used:i free:i used_percent"),
    ("swap,host={}", "in:i out:i"),
    ("system,host={}", "load1 load5 load15 n_cpus:i n_physical_cpus:i"),
    ("system,host={}", "uptime:i"),
    ("system,host={}", "uptime_format:s"),
]
"""The head and the fields of each line of a host. A field is a decimal unless it names another type."""


def _decimal(random: Random) -> str:
    return f"{100 * random.random():.2f}"


def _field(described: str, random: Random) -> str:
    name, _, letter = described.partition(":")
    if letter == "s":
        return f'{name}="3 days, {random.randrange(24):2}:{random.randrange(60):02}"'
    return f"{name}={random.getrandbits(24)}i" if letter else f"{name}={_decimal(random)}"


def _times_ns() -> Iterator[int]:
    return itertools.count(BEGIN_MS * 10**6, STEP_MS * 10**6)


def _fleet(of_fields: int, *, is_sorted: bool) -> Iterator[bytes]:
    """A line for each of 1,000 devices, with the fields that `fleet_rows` chooses."""
    random = Random(1)
    for time_ms, devices, chosen in fleet_rows(of_fields, is_sorted=is_sorted):
        lists = [",".join([f"s{field}={_decimal(random)}" for field in fields]) for fields in chosen]
        yield "".join([f"m,dev=d{at} {own} {time_ms}000000\n" for at, own in zip(devices, lists, strict=True)]).encode()


def plain() -> Iterator[bytes]:
    """Ten fields in one order."""
    return _fleet(FIELDS, is_sorted=True)


def any_order() -> Iterator[bytes]:
    return _fleet(FIELDS, is_sorted=False)


def changed_fields() -> Iterator[bytes]:
    """The 10 of 20 fields that have changed."""
    return _fleet(2 * FIELDS, is_sorted=True)


def system_metrics(hosts: int) -> Iterator[bytes]:
    """The inputs of Telegraf's default configuration, and `net`."""
    random = Random(1)
    lines = [(head.format(f"host{at}"), fields.split()) for at in range(hosts) for head, fields in _SYSTEM_LINES]
    for time_ns in _times_ns():
        for _, fields in lines:
            random.shuffle(fields)
        lists = [",".join([_field(each, random) for each in fields]) for _, fields in lines]
        yield "".join([f"{head} {own} {time_ns}\n" for (head, _), own in zip(lines, lists, strict=True)]).encode()


def opc_ua(tags: int, *, has_defaults: bool, host: str = "h") -> Iterator[bytes]:
    """1,000 changes of random tags, each at its own time. The first bodies have all tags.

    With Telegraf's defaults, each tag is a device with a `Quality`. The recipe of the manual makes one device of all.
    """
    random = Random(1)
    for number, time_ns in enumerate(_times_ns()):
        lines: list[str] = []
        for at in range(ROWS):
            tag = number * ROWS + at if number * ROWS + at < tags else random.randrange(tags)
            head, fields = f"press1,host={host}", [f"tag{tag}={_decimal(random)}"]
            if has_defaults:
                head = f"opcua,host={host},id=ns\\=2;s\\=Press.Tag{tag}"
                fields.insert(random.getrandbits(1), 'Quality="The operation succeeded. StatusGood (0x0)"')
            lines.append(f"{head} {','.join(fields)} {time_ns + at * 10**6}\n")
        yield "".join(lines).encode()


def new_tags() -> Iterator[bytes]:
    """The first 1,000 lines of another PLC in each body, as the recipe of the manual makes them."""
    random = Random(1)
    for number, time_ns in enumerate(_times_ns()):
        lines = [
            f"press{number} tag{number * ROWS + at}={_decimal(random)} {time_ns + at * 10**6}\n" for at in range(ROWS)
        ]
        yield "".join(lines).encode()


def modbus() -> Iterator[bytes]:
    """Five polls of ten controllers. Each has a line with its own 100 registers, and one with its own 20 coils."""
    random, times_ns = Random(1), _times_ns()
    lines = [
        (f"modbus,host=h,name=plc{plc},slave_id=1,type={kind}", [f"{kind[0]}{plc}_{at}{letter}" for at in range(count)])
        for plc in range(10)
        for kind, count, letter in (("holding_register", 100, ""), ("coil", 20, ":i"))
    ]
    while True:
        body = [
            f"{head} {','.join([_field(each, random) for each in random.sample(fields, len(fields))])} {time_ns}\n"
            for time_ns in itertools.islice(times_ns, 5)
            for head, fields in lines
        ]
        yield "".join(body).encode()


def home_assistant() -> Iterator[bytes]:
    """100 state changes of 300 entities, each with three strings, a number, and a timestamp in microseconds."""
    random = Random(1)
    for time_ns in _times_ns():
        lines = []
        for at in range(100):
            entity = random.randrange(300)
            domain, described = "sensor", 'device_class_str="temperature",unit_of_measurement_str="°C"'
            value = _decimal(random)
            if entity % 3 == 0:
                value = f"{random.getrandbits(1)}.0"
                domain, described = (
                    "binary_sensor",
                    f'device_class_str="door",state="{"off" if value == "0.0" else "on"}"',
                )
            fields = f'{described},friendly_name_str="Room {entity}",value={value}'
            line_ns = time_ns + at * 10**7 + random.randrange(1_000) * 1_000
            lines.append(f"states,domain={domain},entity_id=room_{entity} {fields} {line_ns}\n")
        yield "".join(lines).encode()


def own_clocks(devices: int, *, skew_s: int = 0, is_shuffled: bool = False) -> Iterator[bytes]:
    """Ten fields for each device, at timestamps with all digits, which the gateway must check for collisions."""
    random = Random(1)
    offsets_ns = [random.randint(-skew_s, skew_s) * 10**9 for _ in range(devices)]
    for time_ns in _times_ns():
        lines = []
        for at in random.sample(range(devices), devices) if is_shuffled else range(devices):
            fields = ",".join([f"s{field}={_decimal(random)}" for field in range(FIELDS)])
            lines.append(f"m,dev=d{at} {fields} {time_ns + offsets_ns[at] + random.randrange(10**8)}\n")
        yield "".join(lines).encode()


def wide_line(fields: int) -> Iterator[bytes]:
    """One line with all tags of a PLC, in any order."""
    random = Random(1)
    for time_ns in _times_ns():
        listed = ",".join([f"tag{tag}={_decimal(random)}" for tag in random.sample(range(fields), fields)])
        yield f"press1 {listed} {time_ns}\n".encode()


def one_line(sensor: int) -> Iterator[bytes]:
    random = Random(sensor)
    for time_ns in _times_ns():
        yield f"room,sensor=s{sensor} a={_decimal(random)},b={_decimal(random)},c={_decimal(random)} {time_ns}".encode()


def few_lines(sensors: int) -> Iterator[bytes]:
    """A line with three values for each sensor, as a small gateway sends them."""
    return map(b"\n".join, zip(*map(one_line, range(sensors)), strict=True))


def posts(port: int, database: str, bodies: Bodies, *, like_telegraf: bool = False) -> Iterator[None]:
    """Each step sends the next body. Telegraf compresses it with gzip, and sends it in chunks."""
    path = f"/write?db={database}&u=root&p=root"
    with closing(http.client.HTTPConnection(LOOPBACK, port)) as connection:
        for body in bodies():
            if like_telegraf:
                connection.request("POST", path, [gzip.compress(body)], {"Content-Encoding": "gzip"})
            else:
                connection.request("POST", path, body)
            response = connection.getresponse()
            if (text := response.read()) or response.status != 204:
                raise RuntimeError(f"the lines were refused with {response.status}: {text[:300]!r}")
            yield
