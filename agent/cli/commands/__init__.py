"""The commands that command_table.py lists."""
