#!/usr/bin/env bash
# The step of action.yml: runs each experiment and search, keeps its report, and exits with the code of the worst verdict.
# It reads the action's inputs from EXPERIMENTS, EXPLORE, ARCHIVE and REPORTS.
set -euo pipefail
: "${GITHUB_OUTPUT:=/dev/null}" "${GITHUB_STEP_SUMMARY:=/dev/null}" "${GITHUB_PATH:=/dev/null}" "${REPORTS:=netsplit-reports}"
# By exit code. A chain that failed is the worst news, then a mistake, then a run that proves nothing.
verdicts=(Passed Failed Error Invalid)
weights=(0 3 2 1)

annotate() { # TEXT
    echo "::error title=netsplit::${1//%/%25}"
}

is_report() { # FOLDER
    local file
    for file in report.html report.json suite.json explore.json state.json; do
        [ ! -e "$1/$file" ] || return 0
    done
    return 1
}

# Otherwise the next step would publish an earlier Passed as the result of this one. The folders are moved rather than
# deleted: they may hold a user's files, and netsplit, which could tell those apart, may be missing.
withdraw_reports() { # FOLDER...
    local folder aside=
    for folder in "$@"; do
        is_report "$folder" || continue
        [ -n "$aside" ] || aside=$(mktemp -d "${RUNNER_TEMP:-${TMPDIR:-/tmp}}/netsplit-earlier.XXXXXX") || return
        mv -- "$folder" "$aside/" || return
        echo "moved the earlier report $folder to $aside"
    done
}

refuse() { # TEXT
    annotate "$1"
    echo "verdict=Error" >>"$GITHUB_OUTPUT"
    withdraw_reports "$REPORTS"/[0-9]*-* || annotate "cannot move the earlier reports out of $REPORTS: they are not about this run"
    exit 2
}

unpack() { # FILE_OR_PATTERN
    local files folder
    mapfile -t files < <(compgen -G "$1")
    [ ${#files[@]} = 1 ] || refuse "the input 'archive' must name one file, and $1 names ${#files[@]}"
    folder=$(mktemp -d "${RUNNER_TEMP:-${TMPDIR:-/tmp}}/netsplit.XXXXXX")
    if ! tar -xzf "${files[0]}" -C "$folder" --strip-components=1 || [ ! -x "$folder/bin/netsplit" ]; then
        refuse "${files[0]} is not the archive that 'make dist' writes, netsplit-VERSION-linux-ARCH.tar.gz"
    fi
    PATH=$folder/bin:$PATH
    echo "$folder/bin" >>"$GITHUB_PATH"
}

# The runner cancels a step with SIGINT and then SIGTERM. Only the first is passed on, because a second signal would make
# netsplit exit before it has written its report and removed its testnet.
cancelled='' child=''
cancel() {
    cancelled=yes
    [ -n "$child" ] || return 0
    trap '' INT TERM
    kill -TERM "$child" 2>/dev/null || echo "netsplit has exited already"
}

# Runs netsplit in the background, since bash runs no trap while it waits for a command in the foreground.
run_netsplit() { # COMMAND ARGUMENT...
    local code=0
    netsplit "$@" </dev/null &
    child=$!
    [ -z "$cancelled" ] || cancel
    wait "$child" || code=$?
    if [ -n "$cancelled" ] && [ $code -gt 128 ]; then
        # The signal has interrupted `wait`.
        code=0
        wait "$child" || code=$?
    fi
    child=
    return $code
}

# Prints the arguments without the values that `--set` gives to fields that may be secret.
shown() { # ARGUMENT...
    local word words=()
    for word in "$@"; do
        if [[ $word =~ auth|env|files|parameters && $word =~ ^((--set=)?spec\.[^=]*)= ]]; then
            word="${BASH_REMATCH[1]}=<secret>"
        fi
        words+=("$word")
    done
    echo "${words[*]}"
}

lines_of() { # INPUT
    tr -d '\r' <<<"$1" | grep -vE '^\s*(#|$)'
}

mapfile -t experiments < <(lines_of "${EXPERIMENTS-}")
mapfile -t searches < <(lines_of "${EXPLORE-}")
lines=("${experiments[@]}" "${searches[@]}")
[ ${#lines[@]} != 0 ] || refuse "the inputs 'experiments' and 'explore' are both empty: name one file a line"
[ -z "${ARCHIVE-}" ] || unpack "$ARCHIVE"
command -v netsplit >/dev/null || refuse "netsplit is not on the PATH: name its archive in the input 'archive'"
version=$(netsplit --version) || refuse "netsplit does not start on this runner"
echo "$version"
printf '### %s\n\n| experiment | verdict | report |\n|---|---|---|\n' "$version" >>"$GITHUB_STEP_SUMMARY"

trap cancel INT TERM
worst=0 number=0 summaries=()
for line in "${lines[@]}"; do
    # Split at spaces and nothing else: no shell reads what a workflow's author, or a pull request, has written.
    read -ra arguments <<<"$line"
    line=$(shown "${arguments[@]}")
    command=run prefix=
    [ $number -lt ${#experiments[@]} ] || command=explore prefix='explore '
    file=${arguments[0]%/}
    file=${file##*/}
    # Numbered, since two lines may name one file. Artifacts refuse some characters in names.
    report=$((++number))-${prefix/ /-}$(tr -c 'A-Za-z0-9._\n-' _ <<<"${file%.*}")
    echo "=== netsplit $command $line"
    code=0
    if [ -z "$cancelled" ]; then
        # A search would resume the one in its folder, and report the findings of an earlier build.
        [ $command = run ] || withdraw_reports "$REPORTS/$report" || refuse "cannot move the earlier search out of $REPORTS/$report"
        run_netsplit "$command" "${arguments[@]}" --report "$REPORTS/$report" || code=$?
    else
        echo "not run, because the step was cancelled"
        code=3
        withdraw_reports "$REPORTS/$report" || annotate "cannot move $REPORTS/$report away: it is not about this run"
    fi
    # Killed, or crashed: that proves nothing about the chain.
    [ $code -le 3 ] || code=3
    [ $code = 0 ] || annotate "${verdicts[code]}: $prefix$line"
    [ "${weights[code]}" -le "${weights[worst]}" ] || worst=$code
    # A suite has an index and a summary in place of one report, and a search has only the index.
    [ ! -e "$REPORTS/$report/summary.md" ] || summaries+=("$report")
    [ -e "$REPORTS/$report/report.html" ] || [ -e "$REPORTS/$report/index.html" ] || report=none
    echo "| \`$prefix${line//|/\\|}\` | ${verdicts[code]} | $report |" >>"$GITHUB_STEP_SUMMARY"
done
for report in "${summaries[@]}"; do
    printf '\n## %s\n\n' "$report" | cat - "$REPORTS/$report/summary.md" >>"$GITHUB_STEP_SUMMARY"
done
echo "verdict=${verdicts[worst]}" >>"$GITHUB_OUTPUT"
exit "$worst"
