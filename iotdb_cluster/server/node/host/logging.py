"""Sets up structlog for the process. Events of libraries go the same way, through the root logger."""

import logging
import sys
import warnings
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import TextIO

import structlog
from structlog.typing import Processor

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.free_space import NO_SPACE
from iotdb_cluster.system.journald import LogHandler
from iotdb_cluster.system.new_files import make_directories, make_private_directory
from iotdb_cluster.system.terminal import unprotected
from iotdb_cluster.system.text_log import text_renderers
from iotdb_cluster.types.helpers.sizes import MIB


def set_up_logging(settings: Settings, stream: TextIO = sys.stderr) -> None:
    """Log to `log_file`, or to `stream` if there is none. Replaces an earlier set-up.

    Audit lines are written whatever `log_level` is.
    """
    stream = unprotected(stream)  # The renderers escape the events, and may add colours.
    level = getattr(logging, settings.log_level.upper())
    handler = _file_handler(settings) if settings.log_file else LogHandler(stream)
    handler.addFilter(lambda record: record.levelno >= level or _is_audit_line(record))
    lowest_level = min(level, logging.INFO)
    as_text = settings.log_format == "text" or (
        settings.log_format == "auto" and not settings.log_file and stream.isatty()
    )
    shared: list[Processor] = [
        structlog.contextvars.merge_contextvars,
        structlog.stdlib.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        structlog.processors.StackInfoRenderer(),
    ]
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=[*shared, structlog.stdlib.add_logger_name, structlog.stdlib.ExtraAdder()],
            processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *_renderers(as_text, stream)],
        )
    )
    root = logging.getLogger()
    for old in root.handlers[:]:
        root.removeHandler(old)
        old.close()
    root.addHandler(handler)
    root.setLevel(lowest_level)
    structlog.configure(
        processors=[*shared, structlog.stdlib.ProcessorFormatter.wrap_for_formatter],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.make_filtering_bound_logger(lowest_level),
        cache_logger_on_first_use=False,
    )
    # NaN and infinities are answers of queries. numpy would report them on standard error.
    warnings.filterwarnings("ignore", ".* encountered in ", RuntimeWarning)


def _is_audit_line(record: logging.LogRecord) -> bool:
    return isinstance(record.msg, dict) and record.msg.get("event") in ("audit", "audit_continued")


def _renderers(as_text: bool, stream: TextIO) -> list[Processor]:
    if as_text:
        return text_renderers(colors=stream.isatty())
    return [structlog.processors.format_exc_info, structlog.processors.JSONRenderer(default=str)]


class RotatingLog(RotatingFileHandler):
    """A log file that is rotated by the size and the number of files in the settings."""

    def __init__(self, path: Path, settings: Settings, *, delay: bool = False) -> None:
        max_bytes = settings.log_file_max_mb * MIB
        super().__init__(path, "a", max_bytes, settings.log_file_keep_count, "utf-8", delay)

    def doRollover(self) -> None:
        # Without older files to keep, the base class would append to the same file for ever.
        if not self.backupCount:
            Path(self.baseFilename).unlink(missing_ok=True)
        super().doRollover()


def _file_handler(settings: Settings) -> RotatingLog:
    path = Path(settings.data_dir, settings.log_file)
    try:
        make_private_directory(Path(settings.data_dir))
        make_directories(path.parent)
        return RotatingLog(path, settings)
    except OSError as error:
        if error.errno in NO_SPACE:
            # The node can make room once it runs. Each event tries to create the file again.
            return RotatingLog(path, settings, delay=True)
        raise StartRefused(f"log_file = {settings.log_file!r}: cannot be written: {error}") from error
