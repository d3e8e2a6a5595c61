name: Run steps of the check
description: Installs Rust and Node.js, restores the job's cache, runs ./check, and keeps the logs of a failure.

inputs:
  name:
    description: The name of the job's cache and logs
    required: true
  arguments:
    description: The arguments of ./check
    required: true

runs:
  using: composite
  steps:
    - uses: ./.github/actions/rust
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: taiki-e/install-action@v2
      with:
        tool: cargo-nextest@0.9.143
    - uses: Swatinem/rust-cache@v2
      with:
        key: ${{ inputs.name }}
    - shell: bash
      run: ./check ${{ inputs.arguments }}
      env:
        # The fault-injection tests need root, so they run through sudo.
        CHRONON_SUDO: "1"
    - uses: actions/upload-artifact@v7
      if: failure()
      with:
        name: logs-${{ inputs.name }}
        path: target/check
