"""Generates the first quorate.yaml from the local servers, other tools' configuration files and the operator's answers."""
