"""The defaults and choices that `--help` shows, and that the code behind the commands uses, too.

They are kept apart from that code, so that `--help` need not import it.
"""

from pathlib import Path

CONFIGURED = Path("conf")
"""The configuration directory of a command that names none."""

VALID_DAYS = 1_825
"""How long the certificates are valid that the cluster's own authority issues."""

UNPACKED_MAX_BYTES = 20 * 1024**3
"""The default limit for everything that one import unpacks."""

DECODED_MAX_MB = 512
"""The default limit for the memory that the rows of a backup's file may need at once."""

DECODED_USUAL_MB = 16
"""An upper bound for the memory that a Parquet row group of a backup needs when decoded, if it has only numbers."""

RESULT_FORMATS = ("table", "csv", "json", "parquet")
"""The formats in which `sql` can write a result."""
