name: Run a swarm
description: Simulates many seeds. Shrinks, explains and draws the most severe failure, and uploads all results.

inputs:
  program:
    description: The command that starts the simulator, such as `cargo run --release --`
    required: true
  arguments:
    description: The arguments of `swarm`, other than --out, --junit and the output format
    default: --seeds 1000
  node:
    description: For `chronon-sim exec`, the command that starts a node
    default: ""
  shrink-for:
    description: The time for shrinking a failure. Shrinking is abandoned after 30 minutes.
    default: 1m
  name:
    description: The name of the artifact, and of the directory that the action creates for it
    default: swarm-results

runs:
  using: composite
  steps:
    - shell: bash
      run: python3 "$GITHUB_ACTION_PATH/swarm.py"
      # The inputs are split into words, but no shell evaluates them.
      env:
        SWARM_PROGRAM: ${{ inputs.program }}
        SWARM_ARGUMENTS: ${{ inputs.arguments }}
        SWARM_NODE: ${{ inputs.node }}
        SWARM_SHRINK_FOR: ${{ inputs.shrink-for }}
        SWARM_OUT: ${{ inputs.name }}
    - uses: actions/upload-artifact@v7
      if: always()
      with:
        name: ${{ inputs.name }}
        path: ${{ inputs.name }}
