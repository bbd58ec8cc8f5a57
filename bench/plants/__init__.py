"""Builds years of a plant's history within minutes, as files that an unchanged node opens."""
