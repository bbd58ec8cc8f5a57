"""The console command `iotdb-cluster`, and clusters of processes on this machine.

It may import everything but `demo`, the gateway and the engine of standard SQL, which run as other processes.
"""
