"""The commands that set up, run or check a node on this machine."""

import os
import re
import shutil
import sys
from pathlib import Path
from typing import Annotated, NoReturn

import typer

from iotdb_cluster.cli.options import ConfOption, IfNeededOption, TimeoutOption, say
from iotdb_cluster.errors import CommandRefused, StartRefused
from iotdb_cluster.examples import EXAMPLES
from iotdb_cluster.system.interruptions import explain_interruption
from iotdb_cluster.system.launcher import command_for
from iotdb_cluster.system.lookups import exists
from iotdb_cluster.system.option_defaults import CONFIGURED, VALID_DAYS
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.precision import Precision

AnyConfOption = Annotated[
    Path | None,
    typer.Option(
        "-c",
        "--conf",
        metavar="CONF_DIR",
        show_default="./conf or variables, else as --single",
        help="Configuration directory.",
    ),
]
SingleOption = Annotated[bool, typer.Option("--single", help="Use the single node in ~/.iotdb-cluster.")]
BackgroundOption = Annotated[bool, typer.Option("-d", help="Run the node in the background.")]
AutoOption = Annotated[bool, typer.Option("--auto", help="Bootstrap, join, replace or resume, as needed.")]
PrecisionOption = Annotated[
    Precision | None,
    typer.Option(metavar="UNIT", show_default="ms", help="Unit of a new cluster's timestamps: ms, us or ns."),
]
TlsOption = Annotated[bool, typer.Option("--tls", help="Create certificates, and require TLS on all ports.")]


def init(
    hosts: Annotated[
        list[str] | None,
        typer.Argument(metavar="HOST[@ZONE]", help="The address or name of each machine, and its zone."),
    ] = None,
    directory: Annotated[Path, typer.Option("--dir", metavar="DIR", help="Where to write.")] = Path(),
    password: Annotated[
        str | None,
        typer.Option(metavar="TEXT", show_default="random, or root without hosts", help="First password of root."),
    ] = None,
    systemd: Annotated[bool, typer.Option("--systemd", help="Also write the systemd units.")] = False,
    installs: Annotated[
        bool, typer.Option("--install", help="Like --systemd, and install the first host's node on this machine.")
    ] = False,
    tls: TlsOption = False,
    join: Annotated[bool, typer.Option("--join", help="The hosts join the cluster of this machine's node.")] = False,
    conf: Annotated[
        Path | None,
        typer.Option(
            "-c", "--conf", metavar="CONF_DIR", show_default="this machine's", help="With --join: the existing node."
        ),
    ] = None,
    authority: Annotated[
        Path | None,
        typer.Option(metavar="DIR", show_default="authority, with --tls", help="Issue the certificates from DIR."),
    ] = None,
    time_zone: Annotated[
        str | None,
        typer.Option(metavar="NAME", show_default="this machine's", help="Time zone, such as Europe/Berlin."),
    ] = None,
    precision: PrecisionOption = None,
    if_needed: IfNeededOption = False,
) -> None:
    """Write the configuration for one machine or several.

    Without hosts, the node accepts connections from this machine only. Several hosts get one directory each, with a
    shared secret. Existing configurations are never overwritten.

    A zone names what fails together, such as a room. Without one, each machine is a zone by itself.

    With --join, each host gets a directory with the secret and the settings of an existing node, and with all nodes as
    seed nodes. If the existing node is alone, and lacks a secret or the TLS that you ask for, it gets them, too.

    \b
    Examples:
      iotdb-cluster init
      iotdb-cluster init 10.0.0.1 10.0.0.2 10.0.0.3 --tls --install
      iotdb-cluster init 10.0.0.1@north 10.0.0.2@south 10.0.0.3@gate
      iotdb-cluster init 10.0.0.4 --join --authority authority
    """
    from iotdb_cluster.cli.local.installation import Installation
    from iotdb_cluster.cli.local.new_configuration import write_configurations
    from iotdb_cluster.cli.local.single_node import started_single_node
    from iotdb_cluster.cli.local.wanted_states import already_initialised

    authority = authority or (directory / "authority" if tls else None)
    if join and password is not None:
        raise CommandRefused("--password has no effect with --join: the cluster keeps its passwords")
    if join and time_zone:
        raise CommandRefused("--time-zone has no effect with --join: a new node gets that of the existing one")
    if join and precision:
        raise CommandRefused("--precision has no effect with --join: a cluster never changes its unit")
    if join and installs:
        raise CommandRefused("--install is for a new cluster: pass --systemd, and run 'install' on the new machine")
    if conf is not None and not join:
        raise CommandRefused("-c names the existing node for --join; to choose where init writes, pass --dir")
    existing = (conf or _existing_conf()) if join else None
    installation = Installation() if installs else None
    systemd = systemd or installs
    hosts = hosts or []
    time_zone = normalised(time_zone) if time_zone else None
    if if_needed:
        has_tls = authority is not None
        _exit_if_done(
            already_initialised(
                directory,
                hosts,
                password,
                systemd=systemd,
                has_tls=has_tls,
                installation=installation,
                joined=existing,
                time_zone=time_zone,
                precision=precision,
            )
        )
    if existing is not None:
        # Imported here, because it loads numpy and Arrow, which other commands need not wait for.
        from iotdb_cluster.cli.local.joining_configuration import write_joining_configurations

        lines = write_joining_configurations(existing, directory, hosts, systemd=systemd, authority_directory=authority)
    else:
        lines = write_configurations(
            directory,
            hosts,
            password,
            systemd=systemd,
            authority_directory=authority,
            installation=installation,
            time_zone=time_zone,
            precision=precision,
        )
        single = started_single_node()
        if hosts and single is not None:
            lines.append(
                f"note: this is a new, empty cluster. To keep the data and the passwords of {single.parent}, "
                "leave that directory as it is, delete only the files that this command has written, and pass --join"
            )
    say("\n".join(lines))


def install(
    directory: Annotated[
        Path | None, typer.Argument(metavar="DIR", help="This machine's directory, as 'init' has written it.")
    ] = None,
    if_needed: IfNeededOption = False,
) -> None:
    """Install a node as a systemd service of this machine.

    Copies the configuration and the certificates to /etc/iotdb-cluster. Without the Debian package, it also adds the
    user iotdb and the units; without DIR, it adds only those. It starts nothing, and replaces no configuration or unit.

    \b
    Example:
      iotdb-cluster install 10.0.0.2
    """
    from iotdb_cluster.cli.local.installation import START_COMMAND, Installation
    from iotdb_cluster.cli.local.wanted_states import UNCHANGED, already_installed

    if if_needed and directory is not None:
        _exit_if_done(already_installed(Installation(), directory))
    elif if_needed and Installation().has_units and Installation().conf.exists():
        _exit_if_done(f"{UNCHANGED}: the user and the units are installed")
    if directory is None:
        say("\n".join(Installation().add_units()) or "the Debian package has installed the user and the units")
    else:
        say("\n".join(Installation().add_node(directory)))
        say(
            f"next: run '{START_COMMAND}'. But if this node replaces a dead one that had another address, "
            "follow 'Adding or replacing a machine' in docs/nodes.md"
        )


def set_cluster_id(
    given_id: Annotated[
        str | None, typer.Argument(metavar="ID", help="With --new: the id that the first machine has printed.")
    ] = None,
    new: Annotated[bool, typer.Option("--new", help="Let this empty node begin a new cluster, once.")] = False,
    conf: Annotated[
        Path | None,
        typer.Option(
            "-c", "--conf", metavar="CONF_DIR", show_default="this machine's", help="Configuration directory."
        ),
    ] = None,
) -> None:
    """Record the cluster's id in a node's configuration.

    If the node later starts with an empty directory, as when its disk is not mounted, it then begins no new cluster.
    'init' does this for new nodes. On a running node that has no id yet, this command needs no restart.

    Only --new replaces an id. Run it on one stopped, empty node, and then with the printed ID on the other seed nodes.
    """
    from iotdb_cluster.cli.local.cluster_id import permit_new_cluster, record_cluster_id

    if new:
        say("\n".join(permit_new_cluster(conf or _conf_of_this_machine(), given_id)))
        return
    if given_id is not None:
        raise CommandRefused("an ID needs --new: the id of an existing cluster is read from the data directory")
    say(record_cluster_id(conf or _conf_of_this_machine()))


def _conf_of_this_machine() -> Path:
    """Find the configuration of the service, or else that of a node which is started by hand."""
    from iotdb_cluster.cli.local.single_node import configured_among
    from iotdb_cluster.cli.target import CONF_DIRECTORIES

    found = configured_among(*CONF_DIRECTORIES)
    if not found:
        raise CommandRefused("this machine has no node: run this in the directory that holds conf/, or pass -c")
    return found[0]


def _existing_conf() -> Path:
    """Find the configuration of this machine's node, preferring one that has been started.

    A clone of the repository has a `conf` that may never have been started.
    """
    from iotdb_cluster.cli.local.single_node import configured_among, has_started
    from iotdb_cluster.cli.target import CONF_DIRECTORIES

    found = configured_among(*reversed(CONF_DIRECTORIES))
    if not found:
        raise CommandRefused("--join needs an existing node: run it in the directory that holds conf/, or pass -c")
    return next(filter(has_started, found), found[0])


def cert(
    nodes: Annotated[
        list[str] | None, typer.Argument(metavar="HOST[,HOST...]", help="A node's local_ip, and its other names.")
    ] = None,
    client: Annotated[list[str] | None, typer.Option(metavar="NAME", help="A client; repeat for others.")] = None,
    directory: Annotated[Path, typer.Option("--dir", metavar="DIR", help="The certificate authority.")] = Path(
        "authority"
    ),
    days: Annotated[int, typer.Option(metavar="N", min=1, max=36_500, help="How long they are valid.")] = VALID_DAYS,
) -> None:
    """Issue or renew certificates for nodes and clients.

    Creates the certificate authority if DIR has none. Each node and client gets a directory in DIR. Copy a node's three
    files to conf/tls on its machine; a running node loads them by itself.

    Apple's browsers and systems refuse a node's certificate that is valid for more than 825 days. For them, pass
    --days 825.

    \b
    Example:
      iotdb-cluster cert 10.0.0.1,db1.example.com 10.0.0.2 10.0.0.3 --client grafana
    """
    from iotdb_cluster.settings import host_fault

    names = [[host.strip(" []") for host in node.split(",")] for node in nodes or ()]
    for host in (host for hosts in names for host in hosts):
        if fault := host_fault(host):
            raise CommandRefused(f"{host!r}: {fault}")
    for name in client or ():
        if not re.fullmatch(r"(?a)[\w.@-]+", name):
            raise CommandRefused(f"{name!r}: must be letters, digits and ._@-")
    from iotdb_cluster.cli.local.authority import Authority

    authority = Authority(directory)
    say(authority.advice)
    for hosts in names:
        say(authority.issue(directory / hosts[0], hosts=hosts, days=days))
    for name in client or ():
        say(authority.issue(directory / f"client-{name}", client=name, days=days))


def start(
    conf: AnyConfOption = None,
    single: SingleOption = False,
    auto: AutoOption = False,
    background: BackgroundOption = False,
    precision: PrecisionOption = None,
    if_needed: IfNeededOption = False,
) -> None:
    """Start a node. The first start bootstraps the cluster.

    Each setting has a variable, such as IOTDB_LOCAL_IP. With IOTDB_DATA_DIR, the node needs no file.

    With --auto, the same command fits every start, for systemd and containers. An empty node joins a running cluster,
    and replaces a dead member at its address if the others have its data. A removed node keeps running, and stays out.

    With -d, the command returns 0 when the node serves or waits for other nodes, and prints which. If the node exits,
    the command prints its last message and returns its exit status.

    \b
    Examples:
      iotdb-cluster start --single -d
      iotdb-cluster start -c /etc/iotdb-cluster
    """
    from iotdb_cluster.cli.local.background_node import BackgroundNode
    from iotdb_cluster.cli.local.running_clusters import check_ports
    from iotdb_cluster.cli.local.single_node import conf_to_start, note_on_new_database
    from iotdb_cluster.cli.local.wanted_states import already_started

    _check_one_of(conf, single)
    if if_needed and not background:
        raise CommandRefused("--if-needed needs -d: in the foreground, this command is the node")
    if auto and background:
        raise CommandRefused("--auto runs in the foreground, under systemd or in a container: leave out -d")
    if precision and not single:
        raise CommandRefused("--precision needs --single; for other nodes, pass it to init, or set timestamp_precision")
    conf = conf or conf_to_start(single=single, precision=precision)
    if if_needed:
        _exit_if_done(already_started(BackgroundNode(conf, say)))
    check_ports(conf)
    if not background:
        if note := note_on_new_database(conf):
            say(note)
        _replace_process("iotdb_cluster", "--auto" if auto else "-s", "--show-address", "-c", str(conf))
    node = BackgroundNode(conf, say)
    with explain_interruption(lambda: node.outlook):
        raise typer.Exit(node.start(show_address=True))


def stop(conf: AnyConfOption = None, single: SingleOption = False, if_needed: IfNeededOption = False) -> None:
    """Stop a node on this machine, and wait until it exits."""
    from iotdb_cluster.cli.local.single_node import configured_among
    from iotdb_cluster.cli.local.stop_node import STOP_OUTLOOK, stop_node
    from iotdb_cluster.cli.local.wanted_states import already_stopped

    _check_one_of(conf, single)
    usual = [] if single else [CONFIGURED]
    confs = [conf] if conf else configured_among(*usual)
    if if_needed:
        _exit_if_done(already_stopped(confs))
    with explain_interruption(lambda: STOP_OUTLOOK):
        say(stop_node(confs))


def restart(
    conf: Annotated[
        Path | None,
        typer.Option("-c", "--conf", metavar="CONF_DIR", show_default="this machine's", help="The node to restart."),
    ] = None,
    timeout_s: TimeoutOption = 600.0,
) -> None:
    """Restart a node once the other nodes are healthy.

    Returns 0 when the node is back and the cluster has no fault. Commands on several machines take turns. The node of
    /etc/iotdb-cluster is restarted by systemd, and any other one runs in the background afterwards.
    """
    from iotdb_cluster.cli.local.safe_restart import restart_node

    restart_node(conf or _conf_of_this_machine(), timeout_s, say)


def add(
    conf: ConfOption = CONFIGURED, background: BackgroundOption = False, timeout_s: TimeoutOption = 3_600.0
) -> None:
    """Start a new node and add it to a running cluster.

    Its seed_nodes must name running nodes. With -d, the command shows the progress and returns when the node has
    joined.
    """
    from iotdb_cluster.cli.local.background_node import BackgroundNode
    from iotdb_cluster.cli.local.node_orders import NodeOrders

    node = BackgroundNode(conf, say, to_start=background)
    orders = NodeOrders(node, say)
    if not background:
        orders.check_addition()
        _replace_process("iotdb_cluster", "-a", "-c", str(conf))
    with explain_interruption(lambda: node.outlook):
        orders.add(timeout_s)


def replace(
    old: Annotated[int, typer.Argument(metavar="OLD_IDENTIFIER", help="The node to remove, dead or alive.")],
    conf: ConfOption = CONFIGURED,
    timeout_s: TimeoutOption = 3_600.0,
) -> None:
    """Add a new node in the background, then remove an old one.

    Both may have the same address. 'iotdb-cluster status' shows the identifiers. The exit status is 0 only if the old
    node is gone.

    On a machine that has lost its data directory, the configuration needs no change. If the machine has bootstrapped a
    second cluster meanwhile, that data is kept in the subdirectory left-IDENTIFIER.
    """
    from iotdb_cluster.cli.local.background_node import BackgroundNode
    from iotdb_cluster.cli.local.node_orders import NodeOrders
    from iotdb_cluster.types.identity import NodeId

    node = BackgroundNode(conf, say)
    with explain_interruption(lambda: node.outlook):
        raise typer.Exit(NodeOrders(node, say).replace(NodeId(old), timeout_s))


def rejoin(
    node: Annotated[
        str | None,
        typer.Argument(metavar="HOST:META_PORT", help="A removed node that still runs, on any machine."),
    ] = None,
    conf: ConfOption = CONFIGURED,
    timeout_s: TimeoutOption = 3_600.0,
) -> None:
    """Join as a new node: after damage, a rollback, or for a zone.

    Use it if the data directory is damaged or is an old copy, such as a VM snapshot, or if `status` asks you to move
    the node for its zone. The new node copies its data from the others, and replaces the old one.

    A removed node that keeps running, as under systemd, stays out until you pass its address.

    The old content is kept in the subdirectory left-IDENTIFIER.

    \b
    Examples:
      iotdb-cluster rejoin
      iotdb-cluster rejoin 10.0.0.4:9003
    """
    from iotdb_cluster.cli.local.background_node import BackgroundNode
    from iotdb_cluster.cli.local.node_orders import NodeOrders
    from iotdb_cluster.cli.local.single_node import configured_among
    from iotdb_cluster.cli.target import CONF_DIRECTORIES, address_of
    from iotdb_cluster.client.admin.changes.readmission import Readmission
    from iotdb_cluster.client.connections.cluster_secrets import remember_configuration
    from iotdb_cluster.server.node.configuration.config import load

    if node is not None:
        address = address_of(node)
        # Without a node on this machine, the environment has the secret and the certificates.
        confs = configured_among(*CONF_DIRECTORIES) if conf == CONFIGURED else [conf]
        if confs:
            remember_configuration(load(confs[0], to_start=False).settings, address)
        readmission = Readmission(address, say)
        with explain_interruption(lambda: readmission.outlook):
            readmission.run(timeout_s)
        return
    local_node = BackgroundNode(conf, say)
    with explain_interruption(lambda: local_node.outlook):
        raise typer.Exit(NodeOrders(local_node, say).rejoin(timeout_s))


def check(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="The data directory of a stopped node.")],
    without_damaged: Annotated[
        bool, typer.Option("--set-aside", help="Quarantine damaged data files (single node only).")
    ] = False,
    given_up: Annotated[
        list[str] | None,
        typer.Option("--give-up", metavar="FILE", help="Quarantine a damaged data file that no replica can replace."),
    ] = None,
) -> None:
    """Look for damage in a data directory.

    Without --set-aside or --give-up, nothing is changed. The exit status is 1 if there is damage, and 2 if this
    release cannot open the directory.
    """
    from iotdb_cluster.cli.check import advice_for, check_node, set_damaged_aside

    try:
        findings = check_node(directory, only=given_up or None)
    except StartRefused as refusal:
        say(f"{directory}: {refusal}")
        raise typer.Exit(2) from refusal
    if without_damaged or given_up:
        for line in set_damaged_aside(directory, findings, given_up or ()):
            say(line)
        findings = check_node(directory, only={finding.path for finding in findings})
    for finding in findings:
        kind = "damaged" if finding.is_damage else "note"
        say(f"{kind}: {finding.path or directory}, offset {finding.offset}: {finding.what}")
    damaged = sum(finding.is_damage for finding in findings)
    if damaged:
        say(f"{directory}: {damaged} damaged")
        say(f"next: {advice_for(directory, findings)}")
        raise typer.Exit(1)
    say(f"{directory}: the other data files were not read" if given_up else f"{directory}: nothing is damaged")


def local(
    nodes: Annotated[
        int | None, typer.Option(metavar="N", show_default="3, or as many as DIR has", help="Number of nodes.")
    ] = None,
    directory: Annotated[
        Path, typer.Option("--dir", metavar="DIR", help="Directory of the cluster, new or existing.")
    ] = Path("trial"),
    client_port: Annotated[
        int | None,
        typer.Option(metavar="PORT", show_default="free ports", help="Client port of the first node; others count up."),
    ] = None,
    tls: TlsOption = False,
    precision: PrecisionOption = None,
) -> None:
    """Run several nodes on this machine, for trying things out.

    Prints one line of JSON when the cluster is ready, and runs until it is interrupted.

    If another program takes a port first, it chooses another one. But it keeps the ports of --client-port, and the
    meta, data and client ports of an existing cluster.

    \b
    Example:
      iotdb-cluster local --nodes 3 --dir my-cluster --client-port 55560
    """
    from iotdb_cluster.cli.local.foreground import run_local

    run_local(nodes, directory, client_port, with_tls=tls, precision=precision)


def demo(context: typer.Context) -> None:
    """Load sample data, kill, add and remove nodes, and verify."""
    _replace_process("iotdb_cluster.demo", *context.args)


def gateway(context: typer.Context) -> None:
    """Run an HTTP gateway for a running cluster."""
    _replace_process("iotdb_cluster.apps.gateway", *context.args)


def examples(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="Where to write.")] = Path("examples"),
) -> None:
    """Write sample data, dashboards, alert rules and a script.

    The dashboards are for Grafana, and the rules for Prometheus. The script copies the schema of an Apache IoTDB
    (docs/moving.md). Existing files are kept.
    """
    directory.mkdir(parents=True, exist_ok=True)
    for file in sorted(EXAMPLES.glob("[!_]*")):
        if exists(directory / file.name):
            say(f"kept {directory / file.name}")
        else:
            say(f"wrote {shutil.copyfile(file, directory / file.name)}")


def secret() -> None:
    """Print a new value for cluster_secret."""
    from iotdb_cluster.settings import new_secret

    say(new_secret())


def _exit_if_done(line: str | None) -> None:
    if line is not None:
        say(line)
        raise typer.Exit


def _check_one_of(conf: Path | None, single: bool) -> None:
    if conf and single:
        raise CommandRefused("-c and --single name different nodes; pass only one of them")


def _replace_process(module: str, *arguments: str) -> NoReturn:
    """Replace this process with another module of the project, which does not need the libraries of the CLI."""
    sys.stdout.flush()
    os.execv(sys.executable, command_for(module, *arguments))
