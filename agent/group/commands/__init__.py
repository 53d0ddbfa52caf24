"""The executors of the decision core's commands."""
