"""What operators, jobs and remediations can ask of a group."""
