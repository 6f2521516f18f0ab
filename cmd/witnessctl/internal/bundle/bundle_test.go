package bundle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
)

func fixed(name, content string) Source {
	return Source{name, func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, content)
		return err
	}}
}

// expectClean checks that nothing PLANTED is left, and that the texts in kept are.
func expectClean(t *testing.T, files []File, kept ...string) {
	t.Helper()
	var all strings.Builder
	for _, f := range files {
		all.WriteString(f.Problem + "\n" + string(f.content))
	}
	if strings.Contains(all.String(), "PLANTED") {
		t.Errorf("a secret is left:\n%.2000s", &all)
	}
	for _, text := range kept {
		if !strings.Contains(all.String(), text) {
			t.Errorf("%q is missing:\n%.2000s", text, &all)
		}
	}
}

func TestSecretsInText(t *testing.T) {
	for _, secret := range []string{
		"-----BEGIN EC PRIVATE KEY-----\nPLANTED\n-----END EC PRIVATE KEY-----",
		"cluster,db1,w1:7401,wt1.id.PLANTED.hash", "whsec_PLANTED", "AGE-SECRET-KEY-1PLANTED",
		`Post "https://hooks.example/T1/PLANTED": EOF`, "postgres://app:a@PLANTED@db1/sales",
		"host=db1 password='a b PLANTED'", "AWS_SECRET_ACCESS_KEY=PLANTED", "Authorization: Basic PLANTED",
		`{"password":"PLANTED"}`, "ALTER ROLE x PASSWORD 'PLANTED'", "CREATE USER x IDENTIFIED BY 'PLANTED'",
		"archive_command = upload -k PLANTED %p", "app.jwt = PLANTED", `{"name":"app.jwt","value":"PLANTED"}`,
		`parameter "archive_command" changed to "PLANTED"`, `invalid value for parameter "app.jwt": "PLANTED"`,
		`with login rule host all all all ldap ldapbindpasswd="PLANTED"`, "radiussecrets=PLANTED",
		"Duplicate entry 'O'PLANTED' for key 'PRIMARY'", "on query. Query: 'UPDATE t SET a = 'PLANTED''",
		"Incorrect integer value: 'PLANTED' for column a", "Key (email)=(PLANTED) already exists",
		"Failing row contains (1, PLANTED)", "The duplicate key value is (PLANTED).", "STATEMENT:  select 'PLANTED'",
		`msg="hook done" took=1s detail=PLANTED`, "exit status 1: PLANTED",
		`kind=HOOK_FAILED cause="hook /bin/page on db1 failed after 5s: PLANTED"`,
	} {
		text := "db1 failed: " + secret
		quoted, _ := json.Marshal(text)
		for _, s := range []Source{
			fixed("plain.txt", text), fixed("log.txt", "error="+strconv.Quote(text)), fixed("a.json", string(quoted)),
			{"failed.txt", func(context.Context, io.Writer) error { return errors.New(text) }},
		} {
			expectClean(t, Collect(t.Context(), []Source{s}), "db1 failed: ")
		}
	}
}

func TestHarmlessTextIsKept(t *testing.T) {
	const text = `msg="promoted" pair=sales epoch=8 error="dial tcp 10.0.0.2:7401: context deadline exceeded"
password authentication failed for user "replicator"; wal_level = replica; password_file: /etc/witnessd/repl`
	expectClean(t, Collect(t.Context(), []Source{fixed("log.txt", text)}), text)
}

func TestSecretsInJSON(t *testing.T) {
	expectClean(t, Collect(t.Context(), []Source{fixed("a.json", `
		[{"name": "archive_command", "value": "PLANTED"}, {"name": "work_mem", "value": "64MB"}]
		{"hooks": [{"command": "/bin/page", "detail": "PLANTED"}], "program": {"program": "patch", "detail": "PLANTED"}}
		{"kind": "HOOK_FAILED", "cause": "hook /bin/page failed: PLANTED"}
		{"program": "patch", "steps": [{"host": "db1", "detail": "PLANTED"}]}
		{"reason": "EXPOSED", "detail": "no mirror"}`)}), "64MB", "/bin/page", "no mirror")
}

func TestSecretsInConfiguration(t *testing.T) {
	passfile := filepath.Join(t.TempDir(), "pgpass")
	if err := os.WriteFile(passfile, []byte(`*:*:*:repl:PLANTED\:"1`+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	expectClean(t, Collect(t.Context(), []Source{
		fixed("log.txt", `rejected "PLANTED:\"1", PLANTED-2 and /PLANTED-3`),
		fixed("config.yaml", `host: db1 # PLANTED
pasword: PLANTED
webhooks: [{name: pager, url: "https://hooks.example/PLANTED-3"}]
hooks:
  - command: [/bin/page, PLANTED-2]
postgres:
  replication_passfile: `+passfile+`
  clone_command: |
    restore
    PLANTED
  settings: {work_mem: 64MB, archive_command: PLANTED, app.jwt: PLANTED}
  environment: {key: PLANTED}
`)}), "host: db1", "name: pager", "work_mem: 64MB", "pgpass", "rejected")
}

func TestUnusableFilesAreListed(t *testing.T) {
	var nested strings.Builder
	nested.WriteString("a0: &a0 [PLANTED]\n")
	for i := range 18 {
		fmt.Fprintf(&nested, "a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for problem, s := range map[string]Source{
		"not valid YAML":    fixed("a.yaml", "url: [PLANTED\n"),
		"too many values":   fixed("a.yaml", nested.String()),
		"larger than 2 MiB": fixed("a.yaml", strings.Repeat("- PLANTED\n", maxTextSize/9)),
		"not valid JSON":    fixed("a.json", `{"a": "PLANTED`),
		"last 2 MiB":        fixed("a.txt", "password="+strings.Repeat("x", maxTextSize)+"PLANTED\nthe end\n"),
	} {
		expectClean(t, Collect(t.Context(), []Source{s}), problem)
	}
}

func TestHungSourceIsAbandoned(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		disk := make(chan error)
		defer close(disk)
		hung := Source{"hung.txt", func(context.Context, io.Writer) error { return <-disk }}
		const want = "not collected: it did not finish in time\n  hung.txt\ncollected\n  fine.txt\n"
		if got := Summarize(Collect(ctx, []Source{hung, fixed("fine.txt", "fine")})); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	})
}
