"""Faults that hit a backup or its place."""


def power_cut(*_):
    raise OSError("power cut")


def flip_a_bit(file):
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 1
    file.write_bytes(data)
