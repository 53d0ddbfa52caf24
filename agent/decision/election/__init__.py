"""Who may lead: candidates, votes, and the conditions for taking the lease. Pure."""
