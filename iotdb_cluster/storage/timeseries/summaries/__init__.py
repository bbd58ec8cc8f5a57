"""Summaries: statistics of many data files, by series. They are a cache, and no point exists only there."""
