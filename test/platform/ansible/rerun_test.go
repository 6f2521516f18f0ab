//go:build linux && long

package ansible

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
)

// threeMachines puts nodes on db1, db2 and w3, adds the spare db3, and points witnessctl at the lab.
const threeMachines = `cat >inventory <<'END'
[witness]
db1
db2
w3
[databases]
db2 witnessd_pair=sales
db3 witnessd_pair=sales witnessd_replica=true witnessd_spare=true
db1 witnessd_pair=sales
END
sed -i 's/roles:/vars: {witnessd_mirror: "{{ inventory_hostname == second }}", second: db2}, &/' site.yaml
mkdir host_vars; echo 'witnessd_policy: {profile: patient, drill_window: off}' >host_vars/db1.yaml
ln -s "$LAB_BIN/witnessd" bin/
cat >bin/witnessctl <<'END'
#!/bin/bash
set -o pipefail
case $1 in
witness) exec "$LAB_BIN/witnessctl" "$@" ;;
token) echo token; exit ;;
esac
"$LAB_BIN/witnessctl" --tls "$LAB_TLS" -e "$LAB_NODES" "$@" | sed 's/"node": "[^"]*"/"node": "w3"/'
END
cat >bin/witness-agent <<'END'
#!/bin/sh
[ "$1" = setup ] || exec "$LAB_BIN/witness-agent" "$@"
echo $3 $7 $8 $(cat) >>"$HOME/calls"
[ ! -e /etc/witnessd/witness-agent.yaml ] || exit 0
install -D /dev/null /etc/witnessd/agent-tls/tls.crt
sed '/"db1:5432"/{s/db1/0.0.0.0/;n;s/""/db1:5432/}' "$SRC/deploy/config/witness-agent.yaml" >/etc/witnessd/witness-agent.yaml
END
echo '[ $1 != try-restart ] || { echo $2 >>"$HOME/restarts"; ! grep -q taken:1 /etc/witnessd/$2.yaml; }' >>bin/systemctl
chmod +x bin/witness-agent bin/witnessctl`

const variables = `mkdir group_vars; cat >group_vars/all.yaml <<'END'
witnessd_place: {site: north, rack: 4}
witnessd_node_http_listen: ":7402"
witnessd_agent_http_listen: ":7413"
witnessd_vip: [192.0.2.9]
witnessd_labels: {team: sales}
END`

// startLab starts a witness and three agents without a pair. db1 has the data.
func startLab(t *testing.T) *lab.Lab {
	t.Helper()
	lab, err := lab.StartLab(t.Context(), lab.Spec{
		Options: lab.Options{Engine: "demo", RaftProfile: "wide"}, Unmanaged: true,
		Hosts: []lab.HostSpec{{Name: "db1"}, {Name: "db2"}, {Name: "db3"}},
	})
	check(t, err)
	t.Cleanup(func() { check(t, lab.Finish()) })
	check(t, lab.Host("db1").Initialize(t.Context()))
	for _, h := range lab.Pair.AllHosts() {
		check(t, h.Start())
	}
	t.Setenv("LAB_BIN", filepath.Dir(lab.Program("witnessctl", "witnessctl")))
	t.Setenv("LAB_TLS", filepath.Join(lab.Dir(), "tls/users/fleet"))
	t.Setenv("LAB_NODES", strings.Join(lab.Endpoints(), ","))
	return lab
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRoleOnLaterDays(t *testing.T) {
	run, lab := newControlNode(t), startLab(t)
	expect := func(script string, texts ...string) {
		t.Helper()
		out := run(script)
		for _, text := range texts {
			if !strings.Contains(out, text) {
				t.Fatalf("%s: %q is not in:\n%s", script, text, out)
			}
		}
	}
	const play = play + "-e witnessd_wait=3m "
	run(threeMachines + "; echo [] >roles/witnessd/tasks/packages.yaml")
	run(play + `-e '{"batch": [1, 9]}'`) // db1 is set up before its mirror is known.
	expect("cat calls; witnessctl export", "db1 db2 token\n", "db2 db1 --mirror token", "db3 db1 --replica token",
		"profile: patient", "host: db3=db, spare: true")

	t.Log("db1 is reinstalled, first while it is the primary")
	run("rm -r calls targets/db1/witnessd/*")
	expect("! "+play+"--limit db1", "is still the primary")
	lab.Host("db1").Kill()
	run("timeout 180 sh -c 'until witnessctl pair show sales -o json | grep -q ^.....primary.:..db2; do sleep 1; done'")
	check(t, lab.Host("db1").Start())
	run("witnessctl pair set sales --rto 2m; sed -i 's/keep: 24/keep: 99/' targets/w3/witnessd/witnessd.yaml")
	expect(play+"; head -1 calls", "db2 db1\n")
	expect("cat calls", "db1 db2 --mirror token\n", "db3 db2 --replica\n")

	t.Log("the spare becomes the mirror, and a colleague without the CA adds variables")
	run("witnessctl pair wait sales --host db3 --armed; witnessctl pair replace-mirror sales --host db3")
	run("rm -r calls witness-ca; " + variables)
	expect(play+"; test ! -e witness-ca; cat calls", "db2 db3\n", "db3 db2 --mirror\n", "db1 db2 --replica\n")
	expect("witnessctl export; sort restarts | uniq -c", "rto: 2m", "team: sales", "3 witnessd", "3 witness-agent")
	expect("cat targets/w3/witnessd/witnessd.yaml", "keep: 99", `"north"`, `listen: ":7402"`, "# Location labels")
	expect("cat targets/db1/witnessd/witness-agent.yaml", `"north"`, `listen: ":7413"`, `addresses: ["192.0.2.9"]`)
	if out := run(play); strings.Contains(out, "changed: [") {
		t.Fatalf("a repeated run has changed something:\n%s", out)
	}

	t.Log("an agent does not start with a new value")
	expect("! "+play+"--limit db3 -e witnessd_agent_http_listen=taken:1", "keeps its previous configuration")
	expect("cat targets/db3/witnessd/witness-agent.yaml", `listen: ":7413"`)

	t.Log("a run was killed between writing a configuration and the restart")
	const config = "targets/db3/witnessd/witness-agent.yaml"
	run("rm restarts; sed -i.before-restart s/:7413/:7414/ " + config)
	run(play + "--limit db3 -e witnessd_agent_http_listen=:7414")
	expect("test ! -e "+config+".before-restart; cat restarts", "witness-agent")
}

func TestSetKeys(t *testing.T) {
	newControlNode(t)(`cd roles/witnessd/filter_plugins; /usr/bin/python3 - <<'END'
from witnessd import set_keys
for text, want in [
    ('a:\n  b: old # why\n  c: 007\n', 'a:\n  b: "4" # why\n  c: 007\n'),
    ('a:\n  b:\n    - x\n  # why\n  c: 1\n', 'a:\n  b: "4"\n  # why\n  c: 1\n'),
    ('a:\n  c: 1\n', 'a:\n  b: "4"\n  c: 1\n'),
    ('a: {c: 1}\n', 'a: {b: "4", c: 1}\n'),
    ('a:\nc: 1\n', 'a: {"b": "4"}\nc: 1\n'),
    ('\ufeffc: 1\r\n', '\ufeffa: {"b": "4"}\nc: 1\r\n'),
    ('a: {b: 4}', 'a: {b: 4}'),
]:
    got = set_keys(text, {"a.b": 4, "c": None})
    assert got == want, (text, got)
END`)
}
