"""Rewrites old history so that it is sorted by series instead of by time (docs/internals/storage.md, "Tiles").

Flushes and merges leave files that hold all series for a short time. A query for a year of one series must then open
every file of that year. *Ordering* takes the files of a *span*, which is a time range of usually many partitions, and
writes their points again as *tiles*: files that hold few series for the whole span. The span then becomes one ordered
partition. For example, 32 files with one day of 100 devices each may become 4 tiles with 32 days of 25 devices each.

The invariant is that ordering never changes the result of a query. Tiles get the greatest version of their inputs, so a
point that is flushed later still replaces theirs. Deletions that arrive during the job still apply to the tiles. And
the catalog switches to the tiles in one write, only after they have been read back and compared with the inputs.

`planning.py` chooses the span. `loads.py` estimates the size of each device, and `layout.py` divides the devices into
tiles. `tile_rows.py` reads the rows of each tile, and `jobs.py` writes the tiles and switches to them.
"""
