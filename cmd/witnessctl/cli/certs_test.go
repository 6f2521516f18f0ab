package cli

import (
	"bytes"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// certFixture runs offline commands in a temporary directory, in real time.
type certFixture struct {
	t   *testing.T
	dir string
}

func newCertFixture(t *testing.T) certFixture { return certFixture{t, t.TempDir()} }

// run runs witnessctl certs and returns the exit code and output. @ stands for the temporary directory.
func (o certFixture) run(line string) (int, string) {
	o.t.Helper()
	var out bytes.Buffer
	s := environment{in: strings.NewReader(""), out: &out, err: &out, size: func() (int, int) { return 100, 24 },
		getenv: func(string) string { return "" }, zone: time.UTC}
	return execute(o.t.Context(), s, splitArgs("certs "+strings.ReplaceAll(line, "@", o.dir+"/"))), out.String()
}

// mustRun expects success.
func (o certFixture) mustRun(line string) string {
	o.t.Helper()
	code, out := o.run(line)
	if code != exitDone {
		o.t.Fatalf("certs %s: exit code %d\n%s", line, code, out)
	}
	return out
}

// mustFail expects a failure with the given text.
func (o certFixture) mustFail(line, want string) {
	o.t.Helper()
	if code, out := o.run(line); code == exitDone || !strings.Contains(out, want) {
		o.t.Errorf("certs %s: exit code %d, want %q\n%s", line, code, want, out)
	}
}

func (o certFixture) readFile(name string) []byte {
	o.t.Helper()
	raw, err := os.ReadFile(filepath.Join(o.dir, name))
	if err != nil {
		o.t.Fatal(err)
	}
	return raw
}

func (o certFixture) writeFile(name string, raw []byte) {
	o.t.Helper()
	if err := os.WriteFile(filepath.Join(o.dir, name), raw, 0o600); err != nil {
		o.t.Fatal(err)
	}
}

// listFiles names all files below a directory.
func (o certFixture) listFiles(name string) []string {
	o.t.Helper()
	var names []string
	err := filepath.WalkDir(filepath.Join(o.dir, name), func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, filepath.Base(path))
		}
		return err
	})
	if err != nil {
		o.t.Fatal(err)
	}
	slices.Sort(names)
	return names
}

// machine is a node or a host with copies of its files.
type machine struct {
	certFixture
	name string
	*identity.Keeper
}

// newMachine loads a copy of the certificate files in a directory.
func (o certFixture) newMachine(kind identity.Kind, name, made string) *machine {
	o.t.Helper()
	m := &machine{certFixture: o, name: name}
	if err := os.Mkdir(filepath.Join(o.dir, m.name), 0o700); err != nil {
		o.t.Fatal(err)
	}
	m.copyFiles(made, certs.CertFile, certs.KeyFile, certs.CAFile)
	f := func(name string) string { return filepath.Join(o.dir, m.name, name) }
	m.Keeper = identitytest.Open(o.t, identity.Files{Cert: f(certs.CertFile), Key: f(certs.KeyFile), CA: f(certs.CAFile)}, kind)
	return m
}

// copyFiles simulates scp to the machine.
func (m *machine) copyFiles(from string, names ...string) {
	m.t.Helper()
	for _, name := range names {
		m.writeFile(filepath.Join(m.name, name), m.readFile(filepath.Join(from, name)))
	}
	if m.Keeper != nil {
		if m.Reload(m.t.Context()); m.Trouble() != "" {
			m.t.Errorf("%s: %s", m.name, m.Trouble())
		}
	}
}

// connect opens a connection from one machine to another.
func connect(t *testing.T, from, to *identity.Keeper) (dialed, called net.Conn, err error) {
	t.Helper()
	anybody := identity.Only(identity.Node, identity.Host)
	return identitytest.Connect(t, from, to, anybody, anybody)
}

// TestCARotation follows certs trust --help. No connection may be lost or refused, in any order of
// distribution, and the old CA must be untrusted at the end.
func TestCARotation(t *testing.T) {
	o := newCertFixture(t)
	o.mustRun("init --witness house --dir @old")
	o.mustRun("node n1 --dir @old")
	o.mustRun("host db1 --dir @old")
	node, host := o.newMachine(identity.Node, "n1", "old/nodes/n1"), o.newMachine(identity.Host, "db1", "old/hosts/db1")
	left := o.newMachine(identity.Host, "forgotten", "old/hosts/db1")
	dialed, called, err := connect(t, host.Keeper, node.Keeper)
	if err != nil {
		t.Fatal(err)
	}
	works := func(step string) {
		t.Helper()
		go func() { _, _ = dialed.Write([]byte("x")) }()
		_ = called.SetReadDeadline(time.Now().Add(5 * time.Second))
		if _, err := called.Read(make([]byte, 1)); err != nil {
			t.Errorf("%s: the connection is lost: %v", step, err)
		}
		for _, isLast := range [][2]*machine{{host, node}, {node, host}} {
			if _, _, err := connect(t, isLast[0].Keeper, isLast[1].Keeper); err != nil {
				t.Errorf("%s: %s to %s: %v", step, isLast[0].name, isLast[1].name, err)
			}
		}
	}
	out := o.mustRun("init --witness house --dir @new --trust @old/ca.crt")
	if !strings.Contains(out, "every node, host and user") {
		t.Errorf("the next step is missing:\n%s", out)
	}
	node.copyFiles("new", certs.CAFile)
	works("1, the node")
	host.copyFiles("new", certs.CAFile)
	works("1, the host")

	o.mustRun("node n1 --dir @new")
	if out := o.mustRun("host db1 --dir @new"); !strings.Contains(out, "distribute the new ca.crt everywhere before") {
		t.Errorf("the first step is missing:\n%s", out)
	}
	host.copyFiles("new/hosts/db1", certs.KeyFile, certs.CAFile, certs.CertFile)
	works("2, the host")
	node.copyFiles("new/nodes/n1", certs.KeyFile, certs.CAFile, certs.CertFile)
	works("2, the node")

	o.mustRun("trust --dir @new")
	if a, b := o.readFile("new/ca.crt"), o.readFile("new/nodes/n1/ca.crt"); !bytes.Equal(a, b) {
		t.Error("a copy of ca.crt differs from the CA's")
	}
	dialed, called, err = connect(t, host.Keeper, node.Keeper)
	if err != nil {
		t.Fatal(err)
	}
	node.copyFiles("new", certs.CAFile)
	works("3, the node")
	host.copyFiles("new/hosts/db1", certs.CAFile)
	works("3, the host")
	if _, _, err := connect(t, left.Keeper, node.Keeper); err == nil {
		t.Error("a certificate from the old CA is still accepted")
	}
	o.mustFail("init --witness garden --dir @other --trust @old/ca.crt", "belongs to witness house")
}

// TestInitWritesAllOrNothing checks that init writes no new key next to a CA whose key was moved away.
func TestInitWritesAllOrNothing(t *testing.T) {
	o := newCertFixture(t)
	o.mustRun("init --witness house --dir @ca")
	if err := os.Rename(filepath.Join(o.dir, "ca/ca.key"), filepath.Join(o.dir, "away")); err != nil {
		t.Fatal(err)
	}
	before := o.readFile("ca/ca.crt")
	o.mustFail("init --witness house --dir @ca", "ca.crt already exists")
	if got := o.listFiles("ca"); !slices.Equal(got, []string{"ca.crt", "revoked.crl"}) || !bytes.Equal(before, o.readFile("ca/ca.crt")) {
		t.Errorf("there is %q", got)
	}
	// A partial failure leaves no files.
	err := certs.CreateFiles(certs.File{Path: filepath.Join(o.dir, "a"), Content: nil, Mode: 0o600}, certs.File{Path: filepath.Join(o.dir, "none", "b"), Content: nil, Mode: 0o600})
	if _, missing := os.Stat(filepath.Join(o.dir, "a")); err == nil || missing == nil {
		t.Errorf("%v, and the first file is left", err)
	}
}

// TestRevokeWithoutFile revokes a certificate after its renewal, and by serial number.
func TestRevokeWithoutFile(t *testing.T) {
	o := newCertFixture(t)
	o.mustRun("init --witness house --dir @ca")
	o.mustRun("node n1 --dir @ca")
	var first output.CertsResult
	if err := json.Unmarshal([]byte(o.mustRun("host db1 --dir @ca -o json")), &first); err != nil || first.Serial == "" {
		t.Fatalf("%v: %+v", err, first)
	}
	thief := o.newMachine(identity.Host, "thief", "ca/hosts/db1")
	former := o.readFile("ca/hosts/db1/tls.crt")
	o.mustFail("host db1 --dir @ca", "--renew")
	o.mustRun("host db1 --dir @ca --renew")
	kept := "ca/hosts/db1/tls-" + first.Serial + ".crt"
	if !bytes.Equal(o.readFile(kept), former) {
		t.Error("the former certificate is not kept")
	}
	node := func() *identity.Keeper {
		f := func(name string) string { return filepath.Join(o.dir, "ca", name) }
		k := identitytest.Open(t, identity.Files{Cert: f("nodes/n1/tls.crt"), Key: f("nodes/n1/tls.key"), CA: f(certs.CAFile),
			Revoked: f(certs.CRLFile)}, identity.Node)
		if k.Trouble() != "" {
			t.Fatal(k.Trouble())
		}
		return k
	}
	list := o.readFile("ca/revoked.crl")
	if _, _, err := connect(t, thief.Keeper, node()); err != nil {
		t.Errorf("before: %v", err)
	}
	for _, how := range []string{"@" + kept, "--serial " + first.Serial, "--serial 0x" + strings.ToUpper(first.Serial)} {
		o.writeFile("ca/revoked.crl", list)
		o.mustRun("revoke --dir @ca " + how)
		if _, _, err := connect(t, thief.Keeper, node()); err == nil || !strings.Contains(err.Error(), "revoked") {
			t.Errorf("%s: %v", how, err)
		}
	}
	o.mustFail("revoke --dir @ca", "--serial")
	o.mustFail("revoke --dir @ca --serial xyz", "not a hexadecimal number")
}

// TestCAKeyIsPrivate checks that a CA key that others can read is rejected.
func TestCAKeyIsPrivate(t *testing.T) {
	o := newCertFixture(t)
	o.mustRun("init --witness house --dir @ca")
	if err := os.Chmod(filepath.Join(o.dir, "ca/ca.key"), 0o644); err != nil {
		t.Fatal(err)
	}
	o.mustFail("host db1 --dir @ca", "chmod 600")
}

// TestRevokedIsNamed checks that a mistyped serial number does not look like a successful revocation.
func TestRevokedIsNamed(t *testing.T) {
	o := newCertFixture(t)
	o.mustRun("init --witness house --dir @ca")
	if out := o.mustRun("show --dir @ca @ca/revoked.crl"); !strings.Contains(out, "no certificate is revoked") {
		t.Errorf("an empty list:\n%s", out)
	}
	o.mustRun("user ann --role admin --dir @ca")
	out := o.mustRun("user ann --role viewer --dir @ca --renew")
	_, revoke, found := strings.Cut(out, "witnessctl certs revoke ")
	if !found || !strings.Contains(out, "FORMER certificate, witness://house/user/admin/ann, stays valid") {
		t.Fatalf("no note that the former certificate stays valid:\n%s", out)
	}
	if out := o.mustRun("revoke " + revoke); !strings.Contains(out, "revoked witness://house/user/admin/ann") {
		t.Errorf("revoked, and not named:\n%s", out)
	}
	if out := o.mustRun("revoke --dir @ca --serial 12:34"); !strings.Contains(out, "revoked 1234: NO certificate") {
		t.Errorf("unknown serial number:\n%s", out)
	}
	var list []output.Certificate
	if err := json.Unmarshal([]byte(o.mustRun("show --dir @ca @ca/revoked.crl -o json")), &list); err != nil {
		t.Fatal(err)
	}
	if len(list) != 2 || list[0].Identity != "witness://house/user/admin/ann" || list[0].Revoked.IsZero() ||
		list[1].Serial != "1234" || list[1].Identity != "" {
		t.Errorf("the list shows %+v", list)
	}
	o.writeFile("gone.crt", o.readFile("ca/users/ann/tls-"+list[0].Serial+".crt"))
	if out := o.mustRun("show --dir @ca @gone.crt @ca/users/ann/tls.crt"); strings.Count(out, "revoked") != 1 {
		t.Errorf("output for a revoked certificate and its successor:\n%s", out)
	}
	if out := o.mustRun("show --dir @nothing @gone.crt"); strings.Contains(out, "revoked") {
		t.Errorf("shown as revoked without a revocation list:\n%s", out)
	}
	o.writeFile("revoked.crl", o.readFile("ca/revoked.crl"))
	if out := o.mustRun("show --dir @nothing @gone.crt"); !strings.Contains(out, "revoked") {
		t.Errorf("the revocation list next to a certificate is ignored:\n%s", out)
	}
}

// TestShowAllOfAFile checks that two CAs with the same name can be distinguished, also as issuers.
func TestShowAllOfAFile(t *testing.T) {
	o := newCertFixture(t)
	o.mustRun("init --witness house --dir @old")
	o.mustRun("init --witness house --dir @new --trust @old/ca.crt")
	o.mustRun("host db1 --dir @old")
	var list []output.Certificate
	if err := json.Unmarshal([]byte(o.mustRun("show @new/ca.crt @old/hosts/db1/tls.crt -o json")), &list); err != nil {
		t.Fatal(err)
	}
	if len(list) != 3 || list[0].Authority == list[1].Authority || list[1].Authority != list[2].Authority {
		t.Fatalf("got %+v", list)
	}
	if out := o.mustRun("show @new/ca.crt"); strings.Count(out, "authority witness house") != 2 ||
		!strings.Contains(out, list[1].Authority[:keyDigits]) {
		t.Errorf("got\n%s", out)
	}
	o.writeFile("cut", o.readFile("new/ca.crt")[:1000])
	o.mustFail("show @cut", "not a complete PEM")
}
