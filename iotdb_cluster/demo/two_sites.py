"""The scene `two-sites`: a station is cut off, goes on collecting and correcting, and comes back. Nothing is lost."""

import shlex
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from rich.console import Console

from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.client.session import Session
from iotdb_cluster.demo.comparison import compare_all, tell_temperatures, tell_verdict
from iotdb_cluster.demo.link import Link
from iotdb_cluster.demo.progress import STALL_S, StallGuard, start_nodes
from iotdb_cluster.demo.stations import Site, load_sites
from iotdb_cluster.system.launcher import command_for
from iotdb_cluster.types.helpers.sizes import KIB
from iotdb_cluster.types.identity import address_text

SOURCE, TARGET = "root.plant", "root.ulm"
SITE_COUNT = 4
LINK_KBIT, ROUND_TRIP_S = 1_000, 0.1
PROGRESS_BYTES = 100_000
"""The number of bytes that the pipe must send for that to count as progress. Mere attempts to connect send less."""
_FAULTY = "temperature"


def two_sites(cluster: LocalCluster, data: Path, plot: Path, console: Console) -> bool:
    """Run the scene, with a cluster that is not started yet as the station.

    Return True if the centre has every point at the end, and `pipe --verify` has succeeded.
    """
    sites = load_sites(data, SOURCE)[:SITE_COUNT]
    half = len(sites[0].station.tablets) // 2
    faulty, day = sites[0], sites[0].station.points[_FAULTY].slice(0, 24)
    times = day.times.tolist()

    def tell(text: str) -> None:
        console.print(f"\n[bold]{text}[/]")

    with ExitStack() as stack:
        tell("A station with three nodes has half a year of data. One sensor was faulty for a day.")
        start_nodes(cluster)
        centre = LocalCluster.open(cluster.directory.with_name("centre"), node_count=1)
        stack.callback(centre.stop)
        start_nodes(centre)
        nodes = [address_text((node.ip, node.client_port)) for node in cluster.nodes]
        edge = stack.enter_context(
            Session(nodes, timeout_ms=STALL_S * 1000, repeatable=True, time_zone="UTC", dialect="current")
        )
        _load(edge, sites, slice(half))
        spurious = range(times[0] + 60_000, times[1], 60_000)
        edge.insert_rows([(faulty.device, at, [_FAULTY], [999.0]) for at in (*times, *spurious)])

        tell(f"A pipe sends the history to a centre, at {LINK_KBIT} kbit/s.")
        port = (centre.nodes[0].ip, centre.nodes[0].client_port)
        link = stack.enter_context(Link(port, kbit=LINK_KBIT, round_trip_s=ROUND_TRIP_S))
        words = ["pipe", "ulm", f"--node={','.join(nodes)}", f"--database={SOURCE}"]
        words += [f"--to={address_text(link.address)}", f"--as={TARGET}", "--deletes", "--every=1s"]
        with _running(words, console):
            _wait_until_delivered(edge, link)

            tell("The link fails. The station collects the other half, corrects the faulty day, and loses a node.")
            link.cut()
            _load(edge, sites, slice(half, None))
            edge.insert_tablet(faulty.device, [_FAULTY], ["FLOAT"], day.times, [day.values])
            edge.execute(f"DELETE FROM {faulty.device}.{_FAULTY} WHERE time > {times[0]} AND time < {times[1]}")
            cluster.kill(cluster.nodes[0])
            _wait_for(lambda: bool(_details(edge)["ExceptionMessage"]), "the station knows that the pipe waits", link)
            console.print(f"SHOW PIPES says: {_details(edge)['ExceptionMessage']}", markup=False, soft_wrap=True)

            tell("The link comes back, and fails once more in the middle of a request.")
            link.fail_after(50_000)
            link.restore()
            _wait_until_delivered(edge, link)
        console.print(f"{(link.sent_bytes + link.received_bytes) / KIB:,.0f} kB have crossed the link.")

        tell("Checksums prove that the sides are equal. Then every point of the centre is compared with the files.")
        with _running([*words, "--verify"], console) as verifying:
            is_verified = verifying.wait() == 0
        copies = [replace(site, path=site.path.replace(SOURCE, TARGET)) for site in sites]
        comparisons = compare_all(copies, centre.nodes)
    tell_temperatures(comparisons, plot, console)
    is_good = tell_verdict(comparisons, console) and is_verified
    if is_good:
        shutil.rmtree(centre.directory)
    return is_good


def _load(edge: Session, sites: Sequence[Site], tablets: slice) -> None:
    for site in sites:
        for tablet in site.station.tablets[tablets]:
            edge.insert_tablet(site.device, tablet)


@contextmanager
def _running(words: Sequence[str], console: Console) -> Iterator[subprocess.Popen[bytes]]:
    console.print(f"$ iotdb-cluster {shlex.join(words)}", markup=False, soft_wrap=True)
    command = command_for("iotdb_cluster.cli.main", *words)
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.terminate()


def _details(edge: Session) -> dict[str, object]:
    """Return the pipe's row in SHOW PIPES DETAILS. The row is empty until the sender has created the pipe."""
    with edge.query("SHOW PIPES DETAILS") as result:
        rows: list[dict[str, object]] = result.to_arrow().to_pylist()
    return rows[0] if rows else {}


def _wait_until_delivered(edge: Session, link: Link) -> None:
    begun_s = time.monotonic()

    def is_delivered() -> bool:
        waited_s, details = time.monotonic() - begun_s, _details(edge)
        lag_s = details.get("LagSeconds")
        return details.get("DeliveredUntil") is not None and isinstance(lag_s, float) and lag_s < waited_s

    _wait_for(is_delivered, "the centre has all that the station has acknowledged", link)


def _wait_for(holds: Callable[[], bool], what: str, link: Link) -> None:
    guard = StallGuard(what, lambda: [link.sent_bytes // PROGRESS_BYTES])
    while not holds():
        guard.check()
        time.sleep(0.25)
