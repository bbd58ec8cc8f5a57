"""The environment of the gateway, the SQL process and the import worker.

These processes handle what strangers send. A node's environment may hold secrets under any name, so they inherit only
the variables that are listed here.
"""

from collections.abc import Collection, Mapping

TLS_VARIABLES = ("IOTDB_TLS", "IOTDB_CA_FILE", "IOTDB_CERT_FILE", "IOTDB_KEY_FILE")
"""The variables for a client's TLS mode, and for the paths of the authority, the certificate and its key."""

CONNECT_TO_VARIABLE = "IOTDB_CONNECT_TO"
"""The variable that tells a client on a node's machine where the node listens.

Its entries are `HOST:PORT=OTHER_HOST`, separated by commas.
"""

_USER = ("HOME", "LOGNAME", "PATH", "USER")
_LOCALE = ("GCONV_PATH", "ICU_DATA", "LANG", "LANGUAGE", "LC_*", "LOCALE_ARCHIVE", "LOCPATH", "TZ", "TZDIR")
_TEMPORARY_FILES = ("SQLITE_TMPDIR", "TEMP", "TMP", "TMPDIR")
_PYTHON = ("CONDA_PREFIX", "GUIX_PYTHONPATH", "NIX_PYTHON*", "PYTHON*", "VIRTUAL_ENV", "__PYVENV_LAUNCHER__")
_SHARED_LIBRARIES = ("DYLD_*", "GLIBC_TUNABLES", "LD_*", "NIX_LD*")
_CERTIFICATES = ("NIX_SSL_CERT_FILE", "OPENSSL_*", "SSL_CERT_DIR", "SSL_CERT_FILE")
_HOST_NAMES = ("HOSTALIASES", "LOCALDOMAIN", "RES_OPTIONS", CONNECT_TO_VARIABLE)
_MEMORY_AND_THREADS = ("ARROW_*", "JE_*", "MALLOC_*", "MIMALLOC_*", "MKL_*", "NPY_*", "NUMPY_*", "OMP_*", "OPENBLAS_*")

INHERITED = (
    *_USER,
    *_LOCALE,
    *_TEMPORARY_FILES,
    *_PYTHON,
    *_SHARED_LIBRARIES,
    *_CERTIFICATES,
    *_HOST_NAMES,
    *_MEMORY_AND_THREADS,
)
"""The variables that a child inherits. A name that ends with `*` stands for all names with that prefix."""


def child_environment(parent: Mapping[str, str], *, also: Collection[str] = ()) -> dict[str, str]:
    """Return the variables of a parent that its child inherits. `also` names additional ones."""
    prefixes = tuple(name.removesuffix("*") for name in INHERITED if name.endswith("*"))
    names = {*INHERITED, *also}
    return {name: value for name, value in parent.items() if name in names or name.startswith(prefixes)}
