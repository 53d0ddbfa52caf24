# A handful of words; `make` alone prints them. Every word that needs Python makes .venv first and is quick when it is there.
PYTHON ?= python3
VENV := .venv/bin

# Python keeps what it compiled, whatever the machine's settings say: some hundred processes would do it again, two seconds each.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help install demo fast test test-all walks sim lab bench check package

help:  ## print these words
	@awk -F':.*## ' '/^[a-z-]+:.*## / {printf "make %-10s%s\n", $$1, $$2}' $(MAKEFILE_LIST)

install:  ## make .venv with quorate, its demo's Postgres and its test tools (PYTHON=/path/to/python3.11 or newer)
	@command -v $(PYTHON) >/dev/null || { echo "install: there is no $(PYTHON); quorate needs Python 3.11 or newer: make PYTHON=/path/to/python3.11 ..." >&2; exit 1; }
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || { echo "install: $$($(PYTHON) --version 2>&1) is too old; quorate needs 3.11 or newer: make PYTHON=/path/to/python3.11 ..." >&2; exit 1; }
	@$(PYTHON) tests/install/environment.py

demo: install  ## three Postgres on this machine, the primary killed; the timeline (ARGS="--watch", PG_BIN=/usr/lib/postgresql/15/bin)
	@$(VENV)/quorate demo $(if $(PG_BIN),--pg-bin "$(PG_BIN)") $(ARGS)

fast: install  ## tests for while you work: unit, scenarios, contract, tidy; a few minutes on two cores
	@$(VENV)/python -m tests.run fast

test: install  ## the default tests, with failovers of real Postgres and Redis; changes nothing outside the checkout and its cache
	@$(VENV)/python -m tests.run default

test-all: install  ## every test, the walks included; asks before it installs system packages (YES=1 answers for scripts)
	@$(VENV)/python -m tests.run all

walks: install  ## the manual's other ways of installing: containers, from Patroni, repmgr and keepalived, pipx and uv; as root, 15 minutes
	@$(VENV)/python -m tests.install.needs
	@$(VENV)/python -m pytest -m walk tests/lab

sim: install  ## 50,000 simulated runs (N=50000 SEED=0) and every mutant; a clean one is noted in docs/measurements.md
	@$(VENV)/python -m tests.simulation.tally $(if $(N),--runs $(N)) $(if $(SEED),--seed $(SEED)) $(ARGS)

lab: install  ## failures on three hosts with real Consul, with their medians; needs root (N=5 SCENARIOS=tests/lab/scenarios/host_dead.yaml)
	@$(VENV)/python -m tests.lab repeat $(or $(N),1) $(or $(SCENARIOS),$(wildcard tests/lab/scenarios/*.yaml))
	@$(if $(SCENARIOS),true,$(VENV)/python -m tests.lab fences)
	@$(if $(SCENARIOS),true,QUORATE_TIMED=1 $(VENV)/python -m pytest -q -m timed tests/integration)

bench: install  ## the simulator's speed; quorate beside its peers, some hours, as root; the tables go into docs/measurements.md (ARGS="--runs 3")
	@$(VENV)/python -m tests.bench.simulator
	@$(VENV)/python -m tests.bench run --renew-page $(ARGS)

check: install  ## ruff, mypy, the configuration's schema, house numbers
	@$(VENV)/ruff check .
	@$(VENV)/ruff format --check .
	@$(VENV)/mypy --no-incremental  # its cache has hidden errors that a clean checkout shows
	@$(VENV)/quorate config schema | diff -u config/schema.json - || { echo "check: config/schema.json is old; renew it: $(VENV)/quorate config schema > config/schema.json" >&2; exit 1; }
	@$(VENV)/python -m tests.tidy.numbers

package: install  ## a Debian package that installs without a package index, in build/ (ARGS="--pythons 3.13 --architecture arm64")
	@$(VENV)/python -m config.debian.build $(ARGS)
