"""The availability of checks and groups over months: what each node records and stores, and the reports that are made from it."""
