//go:build linux && long

package ansible

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
)

// setup creates the targets and a playbook. Its ssh runs a command with targets/NAME laid over /etc. In the role's
// copy, the tasks that are not covered only leave a file.
const setup = `mkdir bin roles; cp -r "$SRC/deploy/ansible" roles/witnessd
echo '[{raw: "touch /etc/packages"}]' >roles/witnessd/tasks/packages.yaml
cat >bin/ssh <<'END'
#!/bin/sh
shift $(($# - 2)); [ -d "$HOME/targets/$1" ] || exit 255
exec unshare -m sh -ec 'mount -t overlay -o "lowerdir=/etc,upperdir=$HOME/targets/$1,workdir=$HOME/work/$1" etc /etc
  exec sh -c "$2"' - "$@"
END
printf '#!/bin/sh\necho LoadState=loaded; echo ActiveState=active\n' >bin/systemctl; chmod +x bin/*
for m in w1 w2 w3 db1 db2 db3; do
  mkdir -p targets/$m work/$m
  { cat /etc/passwd; echo witnessd:x:4711:4711::/:; } >targets/$m/passwd
  { cat /etc/group; echo witnessd:x:4711:; } >targets/$m/group
  [ ! -e /etc/witnessd ] || mknod targets/$m/witnessd c 0 0 # A whiteout hides this machine's own.
done
printf '[defaults]\ninternal_poll_interval=0.02\n' >ansible.cfg # The default of 1 ms wastes CPU.
printf '[witness]\nw1\nw2\nw3\n[databases]\ndb1\n' >inventory
echo '[{hosts: all, gather_facts: false, serial: "{{ batch | default(9) }}", roles: [witnessd]}]' >site.yaml`

const (
	play      = "ansible-playbook -i inventory site.yaml "
	listFiles = "find targets .config *-ca -type f | sort | xargs sha256sum"
)

// newControlNode returns a function that runs a script in a directory with the playbook and the targets.
func newControlNode(t *testing.T) func(script string) string {
	t.Helper()
	need.Root(t, "mount namespaces")
	need.Program(t, "ansible-playbook")
	dir := t.TempDir()
	src, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	run := func(script string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "SRC="+src, "HOME="+dir, "XDG_CONFIG_HOME=", "LC_ALL=C.UTF-8",
			"PATH="+dir+"/bin:"+os.Getenv("PATH"), "ANSIBLE_SSH_EXECUTABLE="+dir+"/bin/ssh", "ANSIBLE_TRANSPORT=ssh",
			"ANSIBLE_PIPELINING=1", "ANSIBLE_SSH_TRANSFER_METHOD=piped", "ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	run(setup)
	return run
}

func TestRoleKeepsForeignCertificates(t *testing.T) {
	run := newControlNode(t)
	check(t, lab.Build(t.Context(), strings.TrimSpace(run("echo ~/bin")), "./cmd/witnessctl"))
	run("for f in role database pair; do echo [] >roles/witnessd/tasks/$f.yaml; done; echo witnessd_role: primary >vars")
	const play = "WITNESS_ENDPOINTS=127.0.0.1:0 " + play + "-e @vars " // No witness runs.
	run(`printf '#!/bin/sh\n/bin/sync "$@" && echo "$@" >>$HOME/synced\n' >bin/sync; chmod +x bin/sync`)
	run(play + "; cmp witness-ca/ca.crt targets/w3/witnessd/tls/ca.crt")
	run("grep -q tls/tls.key synced; grep -q witnessd.yaml synced")
	run("rm -r targets/*/packages targets/w1/witnessd/*; witnessctl certs init --witness house --dir other-ca")

	const fresh = "-e witnessd_authority=$PWD/fresh-ca "
	for _, c := range []struct{ prepare, options, want string }{
		{"", fresh, "w2 belongs to a witness"},
		{"", fresh + "-e batch=1", "w3 belongs to a witness"},
		{"", fresh + "--limit w1", "w2 belongs to a witness"},
		{"ssh db1 'install -D other-ca/ca.crt /etc/witnessd/tls/ca.crt'", "", "db1 belongs to a witness"},
		{"cp witness-ca/ca.crt targets/db1/witnessd/tls; mv targets/w3 off", "", "cannot inspect w3"},
	} {
		run(c.prepare)
		before := run(listFiles)
		if out := run("! " + play + c.options); !strings.Contains(out, c.want) || run(listFiles) != before {
			t.Fatalf("%+v: want that refusal and no change\n%s", c, out)
		}
	}
	run(play + "--limit '!w3'; cmp witness-ca/nodes/w1/tls.crt targets/w1/witnessd/tls/tls.crt")
	run(play + fresh + "--limit db1; test ! -e fresh-ca")
}
