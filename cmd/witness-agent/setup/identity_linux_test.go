package setup

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// issue writes an identity that is valid for a day from the given time.
func issue(t *testing.T, dir string, kind identity.Kind, name string, from time.Time) {
	t.Helper()
	ca, key := must(authority.New("house", from, 1000*time.Hour)), must(authority.NewKey())
	cert := must(ca.Sign(key.Public(), identity.Identity{Witness: "house", Kind: kind, Name: name}, from, 24*time.Hour))
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/tls.crt", cert, 0o600),
		os.WriteFile(dir+"/tls.key", must(authority.KeyPEM(key)), 0o600),
		os.WriteFile(dir+"/ca.crt", ca.CertPEM(), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestSetupSelectsTLSDir(t *testing.T) {
	for _, tt := range []struct {
		dir     string
		kind    identity.Kind
		wantOwn bool
	}{{"tls", identity.Node, true}, {"tls", identity.Host, false}, {"agent-tls", identity.Host, true}} {
		for _, data := range []string{"/pg/main", "/var/lib/mysql"} {
			s, _ := newSetup(t, "", "/pg/main")
			besideMariaDB(s)
			s.witness, s.dataDir = []string{"w1"}, data
			issue(t, filepath.Join(string(s.sharedDir), tt.dir), tt.kind, "db1", time.Now())
			want := config.Default().TLS
			if own := string(s.sharedDir) + "/agent-tls/"; tt.wantOwn {
				want = identity.Files{Cert: own + "tls.crt", Key: own + "tls.key", CA: own + "ca.crt"}
			}
			if c, err := s.ensureConfig(); err != nil || c.TLS != want {
				t.Errorf("%+v, %s: got %+v, %v", tt, data, c.TLS, err)
			}
		}
	}
}

func TestSetupChecksIdentityFirst(t *testing.T) {
	for want, tt := range map[string]struct {
		kind identity.Kind
		name string
		age  time.Duration
	}{
		"belongs to the witness node db1": {identity.Node, "db1", 0},
		"belongs to host db2":             {identity.Host, "db2", 0},
		"expired":                         {identity.Host, "db1", 48 * time.Hour},
	} {
		s, out := newSetup(t, "", "/pg/main")
		s.witness, s.partner = []string{"127.0.0.1"}, "127.0.0.1"
		issue(t, string(s.sharedDir)+"/agent-tls", tt.kind, tt.name, time.Now().Add(-tt.age))
		if err := s.run(t.Context()); err == nil || !strings.Contains(err.Error(), want) || exists(s.path) {
			t.Errorf("got %v, want %q and no configuration\n%s", err, want, out)
		}
	}
}

func TestHelpGroupsFlags(t *testing.T) {
	want := regexp.MustCompile(`(?s)\nFlags:.*--dry-run.*MariaDB Flags:.*--set-aside.*SQL Server Flags:.*--login`)
	if got := Command("", nil).UsageString(); !want.MatchString(got) {
		t.Error(got)
	}
}
