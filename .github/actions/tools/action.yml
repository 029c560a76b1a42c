name: Tools
description: What the make targets need beyond the image rust:1.95-bookworm
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update -q
        apt-get install -y -q --no-install-recommends python3-venv shellcheck
        rustup component add clippy llvm-tools rustfmt
        make doctor
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        generate-run-shell: false
