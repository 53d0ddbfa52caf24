"""The clients that checks, actions and coordinators share."""
