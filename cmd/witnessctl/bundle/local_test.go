package bundle

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/witnessd/witnessd/internal/agentfile"
)

func TestSecretsInConfiguration(t *testing.T) {
	got, err := Machine{Filter: NewFilter(true)}.filterConfig([]byte(`host: db1 # PLANTED
pasword: PLANTED
place: {site: north}
witness: {endpoints: ["w1:7401", "user:PLANTED@w2:7401"]}
tls: {key: "-----BEGIN\nPLANTED", ca: /etc/ca.crt}
fencing: /bin/fence PLANTED
webhooks: [{name: pager, url: "https://hooks.example/PLANTED"}, PLANTED]
hooks: [{command: [/bin/page, PLANTED], timeout: 5s}]
programs: {patch: {command: [PLANTED], timeout: 9m}}
instances:
  - postgres:
      rejoin: {clone_command: PLANTED, keep_diverged: 2}
      replication_tls: {sslmode: verify-full, sslpassword: PLANTED}
      settings: {work_mem: 64MB, archive_command: PLANTED, app.name: PLANTED, a=PLANTED: x}
      environment: {PLANTED: x, host: PLANTED}
`))
	if err != nil {
		t.Fatal(err)
	}
	expectClean(t, string(got), "host: db1", "pasword: REDACTED", "site: north", "w1:7401", "/etc/ca.crt", "name: pager",
		"timeout: 5s", "timeout: 9m", "keep_diverged: 2", "verify-full", "work_mem: 64MB", "archive_command: REDACTED")
}

// TestExampleKeysAreListed fails for a new key until someone has decided whether it is harmless.
func TestExampleKeysAreListed(t *testing.T) {
	files, _ := filepath.Glob("../../../deploy/config/witness-agent*.yaml")
	if len(files) == 0 {
		t.Fatal("found no example configurations")
	}
	m := Machine{Filter: NewFilter(false)}
	for _, file := range append(files, "../../../deploy/config/witnessd.yaml") {
		raw, err := os.ReadFile(file)
		if err == nil {
			_, err = m.filterConfig(raw)
		}
		if err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
	for name := range m.Filter.omitted {
		if m.Filter.config[name] != secret && !strings.HasPrefix(name, "settings.") {
			t.Errorf("%s is left out; add it to configAllowlist", name)
		}
	}
}

func TestSecretsInJournal(t *testing.T) {
	var own bytes.Buffer
	for _, h := range []slog.Handler{slog.NewTextHandler(&own, nil), slog.NewJSONHandler(&own, nil)} {
		log := slog.New(h)
		log.Info("fencing command output", "host", "db1", "output", "+ ipmitool -P PLANTED")
		log.Error("webhook delivery failed", "error", `Cannot POST /PLANTED" host="PLANTED`+"\nhost=PLANTED", "status", 404)
		log.Error("pair event", "kind", "HOOK_FAILED", "cause", "PLANTED: exit status 7")
		log.Info("pair event", "kind", "ARMED", "cause", "db2 is synchronized; armed")
		log.Error(`unsolicited response received on idle HTTP channel starting with "PLANTED"`)
		log.Warn("refused", "reason", "PLANTED", "cause", "PLANTED", "detail", []string{"PLANTED"})
	}
	const prefix = "2026-11-23T12:00:00.000001+0000 w1 "
	journal := own.String() + strings.ReplaceAll("\n"+strings.TrimSpace(own.String()), "\n", "\n"+prefix+"witnessd[7]: ") + `
` + prefix + `systemd[1]: witnessd.service: Main process exited, code=killed, status=9/KILL PLANTED
` + prefix + `PLANTED[8]: time=now level=INFO msg=PLANTED
` + prefix + `witnessd[8]: STATEMENT: ALTER ROLE app PASSWORD 'PLANTED'
` + prefix + `witnessd[7]: 	github.com/witnessd/witnessd/raftstore/disk.go:12 +0x1c PLANTED
                       time=now level=INFO msg=PLANTED
host=PLANTED pair=PLANTED node=PLANTED
time=now level=INFO msg=cut error="PLANTED
time=now level=INFO msg=joined PLANTED host=db1
{"time":"now","level":"INFO","msg":"cut","error":"PLANTED
`
	expectClean(t, string(NewFilter(false).filterJournal("witnessd", []byte(journal))),
		prefix+"witnessd[7]: time=", `msg="fencing command output" host=db1 output="REDACTED"`, `"error":"REDACTED","status":404`,
		`cause="REDACTED (exit status 7)"`, `"cause":"db2 is synchronized; armed"`, "code=killed, status=9", "raftstore/disk.go:12")
	if got := NewFilter(true).filterJournal("witnessd", own.Bytes()); !bytes.Equal(got, own.Bytes()) {
		t.Errorf("with the output included, the journal became\n%s", got)
	}
}

// TestSecretsOnHost plants a secret in each source of a database host, and finds it only if it was asked for.
func TestSecretsOnHost(t *testing.T) {
	t.Chdir(t.TempDir())
	config, _ := yaml.Marshal(map[string]any{"run_dir": ".", "instances": []any{
		map[string]any{"postgres": map[string]any{"data_dir": "main"}},
		map[string]any{"mariadb": map[string]any{"log_file": "link.log"}},
	}})
	err := errors.Join(os.WriteFile("agent.yaml", config, 0o600), os.WriteFile("main.log", []byte("PLANTED-log"), 0o600),
		os.WriteFile("other", []byte("PLANTED-link"), 0o600), os.Symlink("other", "link.log"))
	agent, errListen := net.Listen("unix", agentfile.StatusSocket("."))
	if err := errors.Join(err, errListen); err != nil {
		t.Fatal(err)
	}
	defer agent.Close()
	go func() {
		for conn, err := agent.Accept(); err == nil; conn, err = agent.Accept() {
			_ = json.NewDecoder(conn).Decode(new(agentfile.StatusRequest))
			_ = json.NewEncoder(conn).Encode(agentfile.StatusReport{Host: "db1", Problems: []string{"PLANTED"},
				Instances: []agentfile.StatusInstance{{Pair: "sales", Error: "PLANTED-status", Progress: "PLANTED", Blocker: "PLANTED", Warning: "PLANTED"}}})
			_ = conn.Close()
		}
	}()
	m := Machine{AgentConfig: "agent.yaml", NodeConfig: "none", Filter: NewFilter(false)}
	m.Run = func(_ context.Context, w io.Writer, command ...string) (err error) {
		if command[1] != "doctor" {
			return errors.New("PLANTED-stderr: permission denied")
		}
		_, err = io.WriteString(w, `[{"check": "main: login", "result": "bad", "detail": "PLANTED-doctor", "do": "PLANTED"}]`)
		return err
	}
	expectClean(t, collectText(t, m.Sources()...), "Pair: sales", "main: login", "result: bad", "permission denied",
		"--include-database-log")

	m.Filter, m.IncludeDatabaseLog = NewFilter(true), true
	got := collectText(t, m.Sources()...)
	for text, want := range map[string]bool{"status": true, "doctor": true, "stderr": true, "log": true, "link": false} {
		if strings.Contains(got, "PLANTED-"+text) != want {
			t.Errorf("on request, PLANTED-%s should be there: %v\n%s", text, want, got)
		}
	}
}
