name: netsplit
description: Runs experiments and searches on a blockchain test network, fails unless all pass, and keeps their reports

inputs:
  experiments:
    description: One experiment a line, as the arguments of `netsplit run`, such as `faults.yaml --name crash`
    default: ""
  explore:
    description: One search a line, as the arguments of `netsplit explore`, such as `faults.yaml --for 10m`. They run after the experiments
    default: ""
  archive:
    description: The file netsplit-VERSION-linux-ARCH.tar.gz, or a pattern for it. Without it, netsplit must be on the PATH
    default: ""
  reports:
    description: The folder for the reports
    default: netsplit-reports
  artifact:
    description: The name under which the reports are kept, once in a run of a workflow. Empty keeps none
    default: netsplit-${{ github.job }}-${{ strategy.job-index }}-${{ github.run_attempt }}

outputs:
  verdict:
    description: The worst of the verdicts, which are Failed, Error, Invalid and Passed
    value: ${{ steps.run.outputs.verdict }}

runs:
  using: composite
  steps:
    - id: run
      shell: bash
      # The runner signals only the first process of a cancelled step.
      run: exec bash "$GITHUB_ACTION_PATH/scripts/action.sh"
      env:
        EXPERIMENTS: ${{ inputs.experiments }}
        EXPLORE: ${{ inputs.explore }}
        ARCHIVE: ${{ inputs.archive }}
        REPORTS: ${{ inputs.reports }}
    - if: always() && inputs.artifact != ''
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.artifact }}
        path: ${{ inputs.reports }}
        if-no-files-found: ignore
