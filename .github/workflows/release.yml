# Publishes a GitHub release for a tag such as v0.3.0. Each archive holds both binaries, their man
# pages, shell completions and the licences.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    timeout-minutes: 90
    defaults:
      run:
        shell: bash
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
      - uses: actions/checkout@v4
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
      - name: Build
        run: |
          rustup target add "$TARGET"
          cargo build --locked --profile dist --target "$TARGET" -p chronon -p chronon-sim --bins
      - name: Assemble the archive
        run: |
          mkdir -p "$NAME/bin" "$NAME/completions"
          cp README.md CHANGELOG.md LICENSE-APACHE LICENSE-MIT "$NAME"
          for program in chronon chronon-sim; do
            cp "target/$TARGET/dist/$program" "$NAME/bin"
            "$NAME/bin/$program" man "$NAME/share/man/man1"
          done
          "$NAME/bin/chronon" completions bash > "$NAME/completions/chronon.bash"
          "$NAME/bin/chronon" completions fish > "$NAME/completions/chronon.fish"
          "$NAME/bin/chronon" completions zsh > "$NAME/completions/_chronon"
          tar -czf "$NAME.tar.gz" "$NAME"
      - name: Check the commit and overflow checks, and run a short swarm
        run: |
          for program in chronon chronon-sim; do
            "$NAME/bin/$program" --version | tee version.txt
            grep -qx "commit: ${GITHUB_SHA:0:12}" version.txt
            grep -qx "overflow checks: on" version.txt
          done
          "$NAME/bin/chronon-sim" swarm --seeds 40 --check-determinism
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.target }}
          path: ${{ env.NAME }}.tar.gz
          if-no-files-found: error

  # Only this job may write to the repository, and it runs none of the project's code.
  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - name: Create the release, with checksums
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum chronon-*.tar.gz > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Chronon $GITHUB_REF_NAME" \
            --notes "Each archive includes CHANGELOG.md. See docs/start/install.md for platforms and installation." \
            chronon-*.tar.gz SHA256SUMS
