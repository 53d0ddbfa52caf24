# Builds the wheel, the Debian package and the image, and attaches them to the run. It publishes nothing.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: make wheel package image
      - uses: actions/upload-artifact@v6
        with:
          name: quorate
          if-no-files-found: error
          path: |
            build/*.whl
            build/*.deb
            build/quorate-image.tar
