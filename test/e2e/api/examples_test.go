package api

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// workspace is a user's directory with a CA, the programs and a running node.
type workspace struct {
	dir, bin, api string
	page          lab.ManualPage
}

// TestFirstCall runs the page's examples against a node whose certificate witnessctl has issued. The
// standard clients must also reject an address that is not in the certificate: that proves that they verify it.
func TestFirstCall(t *testing.T) {
	w := newWorkspace(t)
	w.configureNode(t)
	module, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	setup := w.block(t, "A first call", "sh")
	user := w.mustRun(t, "{\n"+setup+"\n} >/dev/null; echo \"$WITNESS_TLS\"")
	t.Setenv("WITNESS_TLS", strings.TrimSpace(user))
	w.mustRun(t, "cp -r '"+module+"/proto' .\n"+w.block(t, "Python", "sh"))

	_, port, _ := strings.Cut(w.api, ":")
	byName, byIP := "localhost:"+port, w.api
	w.write(t, "first.py", w.block(t, "Python", "python"))
	clients := map[string]string{"grpcurl": w.block(t, "grpcurl", "sh"), "Python": "/usr/bin/python3 first.py"}
	expect := func(address string, accepted bool) {
		t.Helper()
		t.Setenv("WITNESS_ENDPOINTS", address)
		for name, script := range clients {
			out, err := w.run(t, script)
			rejected := strings.Contains(out, "x509: certificate is") || strings.Contains(out, "is not in peer certificate")
			if accepted && (err != nil || !strings.Contains(out, "sales")) || !accepted && (err == nil || !rejected) {
				t.Errorf("%s at %s: got %v, want accepted = %v\n%s", name, address, err, accepted, out)
			}
		}
	}

	stop := w.startNode(t, "witnessctl certs node n1 --address 127.0.0.1")
	w.mustRun(t, "witnessctl --tls witness-ca/users/admin --timeout 1m -e "+w.api+" pair create sales --host db1=main --host db2=main")
	expect(byIP, true)
	expect(byName, false)

	// Package client verifies the node's identity, so it also works at an address that the certificate lacks.
	w.write(t, "first.go", w.block(t, "Go", "go"))
	t.Setenv("WITNESS_ENDPOINTS", byName)
	if out := w.mustRun(t, "go run -C '"+module+"' \"$PWD/first.go\""); !strings.HasPrefix(out, "sales ") {
		t.Errorf("Go printed %q, want the pair sales", out)
	}

	stop()
	renew := strings.NewReplacer("witness1.example.org", "localhost").Replace(w.block(t, "Node certificates", "sh"))
	w.startNode(t, renew)
	expect(byName, true)
	expect(byIP, false)
}

func newWorkspace(t *testing.T) *workspace {
	need.Program(t, "protoc")
	need.Program(t, "grpc_python_plugin")
	grpcurl := need.Program(t, "grpcurl")
	page, err := lab.ReadManual(pagePath)
	if err != nil {
		t.Fatal(err)
	}
	w := &workspace{dir: t.TempDir(), bin: t.TempDir(), page: page}
	if err := lab.Build(t.Context(), w.bin, "./cmd/witnessd", "./cmd/witnessctl"); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(grpcurl, filepath.Join(w.bin, "grpcurl")); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *workspace) configureNode(t *testing.T) {
	free, err := testenv.FreeAddresses(3)
	if err != nil {
		t.Fatal(err)
	}
	w.api = free[0]
	w.write(t, "witnessd.yaml", fmt.Sprintf(`node: n1
data_dir: %[1]s/data
tls: {cert: %[1]s/witness-ca/nodes/n1/tls.crt, key: %[1]s/witness-ca/nodes/n1/tls.key, ca: %[1]s/witness-ca/ca.crt}
api: {listen: %[2]q}
raft: {listen: %[3]q}
http: {listen: %[4]q}
nodes: [{id: n1, api: %[2]q, raft: %[3]q}]
`, w.dir, free[0], free[1], free[2]))
	w.mustRun(t, "witnessctl certs init --witness house; witnessctl certs user admin --role admin")
}

// startNode issues the node's certificate with a command, starts the node, and waits until it serves.
func (w *workspace) startNode(t *testing.T, issue string) (stop func()) {
	w.mustRun(t, issue)
	node := exec.Command(filepath.Join(w.bin, "witnessd"), "run", "--config", filepath.Join(w.dir, "witnessd.yaml"))
	node.Stderr = t.Output()
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	stop = func() { _, _ = node.Process.Kill(), node.Wait() }
	t.Cleanup(stop)
	w.mustRun(t, "witnessctl --tls witness-ca/users/admin --timeout 1m -e "+w.api+" pair list")
	return stop
}

func (w *workspace) block(t *testing.T, heading, language string) string {
	t.Helper()
	block, err := w.page.Block(heading, language)
	if err != nil {
		t.Fatal(err)
	}
	return block
}

func (w *workspace) write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (w *workspace) run(t *testing.T, script string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = w.dir
	// gRPC clients would send calls for the node to a proxy that the environment names.
	cmd.Env = append(cmd.Environ(), "PATH="+w.bin+":"+os.Getenv("PATH"), "no_grpc_proxy=localhost,127.0.0.1")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (w *workspace) mustRun(t *testing.T, script string) string {
	t.Helper()
	out, err := w.run(t, script)
	if err != nil {
		t.Fatalf("%s\n%v (make tools installs what the examples need)\n%s", script, err, out)
	}
	return out
}
