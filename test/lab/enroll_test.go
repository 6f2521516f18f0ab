package lab

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestEnroll enrolls hosts with the real binaries. A token works only once, on its host and at its witness, and
// an enrolled agent renews its own certificate.
func TestEnroll(t *testing.T) {
	need.Time(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	f, err := Start(ctx, Options{Engine: "demo"})
	must(t, err)
	defer f.Close()
	if _, err := f.Leader(ctx); err != nil {
		t.Fatal(err)
	}
	h := &Host{Name: "fresh", dir: filepath.Join(f.dir, "fresh"), fleet: f, FenceLevel: "auto"}
	must(t, h.assignAddresses())
	token := func(host string) string {
		t.Helper()
		for { // until every node has reported support for tokens
			out, err := f.Ctl(ctx, "token", "create", "--host", host)
			if err == nil {
				lines := strings.Split(strings.TrimSpace(out), "\n")
				return lines[len(lines)-1]
			}
			if ctx.Err() != nil || !strings.Contains(out, "NODE_BEHIND") {
				t.Fatalf("%v: %s", err, out)
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	config := filepath.Join(f.dir, "fresh.yaml")
	tls := filepath.Join(f.dir, "fresh-tls")
	text := "host: fresh\nstate_dir: " + filepath.Join(f.dir, "fresh-state") + "\nrun_dir: " +
		filepath.Join(f.dir, "fresh-run") + "\nwitness:\n  endpoints: [" + strings.Join(f.Endpoints(), ", ") + "]\n" +
		"tls: {cert: " + tls + "/tls.crt, key: " + tls + "/tls.key, ca: " + tls + "/ca.crt}\n" +
		"link: {listen: \"127.0.0.1:0\", advertise: \"127.0.0.1:1\"}\nhttp: {listen: \"" + h.HTTP + "\"}\n" +
		"instances: [{name: db, engine: demo, demo: {program: " + filepath.Join(f.bin, "demodb") + ", data_dir: " +
		filepath.Join(f.dir, "fresh-data") + ", listen: \"127.0.0.1:2\"}}]\n"
	must(t, os.WriteFile(config, []byte(text), 0o600))
	enroll := func(token string) (string, error) {
		cmd := exec.CommandContext(ctx, filepath.Join(f.bin, "witness-agent"), "enroll", "--config", config)
		cmd.Stdin = strings.NewReader(token + "\n")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	other, good := token("other"), token("fresh")
	stranger := good[:len(good)-8] + "AAAAAAAA" // another CA
	for _, bad := range []struct{ what, token, want string }{
		{"no token", "", "token is incomplete"},
		{"half a token", good[:len(good)/2], "token is incomplete"},
		{"another host's token", other, "TOKEN_WRONG_HOST"},
		{"a token for another witness", stranger, "another CA"},
	} {
		out, err := enroll(bad.token)
		if err == nil || !strings.Contains(out, bad.want) {
			t.Errorf("%s: %v: %s", bad.what, err, out)
		}
		if left, _ := filepath.Glob(tls + "/*"); len(left) > 0 {
			t.Errorf("%s: %v is left behind", bad.what, left)
		}
	}
	if out, err := enroll(good); err != nil || !strings.Contains(out, "witness://fleet/host/fresh") {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := enroll(other); err == nil || !strings.Contains(out, "already exists") {
		t.Errorf("enrolled twice: %v: %s", err, out)
	}
	// The documented procedure for a new key keeps the CA certificate.
	must(t, errors.Join(os.Remove(tls+"/tls.crt"), os.Remove(tls+"/tls.key")))
	if out, err := enroll(token("fresh")); err != nil || !strings.Contains(out, "witness://fleet/host/fresh") {
		t.Errorf("enrolled again for a new key: %v: %s", err, out)
	}
	must(t, os.RemoveAll(tls))
	if out, err := enroll(good); err == nil || !strings.Contains(out, "TOKEN_UNKNOWN") {
		t.Errorf("a used token: %v: %s", err, out)
	}
	out, err := f.Ctl(ctx, "events", "--limit", "100", "-o", "json")
	secret := strings.Split(good, ".")[2]
	if err != nil || !strings.Contains(out, `"call":"Enroll"`) || strings.Contains(out, secret) {
		t.Errorf("events: %v: %s", err, out)
	}
	if out, err := f.Ctl(ctx, "token", "list"); err != nil || !strings.Contains(out, "other") || strings.Contains(out, "fresh") {
		t.Errorf("tokens: %v: %s", err, out)
	}
	f.checkRenewal(ctx, t, h, config, tls)
	checkAlerts(ctx, t, append(f.raiseWarning(ctx, t), h.HTTP)...)
}

// checkRenewal starts the agent with a certificate that is past two thirds of its lifetime.
func (f *Fleet) checkRenewal(ctx context.Context, t *testing.T, h *Host, config, tls string) {
	t.Helper()
	files, err := f.certs.issueAt(identity.Identity{Kind: identity.Host, Name: "fresh"}, time.Now().Add(-20*time.Hour))
	must(t, err)
	must(t, os.CopyFS(tls, os.DirFS(filepath.Dir(files.Cert))))
	must(t, os.Chmod(filepath.Join(tls, "tls.key"), 0o600))
	before := readExpiry(t, filepath.Join(tls, "tls.crt"))
	log := filepath.Join(f.dir, "fresh.log")
	p, err := f.startService(h.Name, program{log: log, path: filepath.Join(f.bin, "witness-agent"), args: []string{"run", "--config", config}}, nil)
	must(t, err)
	f.killOnClose(p)
	if !testenv.Eventually(ctx, waitTimeout, func() bool { return readExpiry(t, tls+"/tls.crt").After(before.Add(24 * time.Hour)) }) {
		t.Fatalf("the certificate is not renewed; the log of %s ends:\n%s", h.Name, tailFile(log, 20))
	}
}

func readExpiry(t *testing.T, path string) time.Time {
	t.Helper()
	raw, err := os.ReadFile(path)
	must(t, err)
	block, _ := pem.Decode(raw)
	cert, err := x509.ParseCertificate(block.Bytes)
	must(t, err)
	return cert.NotAfter
}
