"""Explains why a node, or a process beside it, has exited."""

# These are the numbers of Linux, where nodes run. The module `signal` has others on a client's system.
ILLEGAL_INSTRUCTION = -4
_ABORTED = -6
_BUS_ERROR = -7
_KILLED = -9
_SEGMENTATION_FAULT = -11

_CRASH = "It has crashed. If that happens again, test the machine's memory, and report the end of the log."
_CAUSES = {
    ILLEGAL_INSTRUCTION: (
        "The processor lacks an instruction: on x86, standard SQL needs AVX2, and a node needs SSE4.2. "
        "In a virtual machine, set the processor type to 'host'. Otherwise, see 'Processors' in docs/platforms.md."
    ),
    _ABORTED: _CRASH,
    _BUS_ERROR: "It could not read a file. Look for errors of the disk with 'dmesg'.",
    _KILLED: "It was killed. If 'dmesg' shows a lack of memory, give the machine or the container more.",
    _SEGMENTATION_FAULT: _CRASH,
}


def explain_exit(status: int) -> str:
    """Return the words after "exited with", and the cause and remedy if they are known.

    A negative status is a signal.
    """
    end = f"signal {-status}." if status < 0 else f"status {status}."
    return f"{end} {_CAUSES[status]}" if status in _CAUSES else end


def sql_not_served(status: int) -> str:
    """Return the message for a node whose SQL process has exited before it began to serve."""
    advice = "" if status in _CAUSES else " See log/standard_sql.log in the node's data directory."
    return f"standard SQL is not served: its process has exited with {explain_exit(status)}{advice}"
