"""Computes summaries, and answers aggregates from them. Both use the aggregation of scans.

Their files are in `storage.timeseries.summaries`, because the readers of a store also use them to skip data files.
"""
