"""The scripts of release 0.1.0 run this module. Its code is in `cli/local/background_node.py`."""

import sys

from iotdb_cluster.cli.local.background_node import main

if __name__ == "__main__":
    sys.exit(main())
