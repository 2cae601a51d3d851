# Builds and smoke-tests the packages of a release, and keeps them as artifacts. It publishes nothing.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  sdist:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - name: Build
        run: |
          python -m pip install build
          python -m build --sdist
      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: ls "dist/kvstore_raft-${GITHUB_REF_NAME#v}.tar.gz"
      - name: Install, which compiles, and test
        run: |
          python -m venv "$RUNNER_TEMP/environment"
          "$RUNNER_TEMP/environment/bin/pip" install "$(echo dist/*.tar.gz)[kube,test]"
          "$RUNNER_TEMP/environment/bin/python" tools/try_wheel.py --installed compiled
      - uses: actions/upload-artifact@v6
        with:
          name: sdist
          path: dist/*.tar.gz
          if-no-files-found: error

  # Both kinds of wheel are built from the sdist, which shows that it is complete.
  pure-wheel:
    needs: sdist
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/download-artifact@v7
        with:
          name: sdist
          path: dist
      - name: Build
        run: python -m pip wheel --no-deps --wheel-dir dist dist/*.tar.gz
        env:
          KVSTORE_COMPILE: "0"
      - name: Install and test
        run: |
          python -m venv "$RUNNER_TEMP/environment"
          "$RUNNER_TEMP/environment/bin/pip" install "$(echo dist/*-none-any.whl)[kube,test]"
          "$RUNNER_TEMP/environment/bin/python" tools/try_wheel.py --installed pure
      - uses: actions/upload-artifact@v6
        with:
          name: wheel-pure
          path: dist/*-none-any.whl
          if-no-files-found: error

  compiled-wheels:
    needs: sdist
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: x86_64, runner: ubuntu-24.04 }
          - { arch: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - uses: actions/download-artifact@v7
        with:
          name: sdist
          path: dist
      - name: Build and test, as pyproject.toml says
        run: |
          python -m pip install "cibuildwheel>=4.4,<5"
          python -m cibuildwheel --archs ${{ matrix.arch }} --output-dir wheelhouse dist/*.tar.gz
      - uses: actions/upload-artifact@v6
        with:
          name: wheels-${{ matrix.arch }}
          path: wheelhouse/*.whl
          if-no-files-found: error

  # These two jobs have never run. docs/guides/install.md claims nothing from them until they have.
  macos:
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: make test
      - run: .venv/bin/python -m pytest tests/e2e/test_any_python.py

  windows:
    needs: pure-wheel
    runs-on: windows-2025
    timeout-minutes: 15
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - uses: actions/download-artifact@v7
        with:
          name: wheel-pure
          path: dist
      - run: python -m pip install "$(echo dist/*.whl)[test]"
      - name: Test what needs no member
        working-directory: examples
        run: |
          kvstorectl version
          kvstore check --help
          python -m pytest test_counter_fixed.py
          { kvstored 2>&1 || true; } | grep "WSL 2"
