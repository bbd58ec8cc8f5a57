"""Makes a program of this project read the machine's memory from `proc/meminfo` in the directory of this file.

`observer.Machine` installs a copy as `sitecustomize.py`, which Python imports first. So it also reaches the processes
that a node starts.
"""

from functools import partial
from pathlib import Path

from iotdb_cluster.system import machine_memory

machine_memory.read_memory = partial(machine_memory.read_memory, Path(__file__).parent)
