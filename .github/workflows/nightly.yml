name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      image: python:3.11-bookworm
      options: --privileged --init  # the tests make network namespaces and control groups, and run Docker
    env:
      XDG_CACHE_HOME: /var/cache
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # one test upgrades from an earlier release
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: /var/cache/quorate/bin/consul
          key: consul-${{ runner.arch }}-${{ hashFiles('tests/lab/servers/consul/*') }}
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # A few tests need control groups of version 1, which these runners lack. CI=false skips and lists them.
      - run: make test-all YES=1 CI=false

  simulation:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.14"
      # Each night gets seeds of its own.
      - run: make sim N=10000 SEED=${{ github.run_number }}0000
