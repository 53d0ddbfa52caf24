"""The engine for any service with one active instance."""
