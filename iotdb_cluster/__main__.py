"""Starts a node, or removes one, with the options of IoTDB 0.10's entry: `python -m iotdb_cluster -s [-c CONF_DIR]`.

Nothing here imports the `iotdb-cluster` command line, so that a node's process stays small.
"""

from iotdb_cluster.system.init_process import run_under_init
from iotdb_cluster.system.linux import require_linux

if __name__ == "__main__":
    require_linux("a node")
    run_under_init()  # The imports below take so long that PID 1 would miss an early SIGTERM.

import argparse
import faulthandler
import os
import sys
import threading
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import structlog

from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.errors import AddressMissing, ClusterError, Corruption, StartRefused
from iotdb_cluster.protocol.network.local_node import known_members
from iotdb_cluster.protocol.wire.declarations import load_thrift_files
from iotdb_cluster.server.node.configuration.config import PID_FILE, check_address, load, sql_port_notice
from iotdb_cluster.server.node.configuration.memory_defaults import lowered_defaults
from iotdb_cluster.server.node.host.logging import set_up_logging
from iotdb_cluster.server.node.host.missing_address import remedy_for_missing_address
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.full_collections import take_over_full_collections
from iotdb_cluster.system.hangups import outlive_hangups
from iotdb_cluster.system.interruptions import explain_interruption
from iotdb_cluster.system.journald import print_error
from iotdb_cluster.system.lasting_objects import lasting_objects
from iotdb_cluster.system.machine_memory import read_memory
from iotdb_cluster.system.new_files import write_file
from iotdb_cluster.system.option_defaults import CONFIGURED

POLL_S = 0.5
REMOVAL_TIMEOUT_S = 3_600.0
"""How long `--remove` waits for the removal of a node, whose data may take a while to move."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Parse the command line, then run a node until it is stopped, remove a node, or print the data directory.

    Returns the exit status: 2 if a person must do something before the next start, 1 after any other error.
    A removal that ends without an error returns its `RemovalResult`.
    """
    parser = argparse.ArgumentParser(prog="python -m iotdb_cluster", description="A node of the cluster.")
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("-s", "--start", action="store_true", help="start a node, or bootstrap a cluster")
    mode.add_argument(
        "-a", "--add", action="store_true", help="start a node and add it to the cluster of its seed nodes"
    )
    mode.add_argument(
        "--auto", action="store_true", help="start a node, which bootstraps, joins, replaces or resumes as needed"
    )
    mode.add_argument(
        "-r",
        "--remove",
        nargs=2,
        metavar=("IP", "META_PORT"),
        help="remove a node, by asking the members in turn; exit status 0 when it is gone",
    )
    mode.add_argument("--folder", dest="directory", action="store_true", help="only print the data directory")
    parser.add_argument("-c", "--conf", type=Path, default=CONFIGURED, metavar="CONF_DIR", help="default: conf")
    parser.add_argument(
        "--show-address", action="store_true", help="with -s: print the configuration in use, and the console's address"
    )
    parser.add_argument("--seed-nodes", metavar="NODES", help="with -a: use these in place of the setting seed_nodes")
    parser.add_argument(
        "--replaces",
        type=int,
        metavar="IDENTIFIER",
        help="with -a: choose a place as if this node were removed already",
    )
    parser.add_argument("--then-remove", action="store_true", help="with --replaces: have that node removed")
    options = parser.parse_args(arguments)
    if options.then_remove and options.replaces is None:
        parser.error("--then-remove needs --replaces")
    if options.replaces is not None and not (options.add and options.replaces.bit_length() < 32):
        parser.error("--replaces needs -a, and the identifier of a node")
    if options.seed_nodes is not None and not options.add:
        parser.error("--seed-nodes needs -a")
    try:
        if options.directory:
            print(load(options.conf, to_start=False).settings.data_dir)
            return 0
        if options.remove is not None:
            with explain_interruption():
                return remove(options.conf, *options.remove)
        steps = StartOptions(
            joins=options.add, replaces=options.replaces, removes_replaced=options.then_remove, is_auto=options.auto
        )
        status = start(options.conf, steps, show_address=options.show_address, seed_nodes=options.seed_nodes)
        return _start_again() if status is None else status
    except ClusterError as error:
        place = f"{load(options.conf).settings.data_dir}: " if isinstance(error, Corruption) else ""
        _complain(f"{place}{error}")
        # These need a person. Others may pass: a full disk has room again, or the network comes up.
        return 2 if isinstance(error, StartRefused | Corruption) else 1


def remove(conf: Path, ip: str, meta_port: str) -> int:
    """Remove the node at an address, and wait until it is gone. Returns a `RemovalResult`, which is 0 if it is gone."""
    from iotdb_cluster.client.admin.changes.removal import Removal
    from iotdb_cluster.client.connections.cluster_secrets import remember_configuration
    from iotdb_cluster.client.connections.failover import parse_address

    host = f"[{ip}]" if ":" in ip else ip
    try:
        target = parse_address(f"{host}:{meta_port}")
    except ValueError as error:
        raise StartRefused(str(error)) from None
    settings = load(conf).settings
    members = [(member.ip, member.meta_port) for member in known_members(settings)]
    remember_configuration(settings, target)
    removal = Removal(target, members, lambda what: print(what, flush=True))
    with explain_interruption(lambda: removal.outlook):
        return removal.run(REMOVAL_TIMEOUT_S, wait=True)


def start(conf: Path, options: StartOptions, *, show_address: bool, seed_nodes: str | None) -> int | None:
    """Run the node that `conf` describes; raises `ClusterError` when it cannot start.

    Returns its exit status, or None if it must start again.
    """
    outlive_hangups()
    # A wrong setting is told before the node's libraries are loaded, which takes a second.
    configuration = load(conf)
    if seed_nodes is not None:
        configuration = replace(configuration, settings=replace(configuration.settings, seed_nodes=seed_nodes))
    if show_address:
        print(configuration.summary, flush=True)
        if configuration.settings.log_file:  # Otherwise, the log shows them here.
            configuration.print_notices()
    check_address(configuration.settings)
    # A crash, such as from a bad sector under a mapped file, ends the process at once. This prints the stack first.
    # Printing the C stack, too, can crash again, and so hide the signal by which `start` explains the exit.
    faulthandler.enable(c_stack=False)
    set_up_logging(configuration.settings)
    with lasting_objects():
        load_thrift_files()
        from iotdb_cluster.server.node.children.gateway import GatewaySupervisor
        from iotdb_cluster.server.node.process import run_node
    take_over_full_collections()

    log = structlog.get_logger()
    for notice in configuration.notices:
        log.warning("configuration_notice", file=configuration.source, notice=notice)
    memory = read_memory()
    if lowered := lowered_defaults(memory, configuration.chosen):
        log.info("memory_defaults_lowered", memory_mb=memory.total_mb, settings=lowered)
        configuration = replace(configuration, settings=replace(configuration.settings, **lowered))

    def on_address(address: str) -> None:
        if show_address:
            threading.Thread(target=_show_when_serving, args=(configuration.settings, address), daemon=True).start()

    gateway = GatewaySupervisor(configuration.settings, on_address, configuration.chosen_zone)
    if not configuration.settings.http_port:
        on_address("")
    pid_file = Path(configuration.settings.data_dir, PID_FILE)
    # Without a file for the log, the reason is in the last lines on the terminal already.
    show_end = _complain if configuration.settings.log_file else lambda reason: None
    try:
        return run_node(
            configuration.settings,
            replace(options, former_members=known_members(configuration.settings)) if options.is_auto else options,
            lambda: _write_pid(pid_file),
            gateway=gateway,
            show_end=show_end,
        )
    except AddressMissing as error:
        remedy = remedy_for_missing_address(configuration.settings)
        raise AddressMissing(f"{error}. If the address does not come, {remedy}") from error
    finally:
        _remove_own(pid_file)


def _start_again() -> NoReturn:
    """Restart the node by `exec`.

    The process keeps its id, but no thread of the earlier node, which could still write to its directory.
    """
    sys.stdout.flush()
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])


def _complain(reason: str) -> None:
    print_error(f"iotdb-cluster: {reason}")


def _show_when_serving(settings: Settings, console: str) -> None:
    """Print what a starting node waits for, and the addresses of its console and its SQL port once it serves.

    `console` is empty if the node has no HTTP gateway.
    """
    from iotdb_cluster.client.admin.calls import ask_report
    from iotdb_cluster.client.admin.changes.start_progress import start_progress
    from iotdb_cluster.client.connections.cluster_secrets import remember_configuration

    own = (settings.local_ip, settings.local_meta_port)
    remember_configuration(settings)
    shown = ""
    while not ((state := start_progress(report := ask_report(own))).is_up and state.is_settled):
        if state.is_settled and state.words != shown:
            print(f"node started: {state.words}", flush=True)
            shown = state.words
        time.sleep(POLL_S)
    if console:
        print(f"open {console}", flush=True)
    if settings.pg_port:
        print(sql_port_notice(settings, report), flush=True)


def _write_pid(path: Path) -> None:
    write_file(path, b"%d\n" % os.getpid(), is_durable=False)


def _remove_own(path: Path) -> None:
    # The directory may be another node's, whose presence was why this start was refused.
    # The file is not synced, so after a power cut it may hold any bytes.
    if path.exists() and path.read_bytes().strip() == b"%d" % os.getpid():
        path.unlink()


if __name__ == "__main__":
    sys.exit(main())
