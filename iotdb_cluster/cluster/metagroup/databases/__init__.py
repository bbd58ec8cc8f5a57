"""What the meta log knows of databases: incarnations, placement, tag keys and expiry."""
