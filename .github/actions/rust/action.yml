name: Install Rust
description: Installs the Rust version that Cargo.toml names, with rustfmt and Clippy.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
        rustup toolchain install "$version" --profile minimal --component rustfmt --component clippy
        rustup default "$version"
