package cli

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/test/fake/nodetest"
	"github.com/witnessd/witnessd/test/need"
)

// newFakeNodes replaces ssh and scp with scripts for which the subdirectories w1, w2 and w3 are each a node's /etc.
func newFakeNodes(t *testing.T) certFixture {
	o, programs := newCertFixture(t), t.TempDir()
	for name, script := range map[string]string{
		"ssh": `case $1 in -*) shift ;; esac; etc=$NODES/${1#root@}; shift; [ -d "$etc" ] || exit 255
			exec sh -c "$(printf %s "$*" | sed "s|/etc/|$etc/|g")"`,
		"scp":  `exec cp $(printf %s "$*" | sed -E "s|root@(w.):/etc|$NODES/\1|; s| w.:| |")`,
		"sudo": `exec "$@"`, "chown": "", "sync": "", "systemctl": "",
	} {
		if err := os.WriteFile(filepath.Join(programs, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	t.Setenv("NODES", o.dir)
	o.runScript("mkdir w1 w2 w3")
	return o
}

func (o certFixture) runScript(script string) {
	o.t.Helper()
	cmd := exec.CommandContext(o.t.Context(), "sh", "-ec", script)
	cmd.Dir = o.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		o.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (o certFixture) readTree(dir string) map[string]string {
	files := map[string]string{}
	if err := fs.WalkDir(os.DirFS(o.dir), dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			files[name] = string(o.readFile(name))
		}
		return err
	}); err != nil {
		o.t.Fatal(err)
	}
	return files
}

// signLater writes a certificate for the name w3 to KIND.crt, as if it were issued in an hour.
func (o certFixture) signLater(kind identity.Kind) {
	a, err := certs.Dir(o.dir + "/ca").LoadCA()
	if err != nil {
		o.t.Fatal(err)
	}
	key, err := authority.NewKey()
	if err != nil {
		o.t.Fatal(err)
	}
	who := identity.Identity{Witness: "house", Kind: kind, Name: "w3"}
	cert, err := a.Sign(key.Public(), who, time.Now().Add(time.Hour), time.Hour)
	if err != nil {
		o.t.Fatal(err)
	}
	o.writeFile(string(kind)+".crt", cert)
}

// TestWitnessInitInspectsFirst checks that a problem on the last node prevents every write, also to empty nodes.
func TestWitnessInitInspectsFirst(t *testing.T) {
	need.Time(t)
	o := newFakeNodes(t)
	o.mustInit("w1 w2 w3")
	o.mustInit("w1 w2 w3 --dir " + o.dir + "/other")
	o.signLater(identity.Node)
	o.signLater(identity.Host)
	o.runScript("mv ca first")
	for script, want := range map[string]string{
		"rm -r ca":                                    "whose CA is not in",
		"rm -r ca; cp -rp other ca":                   "whose CA is not in",
		"cat other/ca.crt >>$w/tls/ca.crt":            "has a CA in /etc/witnessd/tls/ca.crt",
		"cp other/ca.* $w/authority":                  "has a CA in /etc/witnessd/authority/ca.crt",
		"cp other/nodes/w3/tls.* $w/tls":              "from another CA",
		"cp ca/nodes/w2/tls.* $w/tls":                 "certificate of node w2",
		"cp host.crt $w/tls/tls.crt":                  "certificate of host w3",
		"cp node.crt $w/tls/tls.crt":                  "newer certificate",
		"rm $w/tls/*; cp other/nodes/w3/*.key $w/tls": "tls.key that is not from",
		"rm $w/auth*/*; cp other/ca.key $w/authority": "ca.key that is not from",
		"rm -r ca $w/tls $w/authority":                "witnessd.yaml that is not from",
		": >$w/tls/ca.crt":                            "cannot inspect w3",
		"rm -r $w/tls; ln -s unmounted $w/tls":        "cannot inspect w3",
		"ln -sf unmounted $w/tls/tls.key":             "cannot inspect w3",
		"rm -r w3":                                    "cannot inspect w3",
	} {
		o.runScript("rm -rf ca home w3; cp -rp first ca; cp -rp ca/etc/w3 w3; w=w3/witnessd; " + script)
		before := o.readTree(".")
		for _, flags := range []string{"--copy", "--copy --sudo"} {
			if code, out := o.runInit("w1 w2 w3 " + flags); code == exitDone || !strings.Contains(out, want) {
				t.Errorf("%s after %q: exit code %d, want %q\n%s", flags, script, code, want, out)
			}
			if !maps.Equal(before, o.readTree(".")) {
				t.Fatalf("%s after %q wrote files", flags, script)
			}
		}
	}
}

// TestWitnessInitCopiesAgain repeats the installation after an interrupted copy, a renewal and an edit.
func TestWitnessInitCopiesAgain(t *testing.T) {
	need.Time(t)
	for _, line := range []string{"w1 w2 w3 --copy", "w1 w2 w3 --copy --sudo"} {
		o := newFakeNodes(t)
		o.mustInit(line)
		o.runScript("rm -r w1/witnessd/*/*.crt ca/nodes/w2 ca/etc/w3; echo '# edited' >>w3/witnessd/witnessd.yaml")
		o.mustInit(line)
		for _, n := range []string{"w1", "w2", "w3"} {
			if !bytes.Equal(o.readFile(n+"/witnessd/tls/tls.crt"), o.readFile("ca/nodes/"+n+"/tls.crt")) {
				t.Errorf("%s: %s lacks its current certificate", line, n)
			}
		}
		o.runScript("grep -x '# edited' w3/witnessd/witnessd.yaml")
	}
}

func TestWitnessInitKeepsUserFiles(t *testing.T) {
	o := newCertFixture(t)
	o.mustInit("w1 w2 w3")
	o.mustInit("w1 w2 w3 --dir " + o.dir + "/other")
	for _, script := range []string{
		"cp other/ca.crt $u", "cp other/users/ann/tls.key $u", "cp ca/users/ann/* $u; cat other/ca.crt >>$u/ca.crt",
	} {
		o.runScript("u=home/.config/witnessctl; rm $u/*; " + script)
		before := o.readTree("home")
		if got := o.mustInit("w1 w2 w3"); got["kept"] != 1 || !maps.Equal(before, o.readTree("home")) {
			t.Errorf("after %q, the user's files were not kept: %v", script, got)
		}
	}
}

// TestWitnessInitBesideAgent reinstalls w3 with the agent first, and then with the node first.
func TestWitnessInitBesideAgent(t *testing.T) {
	need.Time(t)
	for _, line := range []string{"w1 w2 w3 --copy", "w1 w2 w3 --copy --sudo"} {
		o := newFakeNodes(t)
		o.mustInit(line)
		o.signLater(identity.Host)
		o.runScript("cd w3/witnessd; rm -r witnessd.yaml authority; cp ../../host.crt tls/tls.crt; echo key >tls/tls.key")
		agent := o.readTree("w3/witnessd/tls")
		for _, script := range []string{"", "rm -r w3/witnessd/node-tls", "rm -r ca/etc", "rm -r ca/etc w3/*/[nw]*"} {
			o.runScript(script)
			o.mustInit(line)
			if !maps.Equal(agent, o.readTree("w3/witnessd/tls")) {
				t.Fatalf("%s after %q changed the agent's files", line, script)
			}
			o.runScript(`cmp ca/nodes/w3/tls.key w3/witnessd/node-tls/tls.key
				[ $(grep -c ': /etc/witnessd/node-tls/' w3/witnessd/witnessd.yaml) = 3 ]`)
		}
		o.runScript("rm -r w3/witnessd")
		o.mustInit(line)
		o.runScript("cmp ca/nodes/w3/tls.key w3/witnessd/tls/tls.key; ! grep node-tls w3/witnessd/witnessd.yaml")
	}
}

// TestWitnessInitWaitsForALeader also checks that the wait ignores the user's endpoints, and never fails the command.
func TestWitnessInitWaitsForALeader(t *testing.T) {
	need.Time(t)
	o := newFakeNodes(t)
	withHarness(t, func(c *harness) {
		c.env[envEndpoints] = "another:7401"
		elected := time.Now().Add(quorumWaitTimeout + 5*time.Second)
		c.Do("GetStatus", func(_ nodetest.Call, send func(proto.Message) error) error {
			s := nodetest.Status()
			if time.Now().Before(elected) {
				s.Leader, s.Ready = "", false
			}
			return send(s)
		})
		line := "witness init --copy --dir " + o.dir + "/ca "
		c.expect(line+"w1 w2 w3", exitDone, "warning: the witness is not known to be available", "no leader")
		if c.took != quorumWaitTimeout {
			t.Errorf("gave up after %v", c.took)
		}
		if c.expect(line+"w3 --join", exitDone); c.took != 0 {
			t.Errorf("waited %v for a node that has yet to be added", c.took)
		}
		c.expect(line+"w1 w2 w3", exitDone)
		if c.took.Round(time.Second) != 5*time.Second || strings.Contains(c.err.String(), "warning") {
			t.Errorf("took %v, want 5s and no warning:\n%s", c.took, c.err)
		}
	})
}
