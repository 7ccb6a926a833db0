# Builds the wheel and the Debian packages. For a tag, it attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  wheel:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        if: github.ref_type == 'tag'
        run: grep -xF "__version__ = \"${GITHUB_REF_NAME#v}\"" pyswarm/__init__.py
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make wheel
      - name: Install and run it
        run: |
          .venv/bin/pip install -c constraints.txt build/wheel/*.whl
          .venv/bin/pyswarm --version
      - uses: actions/upload-artifact@v6
        with:
          name: wheel
          path: build/wheel/*.whl

  deb:
    runs-on: ${{ matrix.runner }}
    container: debian:${{ matrix.debian }}
    timeout-minutes: 30
    strategy:
      matrix:
        debian: [12, 13]
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    env:
      DEBIAN_FRONTEND: noninteractive
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make python3-venv
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make deb
      - name: Install and run it
        run: |
          apt-get install -y --no-install-recommends ./build/deb/*.deb
          pyswarm --version
      - uses: actions/upload-artifact@v6
        with:
          name: debian-${{ matrix.debian }}-${{ runner.arch }}
          path: build/deb/*.deb

  draft:
    if: github.ref_type == 'tag'
    needs: [wheel, deb]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          path: dist
          merge-multiple: true
      - name: Draft the release with this version's section of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { inside = $2 == version; next } inside' CHANGELOG.md > notes.md
          test -s notes.md
          (cd dist && sha256sum pyswarm* > SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md dist/*
