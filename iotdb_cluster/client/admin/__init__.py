"""What operators and tools ask of a cluster: its status, changes of nodes and replicas, and single replicas."""
