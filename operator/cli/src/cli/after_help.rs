//! The longer texts that `--help` prints after the options of a command: exit codes, notes and examples.

pub const NETSPLIT: &str = "\
To see the options of a command, run `netsplit help COMMAND`.

Exit codes:
  0  The command succeeded, or the experiment passed.
  1  The chain failed.
  2  netsplit found an error or a missing prerequisite before it started anything.
  3  The run was Invalid or Aborted, or the command could not finish.

To get started:
  netsplit init
  netsplit run split-brain.yaml";

pub const CHAIN_CHECK: &str = "\
Exit codes:
  0  The Chain works.
  1  The Chain does not work.
  2  netsplit found an error before it started anything.

Examples:
  netsplit chain check mine.yaml
  netsplit chain check etcd";

pub const VALIDATE: &str = "\
Exit codes:
  0  All files are valid.
  2  At least one file is not valid.

Example:
  netsplit validate quickstart.yaml split-brain.yaml";

pub const RUN: &str = "\
On Ctrl-C or SIGTERM, netsplit heals the faults, reports the run, and removes the testnet that it \
started unless you passed `--keep`. Press Ctrl-C a second time to exit immediately.

Exit codes:
  0  The experiment passed.
  1  The chain failed.
  2  netsplit found an error or a missing prerequisite before it started anything.
  3  The run was Aborted, or it was Invalid and proves nothing about the chain.

Examples:
  netsplit run split-brain.yaml --json > verdict.json
  netsplit run split-brain.yaml --report out
  netsplit run split-brain.yaml --dry-run
  netsplit run experiments --repeat 5 --report out
  netsplit run split-brain.yaml --set spec.links.latency=83ms --set 'spec.faults[0].for=30s'";

pub const EXPLORE: &str = "\
If you press Ctrl-C, netsplit keeps the findings so far. Run the same command again to resume the search.

Exit codes:
  0  The search found no failure.
  1  The search has at least one finding.
  2  netsplit found an error or a missing prerequisite before it started anything.
  3  The search was interrupted or mostly Invalid, or left an experiment or a fault kind undecided.

Examples:
  netsplit explore quickstart.yaml --for 30m --report out
  netsplit explore quickstart.yaml --kinds kill,halves --lengths 2s..10s --recover 30s
  netsplit explore cosmos.yaml --for 3h --known known.yaml
  netsplit explore etcd.yaml --kinds kill-points,power-off-points --no-vary
  netsplit explore quickstart.yaml --dry-run";

pub const SHRINK: &str = "\
Exit codes:
  0  The experiment passed five runs, so there is nothing to shrink.
  1  The experiment failed.
  2  netsplit found an error or a missing prerequisite before it started anything.
  3  Most runs were Invalid, one of them may hide a failure, or the command was interrupted.

Example:
  netsplit shrink failing.yaml --report out";

pub const SWEEP: &str = "\
Exit codes:
  0  The sweep has a result, even if the verdict changes more than once or not at all.
  2  netsplit found an error or a missing prerequisite before it started anything.
  3  Some values had no run that passed or failed, or the sweep was interrupted.

Example:
  netsplit sweep split-brain.yaml --vary spec.links.latency=10ms..2s --report out";

pub const CRASH_POINTS: &str = "\
Exit codes:
  0  The list has every phase.
  1  The chain failed without a crash, so the list may be incomplete.
  2  netsplit found an error or a missing prerequisite before it started anything.
  3  The run was Invalid or interrupted, so the list may be incomplete.

Examples:
  netsplit crash-points testnet.yaml
  netsplit crash-points testnet.yaml --for 1m --phase running --json";

pub const COMPARE: &str = "\
Exit codes:
  0  The reports were compared. With `--gate`, every figure stayed within its threshold.
  1  With `--gate`, the comparison found a regression.
  2  A report cannot be read.
  3  With `--gate`, the result is inconclusive, for example because there are too few runs.

Examples:
  netsplit compare old new
  netsplit compare old new --gate 10% --gate recovery=50% --markdown";

pub const IMAGES: &str = "\
Examples:
  netsplit images
  netsplit images pull ghcr.io/our/chain:v1.4.0
  netsplit images load chain.tar --name chain:dev
  netsplit images remove chain:dev";

pub const EXEC: &str = "\
If the node runs in an image, as on Kubernetes, the command must be a program in that image. \
The image of the built-in chain contains `/netsplit-node`, but no shell.

Example:
  netsplit exec full-0 -- ip address";
