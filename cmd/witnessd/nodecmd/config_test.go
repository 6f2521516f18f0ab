package nodecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

func TestConfigCheckWarnsOfUnusableCertificate(t *testing.T) {
	ca, n1 := identitytest.New(t, "house"), identity.Identity{Kind: identity.Node, Name: "n1"}
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	junk, missing := ca.Files(n1, time.Hour), ca.Files(n1, time.Hour)
	write(junk.Cert, "junk")
	missing.Cert += ".missing"
	for name, tt := range map[string]struct {
		files identity.Files
		warns bool
	}{
		"usable":       {ca.Files(n1, time.Hour), false},
		"missing":      {missing, false},
		"junk":         {junk, true},
		"expired":      {ca.At(time.Now().Add(-2*time.Hour)).Files(n1, time.Hour), true},
		"another node": {ca.Files(identity.Identity{Kind: identity.Node, Name: "n2"}, time.Hour), true},
	} {
		path := filepath.Join(t.TempDir(), "witnessd.yaml")
		write(path, fmt.Sprintf("node: n1\nraft: {advertise: 'n1:7400'}\napi: {advertise: 'n1:7401'}\n"+
			"tls: {cert: %q, key: %q, ca: %q}\n", tt.files.Cert, tt.files.Key, tt.files.CA))
		var stdout, stderr strings.Builder
		cmd := Command()
		cmd.SetArgs([]string{"config", "check", "--config", path})
		cmd.SetOut(&stdout)
		cmd.SetErr(&stderr)
		err := cmd.ExecuteContext(t.Context())
		if err != nil || strings.Contains(stderr.String(), "warning:") != tt.warns ||
			strings.Contains(stdout.String(), "warning:") {
			t.Errorf("%s: error %v, stderr %q, stdout %q", name, err, &stderr, &stdout)
		}
		// The package's upgrade script shows only stderr, which therefore must not announce what is on stdout.
		if !strings.HasPrefix(stderr.String(), path+" is valid\n") {
			t.Errorf("%s: stderr %q", name, &stderr)
		}
	}
}
