"""The client port of 2020: its structs, status codes and result bytes."""
