"""The operating system: processes, programs, privileges and limits."""
