# Creates a GitHub release for a tag such as v0.4.0, with the packages of deploy/packaging/build.py and a
# container image as its files. Nothing goes to a package or image registry.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  clients:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: python3 deploy/packaging/build.py --only python-client typescript-client --out packages
      - uses: actions/upload-artifact@v7
        with:
          name: clients
          path: packages
          if-no-files-found: error

  build:
    needs: clients
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    timeout-minutes: 90
    strategy:
      matrix:
        include:
          # The container has an older glibc than the runner, so the binaries run on more systems.
          - { runner: ubuntu-latest, container: "rust:1-bookworm", target: x86_64-unknown-linux-gnu }
          - { runner: ubuntu-latest, target: x86_64-unknown-linux-musl }
          - { runner: macos-latest, target: aarch64-apple-darwin }
    env:
      TARGET: ${{ matrix.target }}
      NAME: chronon-${{ github.ref_name }}-${{ matrix.target }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Let git read the commit, although the runner's user owns the checkout
        if: matrix.container
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag matches the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "the tag is $GITHUB_REF_NAME, but Cargo.toml has version $version" >&2
            exit 1
          fi
      - uses: ./.github/actions/rust
      - name: Install a C compiler for musl
        if: endsWith(matrix.target, 'musl')
        run: sudo apt-get update -qq && sudo apt-get install -qq -y musl-tools
      - name: Install Python in the container
        if: matrix.container
        run: apt-get update -qq && apt-get install -qq -y python3 python3-pip
      - uses: actions/setup-python@v7
        if: ${{ !matrix.container }}
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Build
        run: |
          rustup target add "$TARGET"
          python3 deploy/packaging/build.py --target "$TARGET" --only wheel npm archive --out packages
          tar -xzf "packages/$NAME.tar.gz"
      - name: Check the commit and overflow checks, and run a short swarm
        run: |
          for program in chronon chronon-sim; do
            "$NAME/bin/$program" --version | tee version.txt
            grep -qx "commit: ${GITHUB_SHA:0:12}" version.txt
            grep -qx "overflow checks: on" version.txt
          done
          "$NAME/bin/chronon-sim" swarm --seeds 40 --check-determinism
      - uses: actions/download-artifact@v8
        with:
          name: clients
          path: packages
      - name: Install the packages and use them
        run: python3 tests/packages/run.py "$NAME/bin" --packages packages -v
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.target }}
          path: |
            packages/chronon?bin-*
            packages/*.tar.gz
          if-no-files-found: error

  image:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 15
    env:
      NAME: chronon-${{ github.ref_name }}-x86_64-unknown-linux-gnu
      IMAGE: chronon:${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: x86_64-unknown-linux-gnu
      - name: Build the image from the archive's programs
        run: |
          tar -xzf "$NAME.tar.gz"
          docker build -f deploy/Dockerfile --build-context "programs=$NAME/bin" -t "$IMAGE" .
      - name: Replay a seed, and start and stop a node
        run: |
          docker run --rm --network none --entrypoint chronon-sim "$IMAGE" replay 5
          docker run --detach --network none --name node "$IMAGE" serve --dev
          trap 'docker logs node' EXIT
          timeout 60 sh -c 'until docker exec node chronon health; do sleep 1; done'
          docker stop node
          test "$(docker wait node)" = 0
      - name: Save the image for `docker load`
        run: docker save "$IMAGE" | gzip > "chronon-image-$GITHUB_REF_NAME-linux-amd64.tar.gz"
      - uses: actions/upload-artifact@v7
        with:
          name: image
          path: chronon-image-*.tar.gz
          if-no-files-found: error

  # Only this job may write to the repository, and it runs none of the project's code.
  publish:
    needs: [clients, build, image]
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - name: Create the release, with checksums
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum chronon* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Chronon $GITHUB_REF_NAME" \
            --notes "Each archive includes CHANGELOG.md. See docs/start/install.md for platforms and installation." \
            chronon* SHA256SUMS
