"""Opens the files that users have, and gives all but line protocol as `Table`s of named columns."""
