"""Everything that the web UI says, as JSON. Its scripts only lay this out, so that they cannot disagree with the command line. Pure."""
