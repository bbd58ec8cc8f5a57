"""A real Mosquitto on loopback, and a publisher for it."""

import getpass
import shutil
import signal
import socket
import subprocess
import threading
from contextlib import contextmanager

from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion

from iotdb_cluster.apps.mqtt.broker import PROTOCOLS
from tests.process.conftest import wait_for

PROGRAM = shutil.which("mosquitto") or shutil.which("mosquitto", path="/usr/sbin")


class Mosquitto:
    """Has no limit on its queues, and saves its sessions when it is stopped."""

    def __init__(self, directory, port, *settings):
        assert PROGRAM is not None, "install the package mosquitto"
        directory.mkdir(exist_ok=True)
        self.directory, self.port = directory, port
        self.url = f"mqtt://127.0.0.1:{port}"
        lines = [
            f"user {getpass.getuser()}",
            "max_queued_messages 0",
            "set_tcp_nodelay true",
            "persistence true",
            f"persistence_location {directory}/",
            f"listener {port} 127.0.0.1",
            *(settings or ["allow_anonymous true"]),
        ]
        (directory / "mosquitto.conf").write_text("\n".join(lines) + "\n")

    def start(self):
        with (self.directory / "output.txt").open("ab") as output:
            command = [PROGRAM, "-c", self.directory / "mosquitto.conf"]
            self.process = subprocess.Popen(command, stdout=output, stderr=output)
        wait_for(self._listens, "Mosquitto listens")

    def _listens(self):
        assert self.process.poll() is None, (self.directory / "output.txt").read_text()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def save(self):
        """Return when the sessions and their messages are in the broker's file."""
        file = self.directory / "mosquitto.db"
        file.unlink(missing_ok=True)
        self.process.send_signal(signal.SIGUSR1)
        wait_for(file.exists, "Mosquitto has saved its sessions")

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()

    @contextmanager
    def publisher(self, protocol="3.1.1"):
        """A client that connects again by itself, and then repeats what the broker has not acknowledged."""
        client, connected = Client(CallbackAPIVersion.VERSION2, protocol=PROTOCOLS[protocol]), threading.Event()
        client.on_connect = lambda *_: connected.set()
        client.reconnect_delay_set(1, 1)
        client.connect("127.0.0.1", self.port)
        client.loop_start()
        try:
            assert connected.wait(60)
            yield client
        finally:
            client.disconnect()
            client.loop_stop()

    def publish(self, *messages, retain=False):
        """Return when the broker has these pairs of topic and payload."""
        with self.publisher() as client:
            sent = [client.publish(topic, payload, qos=1, retain=retain) for topic, payload in messages]
            wait_for(lambda: all(each.is_published() for each in sent), "the broker has the messages")
