"""The databases, devices and series of a data group."""
