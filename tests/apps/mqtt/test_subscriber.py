"""A subscriber between a real Mosquitto and a node."""

import json
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from structlog.testing import capture_logs

from iotdb_cluster.apps.mqtt import broker as broker_module
from iotdb_cluster.apps.mqtt import subscriber as subscriber_module
from iotdb_cluster.apps.mqtt.broker import Broker, BrokerSettings
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.session import SubscriberSession
from iotdb_cluster.apps.mqtt.sinks import ClusterSink
from iotdb_cluster.apps.mqtt.subscriber import BAD_MESSAGES_LOGGED, Subscriber
from iotdb_cluster.client import jobs
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import CommandRefused, DiskNearlyFull, StatusError, Unsupported
from tests.apps.mqtt.mosquitto import Mosquitto
from tests.certificates import issued
from tests.nodes.rig import free_ports, one_node, wait_for

pytestmark = pytest.mark.process

T = 1_700_000_000_000


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as started:
        yield started


@pytest.fixture
def root(node):
    with Session([node.client_address], dialect="current") as session:
        yield session
        session.execute("DELETE DATABASE root.p")


@pytest.fixture
def mosquitto(tmp_path):
    with Mosquitto(tmp_path / "broker", *free_ports(1)) as started:
        yield started


@pytest.fixture
def events(monkeypatch):
    monkeypatch.setattr(subscriber_module, "POLL_S", 0.02)
    monkeypatch.setattr(broker_module, "RECONNECT_S", 0.02)
    monkeypatch.setattr(jobs, "SOON_S", 0)
    with capture_logs() as captured:
        yield lambda name: [each for each in captured if each["event"] == name]


@pytest.fixture
def subscribe(node, mosquitto, events):
    @contextmanager
    def run(user="root", password="root", *, topic="#", client_id="one", protocol="5", is_job=False):
        broker = Broker(BrokerSettings("127.0.0.1", mosquitto.port, topic.split(), client_id, protocol))
        stop, before = threading.Event(), len(events("broker_subscribed"))
        session = SubscriberSession([node.client_address], user, password)
        job = jobs.JobReporter(session, "mqtt", client_id, interval_s=20) if is_job else None
        with closing(session), ThreadPoolExecutor(1) as thread:
            subscriber = Subscriber(broker, Mapping("root.p"), ClusterSink(session, "root.p"), stop.is_set, job)
            running = thread.submit(subscriber.run)
            try:
                wait_for(lambda: len(events("broker_subscribed")) > before, "it has subscribed")
                yield subscriber
            finally:
                stop.set()
                running.result()

    return run


def reading(number, **values):
    return json.dumps({"ts": T + number, **(values or {"v": number})})


def rows(session, sql):
    return [tuple(row) for row in session.query(sql)]


def wait_for_messages(subscriber, count):
    wait_for(lambda: subscriber.counts.messages >= count, f"{count} messages are acknowledged")


@pytest.mark.parametrize("protocol", ["5", "3.1.1"])
def test_the_session_keeps_what_is_published_while_the_subscriber_is_away(root, mosquitto, subscribe, protocol):
    with subscribe(protocol=protocol) as subscriber:
        mosquitto.publish(("hall/kiln-1", reading(1)), ("any", f"press,line=a n=7i {T}"), ("hall/door", "open"))
        wait_for_messages(subscriber, 3)
    mosquitto.publish(*[("hall/kiln-1", reading(number)) for number in range(2, 100)])
    with subscribe(protocol=protocol) as subscriber:
        wait_for_messages(subscriber, 98)
    assert [(T + n, float(n)) for n in range(1, 100)] == rows(root, "SELECT v FROM root.p.hall.`kiln-1`")
    assert [(T, 7)] == rows(root, "SELECT n FROM root.p.press.a")
    assert ["open"] == [value for _, value in rows(root, "SELECT door FROM root.p.hall")]


def test_a_value_that_does_not_fit_gets_a_second_series_and_one_notice(root, mosquitto, subscribe, events):
    root.execute("CREATE TIMESERIES root.p.d.n WITH DATATYPE=INT32")
    with subscribe() as subscriber:
        for number, value in enumerate([70, "broken", "72", "still broken"], 1):
            mosquitto.publish(("d", reading(number, n=value)))
            wait_for_messages(subscriber, number)
    expected = [(T + 1, 70, None), (T + 2, None, "broken"), (T + 3, 72, None), (T + 4, None, "still broken")]
    assert expected == rows(root, "SELECT n, n__text FROM root.p.d")
    (notice,) = events("mqtt_notice")
    assert notice["notice"].startswith("root.p.d.n__text takes values of root.p.d.n")
    assert [] == events("mqtt_bad_message")


def test_bad_messages_are_all_counted_and_acknowledged_but_only_some_are_logged(root, mosquitto, subscribe, events):
    root.execute("CREATE DATABASE root.p WITH TTL=3600000ms")
    with subscribe() as subscriber:
        mosquitto.publish(("expired", reading(1)), *[("d", "{")] * 30, ("d/v", "5"))
        wait_for_messages(subscriber, 32)
    assert (31, 1) == (subscriber.counts.bad_messages, subscriber.counts.points)
    assert BAD_MESSAGES_LOGGED == len(events("mqtt_bad_message"))
    with subscribe() as subscriber:
        mosquitto.publish(("d/v", "6"))
        wait_for_messages(subscriber, 1)
    assert (1, 0) == (subscriber.counts.messages, subscriber.counts.bad_messages)


@pytest.mark.parametrize("payload", [reading(1), f"d,k=x v=1 {T + 1}"])
def test_it_waits_for_a_login_and_a_privilege(root, mosquitto, subscribe, events, payload):
    root.execute("CREATE DATABASE root.p")
    with subscribe("sensors", "a long password") as subscriber:
        mosquitto.publish(("d/x", payload))
        wait_for(lambda: events("mqtt_waits_for_cluster"), "the login fails")
        root.execute("CREATE USER sensors 'a long password'")
        wait_for(lambda: "602" in events("mqtt_waits_for_cluster")[-1]["reason"], "the privilege is missing")
        assert 0 == subscriber.counts.messages
        root.execute("GRANT WRITE ON root.p.** TO USER sensors")
        wait_for_messages(subscriber, 1)
    root.execute("DROP USER sensors")
    assert [(T + 1, 1.0)] == rows(root, "SELECT v FROM root.p.d.x")


def test_a_full_disk_holds_few_messages_and_acknowledges_none(root, mosquitto, subscribe, events, monkeypatch):
    def refuse(*_, **__):
        raise DiskNearlyFull("the disk is full")

    with monkeypatch.context() as full:
        full.setattr(broker_module, "HELD_MAX_BYTES", 200)
        full.setattr(InternalSession, "insert_columns", refuse)
        with subscribe() as subscriber:
            mosquitto.publish(*[("d", reading(number)) for number in range(100)])
            wait_for(lambda: subscriber._broker._is_full and events("mqtt_waits_for_cluster"), "it waits")
        assert len(subscriber._broker.held) < 10
    with subscribe() as subscriber:
        wait_for_messages(subscriber, 100)
    assert [(100,)] == rows(root, "SELECT count(v) FROM root.p.d")


def test_a_request_that_is_refused_as_a_whole_costs_only_the_row_that_causes_it(
    root, mosquitto, subscribe, monkeypatch
):
    insert = InternalSession.insert_columns

    def refuse_one(session, sent, **options):
        if "root.p.odd" in sent.devices:
            raise StatusError("the request is refused", 400)
        insert(session, sent, **options)

    monkeypatch.setattr(InternalSession, "insert_columns", refuse_one)
    with subscribe():
        pass
    mosquitto.publish(*[("odd" if number == 5 else "d", reading(number)) for number in range(20)])
    with subscribe() as subscriber:
        wait_for_messages(subscriber, 20)
    assert (1, [(19,)]) == (subscriber.counts.bad_messages, rows(root, "SELECT count(v) FROM root.p.d"))


def test_two_subscribers_share_a_subscription(root, mosquitto, subscribe):
    with subscribe(topic="$share/g/#") as first, subscribe(topic="$share/g/#", client_id="two") as second:
        mosquitto.publish(*[("d", reading(number)) for number in range(40)])
        wait_for(lambda: first.counts.messages + second.counts.messages == 40, "all are acknowledged")
    assert (20, 20) == (first.counts.messages, second.counts.messages)
    assert [(40,)] == rows(root, "SELECT count(v) FROM root.p.d")


@pytest.mark.parametrize("protocol", ["5", "3.1.1"])
def test_a_retained_message_is_stored_once_and_undoes_no_correction(root, mosquitto, subscribe, protocol):
    mosquitto.publish(("d", reading(1, v=999)), retain=True)
    with subscribe(protocol=protocol, topic="d d/w") as subscriber:
        mosquitto.publish(("d/w", "1"), retain=True)
        wait_for_messages(subscriber, 2)
    assert [(T + 1, 999)] == rows(root, "SELECT v FROM root.p.d")
    root.insert_row("root.p.d", T + 1, ["v"], [21.5])
    with subscribe(protocol=protocol) as subscriber:
        mosquitto.publish(("d", reading(2)))
        wait_for(lambda: subscriber.counts.points, "a later message is stored")
    assert [(T + 1, 21.5), (T + 2, 2)] == rows(root, "SELECT v FROM root.p.d")
    assert [(1,)] == rows(root, "SELECT count(w) FROM root.p.d")


@pytest.mark.parametrize("protocol", ["5", "3.1.1"])
def test_overlapping_filters_store_a_message_once_also_if_the_session_has_them(root, mosquitto, subscribe, protocol):
    def publish_equal_values(count):
        mosquitto.publish(*count * [("c/a/t", "10")], ("c/end/t", "1"))

    def wait_for_ends(count):
        wait_for(lambda: rows(root, "SHOW TIMESERIES root.p.c.end.t"), "the series exists")
        wait_for(lambda: [(count,)] == rows(root, "SELECT count(t) FROM root.p.c.end"), "all are stored")

    root.execute("CREATE DATABASE root.p")
    with subscribe(protocol=protocol, topic="c/+/t c/a/#"):
        publish_equal_values(3)
        wait_for_ends(1)
    publish_equal_values(4)
    with subscribe(protocol=protocol, topic="c/#"):
        publish_equal_values(5)
        wait_for_ends(3)
    assert [(12,)] == rows(root, "SELECT count(t) FROM root.p.c.a")


def test_no_property_of_a_message_blocks_it(root, mosquitto, subscribe):
    properties = Properties(PacketTypes.PUBLISH)
    properties.UserProperty = [("file", "\ufeffnotes"), ("file", "")]
    properties.ContentType, properties.ResponseTopic, properties.CorrelationData = "\ufeff", "back", b"\x0b\xff"
    properties.PayloadFormatIndicator, properties.MessageExpiryInterval = 1, 3_600
    with subscribe() as subscriber, mosquitto.publisher(protocol="5") as publisher:
        publisher.publish("d", reading(1), qos=1, properties=properties)
        publisher.publish("d", reading(2), qos=0)
        wait_for_messages(subscriber, 2)
    assert [(T + 1, 1), (T + 2, 2)] == rows(root, "SELECT v FROM root.p.d")


def test_the_cluster_lists_a_subscriber_with_its_troubles(root, mosquitto, subscribe):
    def wait_for_state(state):
        def job():
            with root.query("SHOW JOBS") as result:
                found = [dict(zip(result.columns, row, strict=True)) for row in result]
            return next((each for each in found if each["State"] == state), None)

        wait_for(job, f"the job is {state}")
        return job()

    root.execute("CREATE USER collector 'a long password'")
    with subscribe("collector", "a long password", is_job=True) as subscriber:
        job = wait_for_state("WORKING")
        assert ("mqtt", "one", "collector") == (job["Kind"], job["Name"], job["User"])
        mosquitto.publish(("d", reading(1, v="007")))
        assert "root.p" in wait_for_state("WAITING")["Reason"]
        root.execute("CREATE DATABASE root.p")
        root.execute("GRANT WRITE ON root.p.** TO USER collector")
        job = wait_for_state("WORKING")
        assert job["Progress"] is not None and "--numeric 'v'" in job["LastFault"]
        mosquitto.stop()
        assert "the broker" in wait_for_state("WAITING")["Reason"]
        mosquitto.start()
        mosquitto.publish(("d/x", "{"))
        job = wait_for_state("DROPPING")
        assert job["LastDrop"].startswith("topic d/x: '{' is not JSON")
        assert f"messages={subscriber.counts.messages}" in job["Counts"] and "bad_messages=1" in job["Counts"]
    root.execute("DROP JOB mqtt 'one' OF USER collector")
    root.execute("DROP USER collector")


def test_a_cluster_without_jobs_gets_the_points(root, mosquitto, subscribe, events, monkeypatch):
    def refuse(*_, **__):
        raise Unsupported("the cluster is too old")

    monkeypatch.setattr(InternalSession, "report_job", refuse)
    with subscribe(is_job=True) as subscriber:
        mosquitto.publish(("d", reading(1)))
        wait_for_messages(subscriber, 1)
    assert ([(T + 1, 1)], 1) == (rows(root, "SELECT v FROM root.p.d"), len(events("job_not_reported")))


def last_drop(root, name):
    with root.query("SHOW JOBS") as result:
        found = [dict(zip(result.columns, row, strict=True)) for row in result]
    (job,) = [each for each in found if each["Name"] == name]
    return job["LastDrop"]


def test_a_broker_that_has_lost_the_session_is_reported(root, mosquitto, subscribe, events):
    with subscribe(client_id="running", is_job=True) as subscriber:
        mosquitto.kill()
        mosquitto.start()
        wait_for(lambda: len(events("broker_subscribed")) == 2, "it has subscribed again")
        mosquitto.publish(("d", reading(1)))
        wait_for_messages(subscriber, 1)
    assert 1 == len(events("broker_lost_session"))
    assert "has lost the session" in last_drop(root, "running")
    root.execute("DROP JOB mqtt 'running'")


@pytest.mark.parametrize("protocol", ["5", "3.1.1"])
def test_a_session_that_was_lost_while_the_subscriber_was_away_is_reported(root, mosquitto, subscribe, protocol):
    def drop_after_a_run():
        with subscribe(client_id="away", protocol=protocol, is_job=True) as subscriber:
            mosquitto.publish(("d", reading(1)))
            wait_for_messages(subscriber, 1)
        return last_drop(root, "away")

    assert [None, None] == [drop_after_a_run(), drop_after_a_run()]
    mosquitto.kill()
    mosquitto.start()
    assert "has lost the session" in drop_after_a_run()
    root.execute("DROP JOB mqtt 'away'")


def test_a_pause_at_a_broker_without_qos_1_is_a_loss(tmp_path, events):
    def certain_losses():
        with closing(Broker(BrokerSettings("127.0.0.1", mosquitto.port, ["#"], "one"))) as broker:
            wait_for(lambda: broker.receive(0.02) or not broker.is_starting, "it has subscribed")
        return [loss.text for loss in broker.take_losses() if not loss.needs_earlier_run]

    with Mosquitto(tmp_path / "mosquitto", *free_ports(1), "max_qos 0", "allow_anonymous true") as mosquitto:
        assert [] == certain_losses()
        assert "grants only QoS 0 for #" in certain_losses()[0]


def test_tls_with_a_client_certificate_and_a_login(tmp_path, events):
    server, client = issued(tmp_path, "broker", "127.0.0.1"), issued(tmp_path, "subscriber")
    subprocess.run(["mosquitto_passwd", "-c", "-b", tmp_path / "passwords", "plant", "secret"], check=True)
    lines = [f"{name.replace('_', '')} {path}" for name, path in server.items()]
    lines += ["require_certificate true", f"password_file {tmp_path / 'passwords'}"]

    def connect(**options):
        settings = BrokerSettings("127.0.0.1", mosquitto.port, ["#"], "one", user="plant", has_tls=True, **options)
        with closing(Broker(settings)) as broker:
            wait_for(lambda: broker.receive(0.02) or events("broker_subscribed"), "it has subscribed")

    with Mosquitto(tmp_path / "mosquitto", *free_ports(1), *lines) as mosquitto:
        with pytest.raises(CommandRefused, match="--broker-ca-file"):
            connect(password="secret")
        with pytest.raises(CommandRefused, match="IOTDB_BROKER_PASSWORD"):
            connect(password="wrong", **client)
        connect(password="secret", **client)
