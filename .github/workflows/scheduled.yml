# Runs the tests that are too slow for every change, the proxy with each supported HAProxy and backups and recovery
# with each supported restic. Reports what the unit tests cover.
name: Scheduled

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        target: [test-all, test-haproxy, test-recovery, test-restic]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: sudo --preserve-env=CI env "PATH=$PATH" make ${{ matrix.target }} 2>&1 | tee "$RUNNER_TEMP/make.log"
        shell: bash # sets pipefail
        timeout-minutes: 230 # leaves time to keep the logs
      - name: Collect the logs that failed tests left
        if: failure()
        run: |
          sudo find /tmp/pytest-of-root /tmp/pyswarm-* -xdev -type f -name '*.log*' -print0 |
            sudo tar --null --files-from - --ignore-failed-read -czf "$RUNNER_TEMP/logs.tar.gz"
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs-${{ matrix.target }}-${{ github.run_attempt }}
          path: |
            ${{ runner.temp }}/make.log
            ${{ runner.temp }}/logs.tar.gz
          retention-days: 14

  coverage:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: make coverage
      - run: .venv/bin/coverage report --format=markdown --skip-covered --sort=-miss >> "$GITHUB_STEP_SUMMARY"
        if: ${{ !cancelled() }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: coverage-${{ github.run_attempt }}
          path: build/coverage
