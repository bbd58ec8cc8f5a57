#!/usr/bin/env bash
# Stops the node of a configuration directory, and waits until it exits.
set -u
USAGE="[-c CONF_DIR]"
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
read_options "c:" "$@"

run_module iotdb_cluster.cli.local.background_node --stop -c "$CONF_DIR"
