name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  shards:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
      - id: list
        run: echo "names=$(python3 -m tests.shards --list | jq -Rnc '[inputs]')" >> "$GITHUB_OUTPUT"

  test-all:
    needs: shards
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.shards.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 100  # 30 for the shard, and the rest for its servers
    container:
      image: python:3.15-bookworm
      options: --privileged --init  # the tests make network namespaces and control groups, and run Docker
    env:
      XDG_CACHE_HOME: /var/cache
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # one test upgrades from an earlier release
          persist-credentials: false
      - uses: actions/cache@v5
        with:
          path: |
            /var/cache/quorate/bin/consul
            /var/cache/quorate/consul-*
          key: consul-${{ runner.arch }}-${{ hashFiles('tests/lab/servers/consul*/*') }}
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global safe.directory '*'  # the checkout belongs to the runner's user
      # A few tests need control groups of version 1, which these runners lack. They are skipped and listed.
      - run: make test-all YES=1 SHARD=${{ matrix.shard }}

  simulation:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      # Each night gets seeds of its own.
      - run: make sim N=10000 SEED=${{ github.run_number }}0000 ARGS=--mutants
