name: Prepare the container
description: Gives a Rust container what the scripts in .ci expect

runs:
  using: composite
  steps:
    # The checkout belongs to the runner's user, and the scripts run as root.
    - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        generate-run-shell: false
        post-cleanup: none
