#!/usr/bin/env bash
# Stops the node of a configuration directory, and waits until it exits.
set -u
USAGE="[-c CONF_DIR]"
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
read_options "c:" "$@"

cd "$HOME_DIR" || exit 1
exec "$PYTHON" -m iotdb_cluster.cli.local.background_node --stop -c "$CONF_DIR"
