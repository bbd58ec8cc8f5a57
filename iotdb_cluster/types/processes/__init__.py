"""What a node and the processes beside it agree on."""
