# Local hooks only: nothing is fetched. `pre-commit install` once per clone.
repos:
  - repo: local
    hooks:
      - id: lint-quick
        name: formatting and shell scripts
        entry: scripts/lint.sh --quick
        language: system
        pass_filenames: false
        files: \.(rs|sh|toml)$|^\.ci/run$
      - id: layers
        name: crates depend only downward
        entry: scripts/cargo.sh test --locked --quiet -p repository-checks layers
        language: system
        pass_filenames: false
        files: Cargo\.toml$
      - id: clippy
        name: clippy
        entry: scripts/lint.sh
        language: system
        pass_filenames: false
        stages: [pre-push]
