"""General utilities: time, threads, files and processes."""
