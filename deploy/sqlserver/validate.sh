#!/usr/bin/env bash
# Runs `witness-agent conformance` with the variables and steps of the script that it replaced. New users should run
# that command itself: see docs/guides/sql-server-conformance.md.
#
# It stops instances and cuts the link between them, so it starts only with VALIDATE_BREAKS_THIS_PAIR=yes.
#
#   validate.sh [STEP ...]      steps: rights errors witness block restart group; all without arguments
#
# Each check prints PASS, FAIL or NOT RUN. A failed one also prints a line that starts with DIFFERS. The exit code is
# the number of failed checks, or 100 if none failed and the script could not run them all.
#
#   A, B                     the two instances, as host, host,port or host:port; a named instance needs its port
#   C                        a third instance, as witness and configuration-only replica (steps witness and group)
#   A_ENDPOINT, B_ENDPOINT   the mirroring endpoints, TCP://host:port; they exist and are started
#   WITNESS                  the same for C
#   SHARE_A, SHARE_B         one directory for backups, as A and B name it
#   SQLCMD                   a sqlcmd command line, of which -U, -P, -E and -C are used; "sqlcmd -E -C" if not set.
#                            sqlcmd itself is not run. SQLCMDUSER and SQLCMDPASSWORD work too
#   CUT, HEAL                commands that silently drop all packets between the mirroring ports, and undo that
#   KILL_A, START_A          commands that kill and start A
#   START_C                  a command that starts C
#   DATABASES                how many databases to mirror; 10 if not set
#   WITNESS_AGENT            the program; witness-agent if not set
#
# No longer used: AGENT_SQLCMD, GROUP and SPARE, because the checks create their own logins and groups and need one
# witness; and VALIDATE_BESIDE_OTHERS, because instances that hold other databases are always refused.
set -u
set -o pipefail

fail() { echo "validate.sh: $*" >&2; exit 100; }

need() {
    local name
    for name in "$@"; do
        [ -n "${!name:-}" ] || fail "set $name (see the head of this script)"
    done
}

flags=(--existing-endpoints --databases "${DATABASES:-10}")

# add_server INSTANCE ENDPOINT START_COMMAND
add_server() {
    local address=${1#tcp:}
    case $address in
    *,*) address=${address%%[\\,]*}:${address##*,} ;;
    *\\*) fail "give the port of the named instance $1, as host,port" ;;
    *:*) ;;
    *) address=$address:1433 ;;
    esac
    flags+=(--server "$address" --endpoint "${2#[Tt][Cc][Pp]://}" --start-command "$3")
}

# add_login takes the login from SQLCMD. The password goes through the environment, where other users cannot read it.
add_login() {
    local user=${SQLCMDUSER:-} words
    read -ra words <<<"${SQLCMD:-sqlcmd -E -C}"
    set -- "${words[@]}"
    while [ $# -gt 0 ]; do
        case $1 in
        -U) user=${2:-} && shift ;;
        -U*) user=${1#-U} ;;
        -P) export SQLCMDPASSWORD=${2:-} && shift ;;
        -P*) export SQLCMDPASSWORD=${1#-P} ;;
        -C) flags+=(--trust-server-certificate) ;;
        esac
        shift
    done
    flags+=(--user "$user")
    [ -z "$user" ] || flags+=(--password-env SQLCMDPASSWORD)
}

# count_failures copies its input and returns the number of failed checks. It ignores Ctrl-C, so that it also shows
# the cleanup that follows.
count_failures() {
    local line failed=0
    trap '' INT
    while IFS= read -r line; do
        printf '%s\n' "$line"
        if [[ $line =~ ^FAIL\ +(.*) ]]; then
            printf 'DIFFERS %s\n' "${BASH_REMATCH[1]}"
            failed=$((failed + 1))
        fi
    done
    return "$failed"
}

[ $# -gt 0 ] || set -- rights errors witness block restart group
for step in "$@"; do
    case $step in
    rights) flags+=(--only "mirroring/statements,mirroring/rights") ;;
    errors) flags+=(--only mirroring/errors) ;;
    witness) flags+=(--only mirroring/rescue) ;;
    block) flags+=(--only mirroring/silent-cut) ;;
    restart) flags+=(--only "mirroring/lone-restart,mirroring/forced-service") ;;
    group) flags+=(--only groups) ;;
    -h | --help) sed -n '2,/^[^#]/s/^# \{0,1\}//p' "$0"; exit ;;
    *) fail "no step is called $step" ;;
    esac
done
need A B A_ENDPOINT B_ENDPOINT SHARE_A SHARE_B
[ "${VALIDATE_BREAKS_THIS_PAIR:-}" = yes ] ||
    fail "this stops instances and cuts links: set VALIDATE_BREAKS_THIS_PAIR=yes if nobody works on $A and $B"
case " $* " in *" block "*) need CUT HEAL ;; esac
case " $* " in *" restart "*) need START_A ;; esac
for name in AGENT_SQLCMD GROUP SPARE VALIDATE_BESIDE_OTHERS; do
    [ -z "${!name:-}" ] || echo "validate.sh: $name is no longer used (see the head of this script)" >&2
done

add_server "$A" "$A_ENDPOINT" "${START_A:-}"
add_server "$B" "$B_ENDPOINT" ""
if [ -n "${C:-}" ]; then
    need WITNESS
    add_server "$C" "$WITNESS" "${START_C:-}"
fi
add_login
flags+=(--backup-dir "$SHARE_A" --backup-dir "$SHARE_B" --kill-command "${KILL_A:-}")
[ -z "${CUT:-}" ] || flags+=(--cut-command "$CUT" --heal-command "${HEAL:-}")

"${WITNESS_AGENT:-witness-agent}" conformance "${flags[@]}" | count_failures
status=("${PIPESTATUS[@]}")
[ "${status[1]}" = 0 ] || exit "${status[1]}"
[ "${status[0]}" = 0 ] || exit 100
