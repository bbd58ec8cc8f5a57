# Shared by the scripts beside it: where this installation is, which Python runs it, what -c and -d say.
HOME_DIR="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
CONF_DIR="$HOME_DIR/conf"
BACKGROUND=0

if [ -n "${IOTDB_PYTHON:-}" ]; then
  PYTHON="$IOTDB_PYTHON"
elif [ -x "$HOME_DIR/.venv/bin/python" ]; then
  PYTHON="$HOME_DIR/.venv/bin/python"
else
  PYTHON=python3
fi

fail() {
  echo "$(basename "$0"): $*" >&2
  exit 1
}

# Python 3.14 or later with this project's libraries, or a line that says what is missing. Nothing is imported for it.
check_python() {
  "$PYTHON" -c 'import sys; sys.exit(sys.version_info < (3, 14))' 2>/dev/null ||
    fail "$PYTHON: is not Python 3.14 or later; IOTDB_PYTHON names another"
  "$PYTHON" -P -c 'import sys
from importlib.util import find_spec
sys.exit(not all(map(find_spec, ("numpy", "pyarrow", "structlog", "thriftpy2", "yaml", "zlib_ng"))))' ||
    fail "$PYTHON: lacks what a node needs: run '$PYTHON -m pip install $HOME_DIR', or name another by IOTDB_PYTHON"
}

# Reads the options; $1 names those that this script takes.
read_options() {
  local taken="$1" option
  shift
  while getopts ":$taken" option; do
    case "$option" in
      c) CONF_DIR="$OPTARG" ;;
      d) BACKGROUND=1 ;;
      *) echo "usage: $(basename "$0") ${USAGE}" >&2; exit 2 ;;
    esac
  done
  shift $((OPTIND - 1))
  [ $# -eq 0 ] || { echo "usage: $(basename "$0") ${USAGE}" >&2; exit 2; }
  check_python
  local named="$CONF_DIR"
  CONF_DIR="$(cd "$named" 2>/dev/null && pwd)" || fail "$named: there is no such configuration directory; -c names one"
}

# Continues as a module of this installation. Like system/launcher.py's `command_for`, it imports nothing from the working directory.
run_module() {
  cd "$HOME_DIR" || exit 1
  if [ -d iotdb_cluster ]; then
    exec "$PYTHON" -P "$HOME_DIR/iotdb_cluster/system/launcher.py" "$@"
  fi
  exec "$PYTHON" -P -m "$@"
}

# Runs a node with mode $1: in the foreground, or in the background until it serves or has to wait for other nodes.
start_node() {
  if [ "$BACKGROUND" -eq 0 ]; then
    run_module iotdb_cluster "$1" -c "$CONF_DIR"
  fi
  run_module iotdb_cluster.cli.local.background_node "$1" -c "$CONF_DIR"
}
