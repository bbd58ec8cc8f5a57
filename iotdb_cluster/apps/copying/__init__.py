"""What the commands that copy points into a running cluster share: `restore`, `rename` and `resolve`.

The rule by which they compare points is in `columns/comparison.py`, because nodes use it, too.
"""
