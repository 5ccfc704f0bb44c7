# Before the first tag, add a trusted publisher for kvsim on PyPI: this repository, workflow release.yml, environment pypi.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

defaults:
  run:
    shell: bash

env:
  # The toolchain of test.yml.
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  test:
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read

  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          # Zig links against glibc 2.17, whichever the runner has.
          - { runner: ubuntu-24.04, arguments: --zig --compatibility manylinux2014 }
          - { runner: ubuntu-24.04-arm, arguments: --zig --compatibility manylinux2014 }
          - { runner: macos-15 }
          - { runner: macos-15-intel }
          - { runner: windows-2025 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    permissions:
      contents: read
    env:
      # Else the program needs the Visual C++ Redistributable.
      CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_RUSTFLAGS: -C target-feature=+crt-static
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - name: The tag is the crate's version
        run: |
          version=$(cargo pkgid | sed 's/.*[#@]//')
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "::error::the tag is $GITHUB_REF_NAME, the crate $version"; exit 1; }
      - name: Build, install and run
        run: .github/package --profile dist ${{ matrix.arguments }}
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: target/packaging/out
          if-no-files-found: error

  github:
    needs: [test, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - run: sha256sum --check ./*.sha256
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes kvsim-*
        env:
          GH_TOKEN: ${{ github.token }}

  # Last, because a file on PyPI can never be replaced.
  pypi:
    needs: github
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - run: mkdir dist && mv ./*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1
