package cli

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/test/fake/nodetest"
	"github.com/witnessd/witnessd/witnessd"
)

// runInit runs witnessctl witness init, with the subdirectory home as the home directory.
func (o certFixture) runInit(line string) (int, string) {
	o.t.Helper()
	var out bytes.Buffer
	nodes := nodetest.New(o.t, "w1:7401", "w2:7401", "w3:7401")
	nodes.Say("GetStatus", nodetest.Status())
	s := environment{dial: nodes.Dial, credentials: insecure.NewCredentials(),
		in: strings.NewReader(""), out: &out, err: &out, size: func() (int, int) { return 100, 24 },
		getenv: func(string) string { return "" }, zone: time.UTC, by: "ann@laptop", home: filepath.Join(o.dir, "home")}
	return execute(o.t.Context(), s, splitArgs("witness init --dir "+o.dir+"/ca "+line)), out.String()
}

// mustInit expects success, and counts the files by result.
func (o certFixture) mustInit(line string) map[string]int {
	o.t.Helper()
	code, out := o.runInit(line + " -o json")
	var p output.InitResult
	if err := json.Unmarshal([]byte(out), &p); code != exitDone || err != nil || len(p.Next) < 3 {
		o.t.Fatalf("witness init %s: exit code %d, %v\n%s", line, code, err, out)
	}
	count := map[string]int{}
	for _, f := range p.Files {
		count[f.Result]++
	}
	return count
}

// TestWitnessInit: each node can start with its folder, all trust each other, and the first admin is known.
func TestWitnessInit(t *testing.T) {
	o := newCertFixture(t)
	if got := o.mustInit("witness1.example n2=10.0.0.2 n3=[fd00::3]"); got["new"] == 0 || len(got) != 1 {
		t.Errorf("the results are %v", got)
	}
	api := []string{"witness1.example:7401", "10.0.0.2:7401", "[fd00::3]:7401"}
	var first *identity.Keeper
	for at, name := range []string{"witness1", "n2", "n3"} {
		folder := filepath.Join(o.dir, "ca/etc", name, "witnessd")
		raw, err := os.ReadFile(filepath.Join(folder, "witnessd.yaml"))
		if err != nil {
			t.Fatal(err)
		}
		c, err := witnessd.ParseConfig(raw)
		if err != nil {
			t.Fatalf("%s cannot start: %v\n%s", name, err, raw)
		}
		if c.Node != name || c.API.Advertise != api[at] || len(c.Nodes) != 3 ||
			!bytes.Contains(raw, []byte("# The name of this node")) {
			t.Errorf("%s has\n%s", name, raw)
		}
		here := func(path string) string { return strings.Replace(path, "/etc/witnessd", folder, 1) }
		files := identity.Files{Cert: here(c.TLS.Cert), Key: here(c.TLS.Key), CA: here(c.TLS.CA)}
		k := identitytest.Open(t, files, identity.Node)
		if k.Self().Name != name || k.Self().Witness != "house" {
			t.Errorf("%s is %v", name, k.Self().URI())
		}
		if first == nil {
			first = k
		} else if _, _, err := connect(t, first, k); err != nil {
			t.Error(err)
		}
		for _, path := range []string{c.TLS.Key, c.Authority.Key} {
			if info, err := os.Stat(here(path)); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("%s: %v %v", path, info, err)
			}
		}
	}
	text := string(o.readFile("home/.config/witnessctl.yaml"))
	if !strings.Contains(text, `["`+strings.Join(api, `", "`)+`"]`) {
		t.Errorf("the admin's settings are\n%s", text)
	}
	own := func(name string) string { return filepath.Join(o.dir, "home/.config/witnessctl", name) }
	files := identity.Files{Cert: own(certs.CertFile), Key: own(certs.KeyFile), CA: own(certs.CAFile)}
	admin := identitytest.Open(t, files, identity.User)
	if admin.Self().URI().String() != "witness://house/user/admin/ann" {
		t.Errorf("the admin is %v", admin.Self().URI())
	}
}

// TestWitnessInitAgain checks that existing files are kept, especially edited ones.
func TestWitnessInitAgain(t *testing.T) {
	o := newCertFixture(t)
	const nodes = "w1 w2 w3"
	o.mustInit(nodes)
	names := o.listFiles(".")
	if got := o.mustInit(nodes); got["unchanged"] == 0 || len(got) != 1 || !slices.Equal(names, o.listFiles(".")) {
		t.Errorf("repeated, the results are %v", got)
	}
	const edited = "ca/etc/w2/witnessd/witnessd.yaml"
	text := append(o.readFile(edited), "# mine\n"...)
	o.writeFile(edited, text)
	if err := os.Remove(filepath.Join(o.dir, "ca/etc/w3/witnessd/witnessd.yaml")); err != nil {
		t.Fatal(err)
	}
	if got := o.mustInit(nodes); got["kept"] != 1 || got["new"] != 1 || !bytes.Equal(o.readFile(edited), text) {
		t.Errorf("with an edited and a lost file, the results are %v", got)
	}
	if _, out := o.runInit(nodes); !strings.Contains(out, edited+" differs from what would be generated now, and was KEPT") {
		t.Errorf("kept files are not listed:\n%s", out)
	}
	// A user's settings for another witness are kept.
	cert := o.readFile("home/.config/witnessctl/tls.crt")
	code, out := o.runInit("x1 x2 x3 --witness garden --dir " + o.dir + "/garden")
	if code != exitDone || strings.Count(out, "KEPT") != 2 ||
		!bytes.Equal(cert, o.readFile("home/.config/witnessctl/tls.crt")) {
		t.Errorf("exit code %d, or other settings were overwritten:\n%s", code, out)
	}
}

func TestWitnessInitRefuses(t *testing.T) {
	o := newCertFixture(t)
	for line, want := range map[string]string{
		"":                       "three or five nodes, not 0",
		"w1 w2":                  "three or five nodes, not 2",
		"w1 w2 w1":               "given twice",
		"10.0.0.1 w2 w3":         "n1=10.0.0.1",
		"w1:7400 w2 w3":          "address of a node",
		"w1 w2 w3 --witness a/b": "witness's name",
		"w1 w2 w3 --admin a/b":   "name of a user",
		"w1 w2 ../w3":            "node",
	} {
		if code, out := o.runInit(line); code != exitUsage || !strings.Contains(out, want) {
			t.Errorf("%s: exit code %d, want %q\n%s", line, code, want, out)
		}
	}
	o.mustInit("w1 w2 w3")
	if code, out := o.runInit("w1 w2 w3 --witness garden"); code != exitUsage || !strings.Contains(out, "witness house") {
		t.Errorf("exit code %d for another witness in the same folder\n%s", code, out)
	}
}

// TestWitnessInitCopies checks that --copy installs and starts the nodes, and reports an unreachable one.
func TestWitnessInitCopies(t *testing.T) {
	o := newCertFixture(t)
	done := filepath.Join(t.TempDir(), "done")
	for _, name := range []string{"scp", "ssh"} {
		script := "#!/bin/sh\necho " + name + " \"$@\" >> " + done + "\ncase \"$*\" in *gone*) exit 255 ;; esac\necho inspected\n"
		if err := os.WriteFile(filepath.Join(filepath.Dir(done), name), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", filepath.Dir(done)+":"+os.Getenv("PATH"))
	code, out := o.runInit("w1 n2=10.0.0.2 n3=[fd00::3] --copy")
	if code != exitDone || !strings.Contains(out, "are installed and started") || strings.Contains(out, "scp") {
		t.Errorf("exit code %d\n%s", code, out)
	}
	text, err := os.ReadFile(done)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"scp -rp " + o.dir + "/ca/etc/n2/witnessd root@10.0.0.2:/etc/\n" +
			"ssh root@10.0.0.2 cd /etc/witnessd && chown root:witnessd . && chown -R witnessd: witnessd.yaml tls authority " +
			"&& sync -f . && systemctl enable --now witnessd\n",
		"root@[fd00::3]:/etc/", "ssh root@fd00::3 ",
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
	code, out = o.runInit("w1 n2=gone w3 --copy --dir " + o.dir + "/other")
	if code == exitDone || !strings.Contains(out, "inspect gone") {
		t.Errorf("exit code %d for a node that is gone\n%s", code, out)
	}
}

// TestWitnessInitSudoRefused checks that no key stays on a node where sudo fails. test/platform/machine covers the real sudo.
func TestWitnessInitSudoRefused(t *testing.T) {
	o := newCertFixture(t)
	programs, remote := t.TempDir(), t.TempDir()
	for name, script := range map[string]string{
		"ssh":  `shift 2 && TMPDIR=` + remote + ` sh -c "$*"`,
		"scp":  `cp -rp "$2" "${3#'[fd00::1]:'}"`,
		"sudo": `case "$3" in *inspected*) echo inspected; exit ;; esac; ls "$TMPDIR"/*/witnessd/authority; exit 1`,
	} {
		if err := os.WriteFile(filepath.Join(programs, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	code, out := o.runInit("n1=[fd00::1] w2 w3 --copy --sudo")
	if code == exitDone || !strings.Contains(out, certs.CAKeyFile) || strings.Contains(out, "root@") {
		t.Errorf("exit code %d, want a failure after the key was copied\n%s", code, out)
	}
	if left, err := os.ReadDir(remote); err != nil || len(left) > 0 {
		t.Errorf("left on the node: %v, %v", left, err)
	}
}

func TestWitnessInitJoin(t *testing.T) {
	o := newCertFixture(t)
	if code, out := o.runInit("w4 --join"); code != exitUsage || !strings.Contains(out, "needs the CA") {
		t.Errorf("exit code %d without a CA\n%s", code, out)
	}
	o.mustInit("w1 w2 w3")
	if code, out := o.runInit("w4 --join"); code != exitDone || !strings.Contains(out, "node add w4 --raft w4:7400") {
		t.Fatalf("exit code %d\n%s", code, out)
	}
	c, err := witnessd.ParseConfig(o.readFile("ca/etc/w4/witnessd/witnessd.yaml"))
	if err != nil || len(c.Nodes) > 0 {
		t.Errorf("the new node would not wait to be added: %v, %+v", err, c)
	}
	o.mustRun("revoke --dir @ca @ca/nodes/w1/tls.crt")
	if code, out := o.runInit("w1 --join"); code == exitDone || !strings.Contains(out, "revoked") {
		t.Errorf("exit code %d for a revoked name\n%s", code, out)
	}
}
