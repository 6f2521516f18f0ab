#!/usr/bin/env bash
# Runs `witness-agent conformance` on three of Microsoft's SQL Server containers, replays the transcript against the
# fake, and removes the containers. It has been tested with a stand-in for Docker, never with the real images.
set -euo pipefail

usage() {
    cat <<'TEXT'
Usage: ACCEPT_EULA=Y deploy/sqlserver/conformance.sh [2019|2022|2025] [flags of witness-agent conformance]

Needs Docker with Compose 2 and 6 GB of memory, on x86-64. Go is used if it is installed, and otherwise its image.

  ACCEPT_EULA    Y accepts Microsoft's license: https://go.microsoft.com/fwlink/?linkid=857698
  RESULTS_DIR    where the transcript and the logs go (default: bin/sqlserver-VERSION)
  SQL1_PORT, SQL2_PORT, SQL3_PORT
                 the instances' ports on 127.0.0.1 (default: 14331, 14332, 14333)
  WITNESS_AGENT  the program to test (default: build it from this checkout)

Exit status: 0 passed; 1 a check or the containers failed; 2 something is missing; 3 a check was not run;
4 every check passed, and the replay against the fake failed.
TEXT
}

root=$(cd "$(dirname "$0")/../.." && pwd)
# Exported for the commands that witness-agent runs, which then need no quoting of paths.
export CONFORMANCE_SCRIPT=$root/deploy/sqlserver/conformance.sh COMPOSE_FILE=$root/deploy/sqlserver/compose.yaml

# link cut|heal takes sql2 off the network that it shares with sql1, or puts it back. Both can be repeated.
link() {
    local container networks network=${COMPOSE_PROJECT_NAME}_link12
    container=$(docker compose ps --all --quiet sql2)
    networks=$(docker inspect --format '{{json .NetworkSettings.Networks}}' "$container")
    if [[ $1 == cut && $networks == *"\"$network\""* ]]; then
        docker network disconnect "$network" "$container"
    elif [[ $1 == heal && $networks != *"\"$network\""* ]]; then
        docker network connect --alias sql2 "$network" "$container"
    fi
}

# check_requirements lists everything that is missing, and exits if anything is.
check_requirements() {
    local missing=() info system memory
    [[ ${ACCEPT_EULA:-} == Y ]] ||
        missing+=("your consent to Microsoft's license: read https://go.microsoft.com/fwlink/?linkid=857698 and set ACCEPT_EULA=Y")
    if ! command -v docker >/dev/null; then
        missing+=("Docker: install it (https://docs.docker.com/engine/install/), or run 'witness-agent conformance' on scratch instances of your own")
    else
        docker compose version >/dev/null 2>&1 ||
            missing+=("Docker Compose 2: install it (https://docs.docker.com/compose/install/)")
        if info=$(docker info --format '{{.OSType}} {{.Architecture}} {{.MemTotal}}' 2>/dev/null) &&
            [[ $info =~ ^([a-z]+\ [^ ]+)\ ([0-9]+)$ ]]; then
            system=${BASH_REMATCH[1]} memory=${BASH_REMATCH[2]}
            [[ $system == linux* ]] || missing+=("Linux containers: Docker runs $system")
            ((memory >= 6000000000)) ||
                missing+=("memory: three instances need 6 GB, and Docker has $((memory / 1000000)) MB")
            [[ $system == *x86_64 ]] ||
                echo "warning: Microsoft's images are for x86-64, and may not start under emulation on $system" >&2
        else
            missing+=("a Docker daemon that answers: start it, and check with 'docker info' that you may use it")
        fi
    fi
    if [[ ${#missing[@]} -gt 0 ]]; then
        echo "Nothing was started. Missing:" >&2
        printf '  - %s\n' "${missing[@]}" >&2
        exit 2
    fi
}

# run_go GOOS ARGUMENT... runs Go in the checkout. GOOS applies only in Go's image.
run_go() {
    local system=$1 version
    shift
    if command -v go >/dev/null; then
        (cd "$root" && CGO_ENABLED=0 go "$@")
        return
    fi
    version=$(awk '$1 == "go" { split($2, part, "."); print part[1] "." part[2] }' "$root/go.mod")
    docker run --rm --user "$(id -u):$(id -g)" --workdir "$root" \
        --volume "$root:$root:ro" --volume "$results:$results" --volume "$work:$work" \
        --env CGO_ENABLED=0 --env "GOOS=$system" --env "GOFLAGS=-buildvcs=false -modcacherw" \
        --env "GOPATH=$work/go" --env "GOCACHE=$work/cache" "golang:$version" go "$@"
}

# shellcheck disable=SC2317,SC2329 # called by a trap
clean_up() {
    local status=$?
    trap '' INT TERM
    docker compose logs --no-color --timestamps 2>&1 | sed "s/$MSSQL_SA_PASSWORD/(hidden)/g" >"$results/containers.log" || true
    if ! docker compose down --volumes --timeout 0 >/dev/null 2>&1; then
        echo "The containers are still there. Remove them: docker compose -p $COMPOSE_PROJECT_NAME down --volumes" >&2
        ((status != 0)) || status=1
    fi
    rm -rf "$work"
    echo "== exit status $status after $SECONDS s; the results are in $results"
    exit "$status"
}

fail() {
    echo "$1" >&2
    exit 1
}

run_checks() {
    # shellcheck disable=SC2016 # witness-agent's shell expands the variable
    local flags=(--backup-dir /backups --transcript "$results/transcript/sqlserver-$SQLSERVER.json"
        --cut-command '"$CONFORMANCE_SCRIPT" --link cut' --heal-command '"$CONFORMANCE_SCRIPT" --link heal')
    local n port
    for n in 1 2 3; do
        port=SQL${n}_PORT
        flags+=(--server "127.0.0.1:${!port}" --endpoint "sql$n:5022"
            --start-command "docker start $(docker compose ps --quiet "sql$n")"
            --kill-command "docker kill $(docker compose ps --quiet "sql$n")")
    done
    [[ $SQLSERVER != 2019 ]] || flags+=(--skip groups/contained) # new in 2022
    "$agent" conformance "${flags[@]}" "$@" 2>&1 | tee "$results/conformance.log"
}

replay() {
    run_go linux test ./test/fake/sqlservertest/transcripttest -count=1 -timeout 20m -v \
        -run '^TestReplayFolder$' -transcripts "$results/transcript" >"$results/replay.log" 2>&1 &&
        grep -q '^--- PASS: TestReplayFolder ' "$results/replay.log"
}

export SQLSERVER=2022
case ${1:-} in
--link)
    link "$2"
    exit
    ;;
-h | --help)
    usage
    exit
    ;;
2019 | 2022 | 2025)
    SQLSERVER=$1
    shift
    ;;
"" | -*) ;;
*)
    echo "unknown version of SQL Server: $1" >&2
    usage >&2
    exit 2
    ;;
esac
check_requirements

results=${RESULTS_DIR:-$root/bin/sqlserver-$SQLSERVER}
mkdir -p "$results/transcript"
results=$(cd "$results" && pwd)
# An earlier run's transcript is kept, but must not be replayed in place of this run's.
for earlier in "$results"/transcript/*.json; do
    [[ ! -e $earlier ]] || mv "$earlier" "$results/earlier-$(date +%Y%m%d%H%M%S)-${earlier##*/}"
done
rm -f "$results/conformance.log" "$results/replay.log"
work=$(mktemp -d)
# The prefix supplies the kinds of characters that SQL Server's password policy demands.
MSSQL_SA_PASSWORD=Aa1-$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
export MSSQL_SA_PASSWORD ACCEPT_EULA COMPOSE_PROJECT_NAME=witnessd-conformance-$$
export SQL1_PORT=${SQL1_PORT:-14331} SQL2_PORT=${SQL2_PORT:-14332} SQL3_PORT=${SQL3_PORT:-14333}
trap clean_up EXIT
trap 'exit 130' INT TERM

agent=${WITNESS_AGENT:-$work/witness-agent}
if [[ -z ${WITNESS_AGENT:-} ]]; then
    echo "== building witness-agent"
    run_go "$(uname -s | tr '[:upper:]' '[:lower:]')" build -o "$agent" ./cmd/witness-agent ||
        fail "witness-agent could not be built."
fi

echo "== starting three instances of SQL Server $SQLSERVER"
docker compose up --detach --wait sql1 sql2 sql3 ||
    fail "The instances did not start. Check that mcr.microsoft.com can be reached and that ports $SQL1_PORT, $SQL2_PORT and $SQL3_PORT are free; see containers.log."

echo "== running the checks"
status=0
run_checks "$@" || status=$?

if ! compgen -G "$results/transcript/*.json" >/dev/null; then
    echo "No transcript was written; see conformance.log." >&2
    exit $((status == 0 ? 1 : status))
fi
echo "== replaying the transcript against the fake"
if replay; then
    echo "The fake gives the same answers."
else
    tail -n 40 "$results/replay.log" >&2
    echo "The replay failed; see replay.log. If the fake answers differently, please send us the transcript." >&2
    if ((status == 0)); then
        echo "Every check has passed on the server: the replay only tests the fake."
        status=4
    fi
fi
exit "$status"
