"""Gives the link between a machine and the switch a rate, a delay, or a size above which packets vanish.

Many kernels lack netem. So a thread relays the packets between two tap devices.
"""

import fcntl
import json
import os
import select
import struct
import subprocess
import threading
import time
from collections import deque

from tests.process.machines import shell

TUNSETIFF = 0x400454CA
TAP_WITHOUT_INFO = 0x1002
FRAME_MAX_BYTES = 1_514


def limit_rate(machine, mbit):
    """Each direction gets the rate, and a queue of 100 ms."""
    shape = f"tbf rate {mbit * 1000:.0f}kbit burst {max(4_000, mbit * 1000):.0f} latency 100ms"
    shell(f"tc qdisc replace dev {machine.port} root {shape}")
    machine.execute(*f"tc qdisc replace dev eth0 root {shape}".split()).check_returncode()


def received_bytes(machine):
    shown = subprocess.run(["ip", "-s", "-j", "link", "show", machine.port], capture_output=True, check=True).stdout
    return json.loads(shown)[0]["stats64"]["tx"]["bytes"]


class Relay:
    """Sits between a machine and the switch until the scene ends. Its fields may be changed at any time."""

    def __init__(self, machine, *, round_trip_s=0.0):
        self.round_trip_s = round_trip_s
        self.frame_max_bytes = FRAME_MAX_BYTES
        port = machine.port
        self._taps = _tap(f"{port}near"), _tap(f"{port}far")
        shell(f"""
            ip link add {port}bridge type bridge
            ip link set {port}bridge up
            ip link set {port}near master {port}bridge up
            ip link set {port}far master switch up
            ip link set {port} master {port}bridge
        """)
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self):
        near, far = self._taps
        queue = deque()
        while True:
            wait_s = max(0, queue[0][0] - time.monotonic()) if queue else None
            for tap in select.select(self._taps, [], [], wait_s)[0]:
                frame = os.read(tap, 2 * FRAME_MAX_BYTES)
                if len(frame) <= self.frame_max_bytes:
                    queue.append((time.monotonic() + self.round_trip_s / 2, far if tap == near else near, frame))
            while queue and queue[0][0] <= time.monotonic():
                _, tap, frame = queue.popleft()
                os.write(tap, frame)


def _tap(name):
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_WITHOUT_INFO))
    return descriptor
