"""Computes the results of continuous queries, and expires the databases that they read.

A continuous query reads *source* series, and stores one result per time *window* in *target* series. The meta group
keeps a *backlog* for each query: the time ranges that it has yet to compute, or to compute again because points have
changed there. A *run* computes some consecutive windows of that backlog. Raw points often expire long before their
results do, so the main rule is that a stored result is never replaced by one from fewer points, unless a DELETE
has removed those points.

Begin with `run`, which chooses the windows, then read `update`, which computes them, and `results`, which decides what
is stored. `guarded_expiry` makes expiry wait for pending windows. The controllers in `controllers/retention` decide
when runs and rounds of expiry are due.
"""
