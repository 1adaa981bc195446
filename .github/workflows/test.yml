# Each change gets the linters, `make docs`, `make test` and `make test-rest`. Each night, `make test-long` runs.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: test-${{ github.event_name }}-${{ github.event_name == 'push' && github.sha || github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  make:
    name: make ${{ matrix.targets }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        targets: >-
          ${{ fromJSON((github.event_name == 'push' || github.event_name == 'pull_request')
            && '["lint types docs test test-rest"]'
            || '["test-long PART=1/6", "test-long PART=2/6", "test-long PART=3/6",
                 "test-long PART=4/6", "test-long PART=5/6", "test-long PART=6/6"]') }}
    env:
      QUORATE_LAB_CACHE: /var/tmp/quorate-lab
      QUORATE_LAB_BROWSER: /usr/bin/google-chrome
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      # The tests of Compose, Helm and this file take their programs from conda-forge, and are skipped without it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: ${{ env.QUORATE_LAB_CACHE }}
          key: lab-${{ hashFiles('deploy/lab/**') }}
          restore-keys: lab-
      - run: sudo apt-get update && sudo apt-get install -y poppler-utils
      # The labs need root. git accepts a checkout only from its owner, and the cache is saved without root.
      - run: |
          sudo chown -R root: .
          sudo --preserve-env=CI,QUORATE_LAB_CACHE,QUORATE_LAB_BROWSER env "PATH=$PATH" make ${{ matrix.targets }}
          sudo chown -R "$USER": . "$QUORATE_LAB_CACHE"
