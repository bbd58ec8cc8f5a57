"""Shifts the time of day of a process by the milliseconds in the file `CLOCK_SHIFT_FILE`, which may change."""

import mmap
import os
import struct
import time

with open(os.environ.get("CLOCK_SHIFT_FILE", "/dev/zero"), "rb") as file:
    shift = mmap.mmap(file.fileno(), 8, access=mmap.ACCESS_READ)
real_time_ns = time.time_ns
time.time_ns = lambda: real_time_ns() + struct.unpack("q", shift)[0] * 1_000_000
time.time = lambda: time.time_ns() / 1e9
