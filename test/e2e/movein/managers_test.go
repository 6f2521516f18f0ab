//go:build long

package main

import (
	"strings"
	"testing"
)

// checkLeftAlone tries setup, doctor and a new pair on servers that the named manager controls.
func (l testLab) checkLeftAlone(manager string) {
	l.t.Helper()
	const files = `for h in db1 db2; do
		ssh $h 'cd $DATA; head -n 3 postmaster.pid; md5sum *.conf; find . -maxdepth 1 -name "witness*" -o -name "*.signal"
			nft list ruleset | grep 5432 || true; runuser -u postgres -- psql -Atc "select rolname from pg_roles"'
	done`
	before, want := l.mustRun(files), manager+" (process "
	for _, command := range []string{
		"ssh db1 witness-agent setup --partner db2",
		"ssh db1 witness-agent setup --partner db2 --mirror --set-aside",
		"ssh db2 witness-agent setup --partner db1 --mirror",
		"ssh db1 '$PROGRAMS/witness-agent setup --config $HOST/new.yaml --data-dir $DATA --host db1 --witness $ENDPOINTS'",
		"ssh db1 witness-agent doctor --fix --partner db2:5432",
	} {
		if out, err := l.output(l.t.Context(), command); err == nil || !strings.Contains(out, want) {
			l.t.Fatalf("%s: got %v, %s; want a failure that names %s", command, err, out, manager)
		}
	}
	must(l.t, l.systemctl(l.t.Context(), "enable --now witness-agent", l.hosts[:2]...))
	l.mustRun("witnessctl pair create early --host db1 --host db2")
	for _, h := range l.hosts[:2] {
		l.awaitOutput("witnessctl pair explain early", "manages "+dataDir(h))
	}
	l.t.Log(l.mustRun("witnessctl pair show early"))
	if p, err := l.Get(l.t.Context(), "early"); err != nil || p.GetEpoch() != 0 {
		l.t.Errorf("got epoch %d, %v; want a pair that has not begun", p.GetEpoch(), err)
	}
	if after := l.mustRun(files); after != before {
		l.t.Errorf("the servers were changed: got\n%swant\n%s", after, before)
	}
	l.mustRun("test ! -e db1/new.yaml; witnessctl pair remove early")
}

func TestPatroniIsLeftAlone(t *testing.T) {
	l := newTestLab(t, 2)
	must(t, l.startPatroni(t.Context()))
	l.checkLeftAlone("Patroni")
	l.mustRun("ssh db1 systemctl kill -s KILL patroni")
	l.awaitOutput("ssh db1 witness-agent setup --partner db2", "nothing was changed: Patroni was not paused")
}

// asPostgres defines "on HOST COMMAND" for a script.
const asPostgres = `on() { h=$1; shift; ssh $h setpriv --reuid postgres --regid postgres --init-groups "$@"; }
`

func TestRepmgr(t *testing.T) {
	l := newTestLab(t, 2)
	l.mustRun(asPostgres + `for i in 1 2; do
			(. db$i/environment; printf '%s\n' node_id=$i node_name=db$i "conninfo='host=db$i user=postgres'" \
				"data_directory='$DATA'" use_replication_slots=yes >db$i/repmgr.conf)
		done
		on db1 'initdb -N -k $DATA; cd $DATA
			printf "listen_addresses = \047*\047\nshared_preload_libraries = repmgr\n" >>postgresql.conf
			printf "host %s postgres,workload samenet trust\n" all replication >>pg_hba.conf'
		on db1 'pg_ctl -D $DATA -l $HOME/log -o "-k $PGHOST" start'
		on db1 'repmgr -f $HOST/repmgr.conf primary register'
		on db2 'repmgr -f $HOST/repmgr.conf -h db1 -U postgres -d postgres standby clone --fast-checkpoint'
		on db2 'pg_ctl -D $DATA -l $HOME/log -o "-k $PGHOST" start'
		on db2 'repmgr -f $HOST/repmgr.conf standby register --wait-sync'`)
	must(t, l.systemctl(t.Context(), "enable --now repmgrd", l.hosts...))
	l.awaitOutput("cat db2/repmgrd.log", "monitoring connection to upstream")
	l.checkLeftAlone("repmgr")

	w := l.mustWrite()
	l.checkUndisturbed(w, l.hosts, func() {
		must(t, l.systemctl(t.Context(), "disable --now repmgrd", l.hosts[1], l.hosts[0]))
		l.mustFollow("2. Create the pair")
	})
	l.mustRun("ssh db1 systemctl enable --now repmgrd")
	l.awaitOutput("witnessctl pair show sales", "repmgr (process ")
	l.mustRun("ssh db1 systemctl disable --now repmgrd")
	must(t, l.awaitArmed(t.Context()))
	l.mustSurvive(l.witnessd(), w, crash)
	must(t, w.Check(t.Context()).Err())
}

func TestAutoFailover(t *testing.T) {
	l := newTestLab(t, 3) // db3 is the monitor.
	l.mustRun(asPostgres + `create() {
			on $1 'env PG_REGRESS_SOCK_DIR=$PGHOST pg_autoctl create' "${@:2}" --hostname $1 \
				'--pgdata $DATA --pgport 5432 --pgctl $(which pg_ctl) --auth trust --no-ssl
				printf "host all %s samenet trust\n" postgres workload autoctl_node >>$DATA/pg_hba.conf
				PG_REGRESS_SOCK_DIR=$PGHOST systemctl enable --now pgautofailover'
			until ssh $1 pg_isready; do sleep 0.2; done
		}
		create db3 monitor
		for h in db1 db2; do create $h postgres --monitor postgres://autoctl_node@db3/pg_auto_failover; done`)
	l.awaitOutput(`ssh db3 'psql -U postgres -Atc "select reportedstate from pgautofailover.node order by nodeid" pg_auto_failover'`+
		" | sed 's/^/:/'", ":primary :secondary")
	l.checkLeftAlone("pg_auto_failover")

	must(t, l.systemctl(t.Context(), "disable --now pgautofailover", l.hosts[1], l.hosts[0], l.hosts[2]))
	l.mustRun(asPostgres + `for h in db1 db2; do
			on $h 'pg_ctl -D $DATA -l $HOME/log -o "-k $PGHOST" start'
			on $h 'psql -c "alter system reset synchronous_standby_names"'
		done`)
	w := l.mustWrite()
	l.mustFollow("2. Create the pair")
	l.mustSurvive(l.witnessd(), w, switchover)
	must(t, w.Check(t.Context(), l.hosts[:2]...).Err())
}
