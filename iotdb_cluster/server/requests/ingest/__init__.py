"""Converts the rows of write requests to blocks, and sends the blocks to their data groups.

A *block* holds rows of many devices. It is either a *table*, with a column for each measurement, or *sparse*, which
means that it lists only the values that exist.
"""
