#!/bin/bash
# Stands in for the commands that the manual uses, and is linked under each name. $LAB is the fleet's directory, and
# $HOST the directory of the host on which the command runs.
set -eu

as_postgres=(setpriv --reuid postgres --regid postgres --init-groups)

is_running() { [ -f "$HOST/$1.pid" ] && grep -qsaF "$HOST" "/proc/$(cat "$HOST/$1.pid")/cmdline"; }

start_unit() {
	case $1 in
	patroni) line=("${as_postgres[@]}" patroni "$HOST/patroni.yml") ;;
	repmgrd) line=("${as_postgres[@]}" repmgrd -f "$HOST/repmgr.conf" --daemonize=false --no-pid-file) ;;
	pgautofailover) line=("${as_postgres[@]}" pg_autoctl run --pgdata "$DATA") ;;
	witness-agent) line=("$PROGRAMS/witness-agent" run --config "$HOST/witness-agent.yaml") ;;
	esac
	setsid "${line[@]}" </dev/null >>"$HOST/$1.log" 2>&1 &
	echo $! >"$HOST/$1.pid"
}

# Signals only the main process, like KillMode=process.
stop_unit() {
	if is_running "$1"; then kill "-$2" "$(cat "$HOST/$1.pid")"; fi
	while is_running "$1"; do sleep 0.05; done
}

case ${0##*/} in
ssh)
	export HOST=$LAB/$1
	shift
	. "$HOST/environment"
	line="$*"
	# ip gives the command a mount namespace of its own.
	exec ip netns exec "$NAMESPACE" bash -ec \
		"mount --bind $LAB/hosts /etc/hosts; ${line//\/var\/lib\/postgresql\/15\/main/$DATA}"
	;;
sudo)
	[ "$1" = -u ] || exec "$@"
	exec runuser -u "$2" -- "${@:3}"
	;;
systemctl)
	case "${*:1:$#-1}" in
	"enable --now") is_running "$3" || start_unit "$3" ;;
	"disable --now") stop_unit "$3" TERM ;;
	"kill -s KILL") stop_unit "$4" KILL ;;
	*) exit 2 ;;
	esac
	;;
witness-agent)
	[ "$1" = setup ] || exec "$PROGRAMS/witness-agent" "$@" --config "$HOST/witness-agent.yaml"
	cat >"$HOST/token"
	"$PROGRAMS/witness-agent" "$@" --config "$HOST/witness-agent.yaml" --start=false <"$HOST/token"
	systemctl enable --now witness-agent
	;;
witnessctl) exec "$PROGRAMS/witnessctl" --endpoint "$ENDPOINTS" "$@" ;;
esac
