# Run `make` to list the targets. Each target that needs Python creates .venv first, which is quick if it exists.
PYTHON ?= python3
VENV := .venv/bin

# Always cache bytecode. Otherwise several hundred test processes would each spend two seconds compiling.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help install demo fast test test-all walks sim lab bench check docs package

help:  ## list the targets
	@awk -F':.*## ' '/^[a-z-]+:.*## / {printf "make %-10s%s\n", $$1, $$2}' $(MAKEFILE_LIST)

install:  ## create .venv with quorate, the demo's Postgres and the test tools (PYTHON=/path/to/python3.11 or newer)
	@command -v $(PYTHON) >/dev/null || { echo "install: $(PYTHON) not found. quorate needs Python 3.11 or newer; run make PYTHON=/path/to/python3.11 ..." >&2; exit 1; }
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "install: $$($(PYTHON) --version 2>&1) is too old. quorate needs 3.11 or newer; run make PYTHON=/path/to/python3.11 ..." >&2; exit 1; }
	@$(PYTHON) tests/install/environment.py

demo: install  ## start three local Postgres servers, kill the primary and show the failover (ARGS="--watch", PG_BIN=/usr/lib/postgresql/15/bin)
	@$(VENV)/quorate demo $(if $(PG_BIN),--pg-bin "$(PG_BIN)") $(ARGS)

fast: install  ## run the unit, scenario, contract and tidy tests; a few minutes on two cores
	@$(VENV)/python -m tests.run fast

test: install  ## run the default tests, with failovers of real Postgres and Redis; changes nothing outside the checkout and its cache
	@$(VENV)/python -m tests.run default

test-all: install  ## run all tests, including end-to-end; asks before installing system packages (YES=1 confirms)
	@$(VENV)/python -m tests.run all

walks: install  ## run the end-to-end tests: installation, reboots, containers, pipx, uv, migration from other tools, sites; needs root, 50 minutes
	@$(VENV)/python -m tests.install.needs
	@$(VENV)/python -m pytest -m walk tests/lab

sim: install  ## run 50,000 simulations (N=50000 SEED=0) and all mutants; a clean result is recorded in docs/measurements.md
	@$(VENV)/python -m tests.simulation.tally $(if $(N),--runs $(N)) $(if $(SEED),--seed $(SEED)) $(ARGS)

lab: install  ## inject failures on three hosts with real Consul and report medians; needs root (N=5 SCENARIOS=tests/lab/scenarios/host_dead.yaml)
	@$(VENV)/python -m tests.lab repeat $(or $(N),1) $(or $(SCENARIOS),$(filter-out %/large_database.yaml %/logical_subscriber.yaml,$(wildcard tests/lab/scenarios/*.yaml tests/lab/scenarios/*/*.yaml)))
	@$(if $(SCENARIOS),true,$(VENV)/python -m tests.lab fences)
	@$(if $(SCENARIOS),true,QUORATE_TIMED=1 $(VENV)/python -m pytest -q -m timed tests/integration)

bench: install  ## benchmark the simulator, and quorate against other tools; needs root and two hours; updates the README and docs/measurements.md
	@$(VENV)/python -m tests.bench.simulator
	@$(VENV)/python -m tests.bench run --publish $(ARGS)
	@$(VENV)/python -m tests.bench.busy --publish
	@$(VENV)/python -m tests.bench.resource_usage --peers

check: install  ## run ruff and mypy, compare the configuration schema and print code statistics
	@$(VENV)/ruff check .
	@$(VENV)/ruff format --check .
	@$(VENV)/mypy --no-incremental  # its cache has hidden errors that a clean checkout shows
	@$(VENV)/quorate config schema | diff -u config/schema.json - || { echo "check: config/schema.json is out of date; regenerate it with $(VENV)/quorate config schema > config/schema.json" >&2; exit 1; }
	@$(VENV)/python -m tests.tidy.code_size

docs:  ## build the manual as a site in build/site; a broken link is an error
	@$(PYTHON) -m venv build/docs-venv
	@build/docs-venv/bin/pip install --quiet mkdocs==1.6.1 mkdocs-same-dir==0.1.5
	@DISABLE_MKDOCS_2_WARNING=true build/docs-venv/bin/mkdocs build

package: install  ## build a self-contained Debian package in build/ (ARGS="--pythons 3.13 --architecture arm64")
	@$(VENV)/python -m config.debian.build $(ARGS)
