"""DNS providers for records that point to the leader."""
