"""The command `iotdb-cluster mqtt`."""

import hashlib
import signal
import threading
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import urlsplit

import typer

from iotdb_cluster.cli.options import NodeOption, PasswordOption, UserOption, ZoneOption, say, zone_named
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.system.hangups import outlive_hangups
from iotdb_cluster.system.secret_files import secret_in_environment
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.paths import ROOT, check_device, stored_path

if TYPE_CHECKING:
    from iotdb_cluster.apps.mqtt.broker import BrokerSettings
    from iotdb_cluster.apps.mqtt.mapping import Mapping

USER_VARIABLE, PASSWORD_VARIABLE = "IOTDB_BROKER_USER", "IOTDB_BROKER_PASSWORD"
PORTS = {"mqtt": 1883, "mqtts": 8883}
WRITE_TIMEOUT_MS = 10_000
"""The timeout of one write attempt. It must expire well before the broker considers the subscriber gone."""


def _option(metavar: str, text: str, **more: Any) -> Any:
    return typer.Option(metavar=metavar, help=text, **{"show_default": False, **more})


def mqtt(
    broker: Annotated[str, typer.Argument(metavar="BROKER", help="mqtt://HOST:1883, or mqtts://HOST:8883 for TLS.")],
    topic: Annotated[list[str], _option("FILTER", "Topics to subscribe to, such as 'hall/#'; repeatable.")],
    prefix: Annotated[str, _option("PATH", "The path above the devices.")],
    skip_topic: Annotated[list[str] | None, _option("FILTER", "Topics to leave out; repeatable.")] = None,
    template: Annotated[str, _option("TEXT", "Chooses the levels of the topic, as in '{2}/{4...}'.")] = "",
    encoding: Annotated[str, _option("NAME", "The encoding of payloads, such as cp1252.", show_default=True)] = "utf-8",
    device_key: Annotated[list[str] | None, _option("KEY", "Its value is a level of the device; repeatable.")] = None,
    measurement_key: Annotated[str, _option("KEY", "Its value names the measurement.")] = "",
    rows: Annotated[list[str] | None, _option("KEY", "Each object in its list is a row; repeatable.")] = None,
    split_lists: Annotated[
        bool, typer.Option("--split-lists", help="Make series of the items of short lists.")
    ] = False,
    split_strings: Annotated[
        bool, typer.Option("--split-strings", help="Make series of 'a=1 b=2', and of JSON in a string.")
    ] = False,
    no_line_protocol: Annotated[
        bool, typer.Option("--no-line-protocol", help="Take no text for line protocol.")
    ] = False,
    numeric: Annotated[
        list[str] | None, _option("NAME", "Read the strings of this measurement as numbers; '*' for all; repeatable.")
    ] = None,
    time_key: Annotated[
        list[str] | None, _option("KEY", "The key of the time in JSON; '' for the arrival time; repeatable.")
    ] = None,
    time_format: Annotated[str, _option("FORMAT", "s, ms, us, ns; dmy, mdy; or as in '%d/%m/%Y %H:%M'.")] = "",
    time_zone: ZoneOption = None,
    any_time: Annotated[bool, typer.Option("--any-time", help="Keep times before 2001 and far in the future.")] = False,
    client_id: Annotated[
        str,
        _option(
            "ID",
            "Names the session at the broker, and the job in SHOW JOBS.",
            show_default="from the topics and the prefix",
        ),
    ] = "",
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print what each message would become.")] = False,
    broker_protocol: Annotated[str, _option("5|3.1.1", "The version of MQTT.", show_default=True)] = "5",
    broker_user: Annotated[str | None, _option("NAME", "User name at the broker.", envvar=USER_VARIABLE)] = None,
    broker_ca_file: Annotated[Path | None, _option("FILE", "The broker's certificate authority.")] = None,
    broker_cert_file: Annotated[Path | None, _option("FILE", "A client certificate for the broker.")] = None,
    broker_key_file: Annotated[Path | None, _option("FILE", "Its private key.")] = None,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
) -> None:
    """Subscribe to an MQTT broker, and write its messages.

    It reads JSON, bare values, IoTDB's messages and line protocol, and runs until it is stopped. The password for the
    broker comes from IOTDB_BROKER_PASSWORD.

    \b
    iotdb-cluster mqtt mqtt://127.0.0.1:1883 --topic 'hall/#' --prefix root.plant --dry-run
    """
    # These take most of a second, which other commands need not wait for.
    from iotdb_cluster.apps.import_export.importer.sources.text_file import encoding_named
    from iotdb_cluster.apps.mqtt.broker import BrokerSettings
    from iotdb_cluster.apps.mqtt.mapping import Mapping
    from iotdb_cluster.apps.mqtt.times import checked_time_format
    from iotdb_cluster.apps.mqtt.topics import Template, without_share

    host, port, has_tls = _parse_broker(broker)
    if not has_tls and (broker_ca_file or broker_cert_file or broker_key_file):
        raise CommandRefused(f"{broker}: has no TLS, so it takes no certificates; write mqtts:// for TLS")
    _check_options(broker_protocol, topic, skip_topic or [])
    path = stored_path(prefix)
    if path != ROOT:
        check_device(path)
    mapping = Mapping(
        path,
        Template(template),
        encoding=encoding_named(encoding),
        time_keys=time_key or None,
        time_format=checked_time_format(time_format),
        zone=zone_of(zone_named(time_zone)),
        is_zone_given=bool(time_zone),
        takes_any_time=any_time,
        device_keys=device_key or (),
        measurement_key=measurement_key,
        row_keys=rows or (),
        numeric_names=numeric or (),
        splits_lists=split_lists,
        splits_strings=split_strings,
        reads_line_protocol=not no_line_protocol,
        skipped_topics=skip_topic or (),
    )
    settings = BrokerSettings(
        host,
        port,
        # A dry run must take no messages away from the session or the group of a real subscriber.
        topics=[without_share(each) for each in topic] if dry_run else topic,
        client_id="" if dry_run else client_id or _default_client_id(topic, path),
        protocol=broker_protocol,
        user=broker_user,
        password=secret_in_environment(PASSWORD_VARIABLE),
        has_tls=has_tls,
        ca_file=broker_ca_file,
        cert_file=broker_cert_file,
        key_file=broker_key_file,
    )
    _subscribe(settings, mapping, node, user, password, is_named=bool(client_id), is_dry_run=dry_run)


def _check_options(broker_protocol: str, topics: list[str], skipped_topics: list[str]) -> None:
    from iotdb_cluster.apps.mqtt.broker import PROTOCOLS
    from iotdb_cluster.apps.mqtt.topics import check_filter

    if broker_protocol not in PROTOCOLS:
        raise CommandRefused(f"--broker-protocol {broker_protocol!r}: choose {' or '.join(PROTOCOLS)}")
    for topic in topics:
        check_filter(topic)
    for topic in skipped_topics:
        check_filter(topic, "--skip-topic")


def _subscribe(
    settings: BrokerSettings,
    mapping: Mapping,
    node: NodeOption,
    user: str,
    password: str,
    *,
    is_named: bool,
    is_dry_run: bool,
) -> None:
    """Write or print the broker's messages until a signal comes."""
    from iotdb_cluster.apps.mqtt.broker import Broker
    from iotdb_cluster.apps.mqtt.dry_run import printing_sink
    from iotdb_cluster.apps.mqtt.session import SubscriberSession
    from iotdb_cluster.apps.mqtt.sinks import ClusterSink
    from iotdb_cluster.apps.mqtt.subscriber import Subscriber
    from iotdb_cluster.cli.target import client_nodes
    from iotdb_cluster.client.jobs import JobReporter
    from iotdb_cluster.server.node.host.logging import set_up_logging
    from iotdb_cluster.settings import Settings

    set_up_logging(Settings(log_file=""))
    outlive_hangups()
    stop = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stop.set())

    # This does not log in yet, so that the subscriber also starts while the cluster is away.
    def new_session() -> SubscriberSession:
        return SubscriberSession(client_nodes(node), user, password, timeout_ms=WRITE_TIMEOUT_MS, dialect="2020")

    if is_dry_run:
        Subscriber(Broker(settings), mapping, printing_sink(new_session, mapping, say), stop.is_set).run()
        return
    with closing(new_session()) as session:
        job, sink = JobReporter(session, "mqtt", settings.client_id), ClusterSink(session, mapping.prefix)
        # A run without a name is often a trial, which nobody should miss afterwards.
        Subscriber(Broker(settings), mapping, sink, stop.is_set, job, is_missed=is_named).run()


def _parse_broker(text: str) -> tuple[str, int, bool]:
    """Parse a broker URL into its host, its port, and whether it uses TLS."""
    if "@" in text:
        raise CommandRefused(f"the address of the broker has a login: set {USER_VARIABLE} and {PASSWORD_VARIABLE}")
    refusal = CommandRefused(f"{text!r} is no broker: write mqtt://HOST:1883, or mqtts://HOST:8883 for TLS")
    try:
        url = urlsplit(text)
        port = url.port
        (url.hostname or "").encode("idna")
    except ValueError:
        raise refusal from None
    if url.scheme not in PORTS or not url.hostname or url.path.strip("/"):
        raise refusal
    return url.hostname, port or PORTS[url.scheme], url.scheme == "mqtts"


def _default_client_id(topics: list[str], prefix: str) -> str:
    """Derive an MQTT client ID from the topics and the prefix.

    The ID is the same at each start and on each machine. It has 23 letters and digits, which every broker must accept.
    """
    digest = hashlib.sha256("\0".join([prefix, *sorted(topics)]).encode(errors="surrogateescape"))
    return f"iotdb{digest.hexdigest()[:18]}"
