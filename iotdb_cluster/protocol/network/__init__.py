"""Names and addresses: how nodes, gateways and clients find each other, and where they listen."""
