"""`iotdb-cluster import` and `export`: CSV, Parquet and JSON files of any size."""
