"""One package per engine (type of service), with its rules, its adapter, its status reader and its probe."""
