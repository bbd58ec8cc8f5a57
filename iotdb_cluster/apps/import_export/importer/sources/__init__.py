"""Opens the files that users have, and gives each as a `Table` of named columns."""
