package secrets

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

// holders are the files that are meant to contain secrets.
var holders = []string{
	"webhook.secret", "passfile", "tls.key", "ca.key", "broken.secret", "token", "half.token", "backup.identity",
}

// TestNoSecretLeaks runs three nodes with a webhook and a pair of PostgreSQL hosts with a password for
// replication, lets logins fail, collects all output, enrolls a host, restores an encrypted backup, and then
// looks for every secret everywhere.
func TestNoSecretLeaks(t *testing.T) {
	postgrestest.Require(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	f, err := lab.Start(ctx, lab.Options{Engine: "postgres", Verbose: true})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	r := newRun(t, f)
	if err := r.secrets.AddKeys(f.Dir()); err != nil {
		t.Fatal(err)
	}
	a, b := r.newHost("a"), r.newHost("b")
	if err := r.secrets.AddKeys(f.Dir()); err != nil { // those of the hosts
		t.Fatal(err)
	}
	once := r.prepareOnetime(ctx)
	watch := r.secrets.Watch(ctx)
	r.nodesWithWebhook()
	r.pairWithPassword(ctx, a, b)
	r.collectOutput(ctx, a, b)
	r.enroll(ctx, once)
	r.restore(ctx, once)
	r.failToLogIn(ctx)
	r.waitFor(ctx, "a webhook call succeeds", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.calls > refused
	})

	found, programs := watch.Found()
	for _, p := range []string{"witnessd", "witness-agent", "witnessctl", "postgres", "pg_basebackup"} {
		if !slices.Contains(programs, p) {
			t.Errorf("program %s was never seen running, so the scan is incomplete", p)
		}
	}
	files, err := r.secrets.Below(f.Dir(), func(path string) bool {
		return path == filepath.Join(f.Dir(), "bin") || slices.Contains(holders, filepath.Base(path))
	})
	if err != nil {
		t.Error(err)
	}
	for _, leak := range slices.Concat(found, files, r.findLeaks()) {
		t.Error(leak)
	}
}

// run is a fleet, its secrets, and all collected output.
type run struct {
	t       *testing.T
	fleet   *lab.Fleet
	secrets Secrets

	password, wrong string // of the replication role
	webhook         string // whsec_ and base64
	receiver        *httptest.Server

	mu      sync.Mutex
	printed map[string][]byte // by source
	calls   int
}

func newRun(t *testing.T, f *lab.Fleet) *run {
	key := []byte(rand.Text() + rand.Text()[:6])
	r := &run{
		t: t, fleet: f, secrets: Secrets{}, printed: map[string][]byte{},
		password: "right-" + rand.Text(), wrong: "wrong-" + rand.Text(),
		webhook: base64.StdEncoding.EncodeToString(key),
	}
	err := errors.Join(r.secrets.Add("password", []byte(r.password)), r.secrets.Add("wrong password", []byte(r.wrong)),
		r.secrets.Add("webhook's key", key))
	if err != nil {
		t.Fatal(err)
	}
	r.receiver = httptest.NewServer(http.HandlerFunc(r.handleWebhook))
	t.Cleanup(r.receiver.Close)
	return r
}

// refused is how many calls of the webhook fail.
const refused = 2

// handleWebhook refuses the first calls, so that the sender has something to log.
func (r *run) handleWebhook(w http.ResponseWriter, q *http.Request) {
	body, _ := io.ReadAll(q.Body)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls++
	r.printed["webhook"] = append(fmt.Append(r.printed["webhook"], q.URL, q.Header), body...)
	if r.calls <= refused {
		http.Error(w, "not now", http.StatusInternalServerError)
	}
}

// findLeaks searches all collected output.
func (r *run) findLeaks() (found []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for what, text := range r.printed {
		for _, secret := range r.secrets.In(text) {
			found = append(found, secret+" is printed by "+what)
		}
	}
	return found
}

func (r *run) recordOutput(what string, text []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.printed[what] = append(r.printed[what], text...)
}

func (r *run) path(names ...string) string {
	return filepath.Join(append([]string{r.fleet.Dir()}, names...)...)
}

// writeFile creates a file with a secret.
func (r *run) writeFile(path, text string) string {
	r.t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
	return path
}

// nodesWithWebhook gives every node a webhook, and starts it again with that.
func (r *run) nodesWithWebhook() {
	r.t.Helper()
	secret := r.writeFile(r.path("webhook.secret"), "whsec_"+r.webhook+"\n")
	section := fmt.Sprintf("webhooks:\n  - {name: pager, url: %q, secret_file: %s}\n", r.receiver.URL, secret)
	for _, n := range r.fleet.Nodes {
		r.editFile(r.path(n.ID, "witnessd.yaml"), func(text string) string { return text + section })
		n.Stop()
		if err := n.Start(); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *run) editFile(path string, change func(string) string) {
	r.t.Helper()
	r.writeFile(path, change(r.readFile(path)))
}

// newHost creates a host whose replication needs a password, and has the wrong one.
func (r *run) newHost(name string) *lab.Host {
	r.t.Helper()
	h, err := r.fleet.NewHost(name)
	if err != nil {
		r.t.Fatal(err)
	}
	r.writePassfile(h, r.wrong)
	if err := h.AddEngineConfig("replication_passfile: " + r.path(name, "passfile")); err != nil {
		r.t.Fatal(err)
	}
	return h
}

func (r *run) writePassfile(h *lab.Host, password string) {
	r.t.Helper()
	path := r.writeFile(r.path(h.Name, "passfile"), "*:*:*:witness_replication:"+password+"\n")
	if os.Getuid() != 0 {
		return
	}
	owner, err := user.Lookup(postgrestest.OSUser())
	if err != nil {
		r.t.Fatal(err)
	}
	uid, err := strconv.Atoi(owner.Uid)
	if err != nil {
		r.t.Fatal(err)
	}
	if err := os.Chown(path, uid, -1); err != nil {
		r.t.Fatal(err)
	}
}

// pairWithPassword creates a pair whose mirror cannot log in at first, and then can.
func (r *run) pairWithPassword(ctx context.Context, a, b *lab.Host) {
	r.t.Helper()
	if err := a.Initialize(ctx); err != nil {
		r.t.Fatal(err)
	}
	// Into the same file, whose owner is the database's user.
	r.editFile(r.path(a.Name, "pg", "data", "pg_hba.conf"), func(rules string) string {
		return "host all,replication witness_replication all scram-sha-256\n" + rules
	})
	if err := errors.Join(a.Start(), b.Start()); err != nil {
		r.t.Fatal(err)
	}
	r.waitFor(ctx, "the pair is created", func() bool {
		_, err := r.fleet.Ctl(ctx, "pair", "create", "sales", "--host", "a=db", "--host", "b=db", "--primary", "a")
		return err == nil
	})
	r.waitFor(ctx, "a serves", func() bool { return a.Probe("/primary") })
	r.waitFor(ctx, "the role has a password", func() bool {
		c, err := a.Session(ctx)
		if err != nil {
			return false
		}
		defer c.Close(ctx)
		// An administrator who sends a plain-text password first disables the logging of failed statements.
		_, err = c.Exec(ctx, "set log_min_error_statement to panic").ReadAll()
		if err == nil {
			_, err = c.Exec(ctx, fmt.Sprintf("alter role witness_replication password '%s'", r.password)).ReadAll()
		}
		return err == nil
	})
	r.waitFor(ctx, "a login fails", func() bool {
		return strings.Contains(b.Logs(1000), "password authentication failed")
	})
	r.writePassfile(a, r.password)
	r.writePassfile(b, r.password)
	if _, err := r.fleet.WaitArmed(ctx, time.Minute, "sales"); err != nil {
		r.t.Fatalf("%v\n%s", err, b.Logs(20))
	}
}

func (r *run) waitFor(ctx context.Context, what string, done func() bool) {
	r.t.Helper()
	if !testenv.Eventually(ctx, 4*time.Minute, done) {
		r.t.Fatalf("timed out waiting for: %s", what)
	}
}

// collectOutput records the output of the commands and HTTP endpoints.
func (r *run) collectOutput(ctx context.Context, a, b *lab.Host) {
	r.t.Helper()
	for _, line := range []string{
		"pair list", "pair show sales", "pair show sales -o json", "pair explain sales", "pair explain sales -o yaml",
		"events", "events -o json", "status", "status -o json", "snapshot " + r.path("backup"),
		"pair switchover sales --reason test", "procedure show sales", "pair set sales --mode manual --reason test",
		"pair show sales --verbose", "pair show nonsense", "version",
	} {
		out, _ := r.fleet.Ctl(ctx, strings.Fields(line)...)
		r.recordOutput("witnessctl "+line, []byte(out))
	}
	if text := r.printed["witnessctl pair show sales"]; !bytes.Contains(text, []byte("sales")) {
		r.t.Errorf("pair show printed %s", text)
	}
	for _, n := range r.fleet.Nodes {
		r.runCommand(ctx, "witnessd", "config", "check", "--config", r.path(n.ID, "witnessd.yaml"))
		r.get(ctx, n.HTTP, "metrics", "healthz")
	}
	for _, h := range []*lab.Host{a, b} {
		config := r.path(h.Name, "witness-agent.yaml")
		r.runCommand(ctx, "witness-agent", "config", "check", "--config", config)
		r.runCommand(ctx, "witness-agent", "doctor", "--config", config)
		r.get(ctx, h.HTTP, "metrics", "primary", "mirror", "health")
	}
}

// runCommand runs a program, whether it succeeds or not.
func (r *run) runCommand(ctx context.Context, program string, args ...string) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, r.path("bin", program), args...).CombinedOutput()
	if len(out) == 0 && err != nil {
		r.t.Errorf("%s %q: %v", program, args, err)
	}
	r.recordOutput(program+" "+strings.Join(args, " "), out)
}

func (r *run) get(ctx context.Context, address string, names ...string) {
	r.t.Helper()
	for _, name := range names {
		q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/"+name, nil)
		if err != nil {
			r.t.Fatal(err)
		}
		answer, err := http.DefaultClient.Do(q)
		if err != nil {
			r.t.Errorf("get %s of %s: %v", name, address, err)
			continue
		}
		text, err := io.ReadAll(answer.Body)
		if err = errors.Join(err, answer.Body.Close()); err != nil || len(text) == 0 {
			r.t.Errorf("get %s of %s: %d bytes, %v", name, address, len(text), err)
		}
		r.recordOutput(address+"/"+name, text)
	}
}

// failToLogIn gives programs malformed secrets, which their errors must not repeat.
func (r *run) failToLogIn(ctx context.Context) {
	r.t.Helper()
	endpoint := r.fleet.Nodes[0].API
	r.runCommand(ctx, "witnessctl", "--insecure", "--timeout", "1s", "--endpoint", endpoint, "pair", "list")
	r.runCommand(ctx, "witnessctl", "--tls", r.path("none"), "--endpoint", endpoint, "pair", "list")
	keys, err := filepath.Glob(r.path("tls", "*", "*", "tls.key"))
	if err != nil || len(keys) < 2 {
		r.t.Fatalf("keys %v, %v", keys, err)
	}
	for name, change := range map[string]func(string) string{
		"cut":       func(key string) string { return key[:len(key)*2/3] },
		"garbled":   func(key string) string { return strings.Replace(key, "M", "!", 1) },
		"unframed":  func(key string) string { return strings.Join(strings.Split(key, "\n")[1:], "\n") },
		"of others": func(string) string { return r.readFile(keys[len(keys)-1]) },
	} {
		dir := r.path("tls-" + strings.Fields(name)[0])
		if err := os.CopyFS(dir, os.DirFS(filepath.Dir(keys[0]))); err != nil {
			r.t.Fatal(err)
		}
		if err := os.Chmod(filepath.Join(dir, "tls.key"), 0o600); err != nil {
			r.t.Fatal(err)
		}
		r.editFile(filepath.Join(dir, "tls.key"), change)
		r.runCommand(ctx, "witnessctl", "--tls", dir, "--endpoint", endpoint, "pair", "list")
	}
	for _, text := range []string{"whsec_" + r.webhook + "!", "whsec_" + r.webhook[:20], r.webhook + "\nwhsec_"} {
		secret := r.writeFile(r.path("broken.secret"), text)
		config := r.writeFile(r.path("broken.yaml"), fmt.Sprintf("node: wx\ndata_dir: %s\n"+
			"raft: {listen: \"127.0.0.1:0\", advertise: \"127.0.0.1:1\"}\n"+
			"api: {listen: \"127.0.0.1:0\", advertise: \"127.0.0.1:2\"}\nhttp: {listen: \"\"}\n"+
			"webhooks:\n  - {name: pager, url: %q, secret_file: %s}\n", r.path("broken"), r.receiver.URL, secret))
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		r.runCommand(ctx, "witnessd", "run", "--insecure", "--config", config)
		cancel()
	}
}

func (r *run) readFile(path string) string {
	r.t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		r.t.Fatal(err)
	}
	return string(raw)
}
