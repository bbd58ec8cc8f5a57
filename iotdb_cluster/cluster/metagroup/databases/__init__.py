"""What the meta log knows of databases: generations, placement, tag keys and expiry."""
