package doctor

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// TestCertificate: a problem that blocks the next start is an error, and one that will block a later start is a
// warning.
func TestCertificate(t *testing.T) {
	const valid = 10 * time.Minute // backdated by five minutes
	chmod := func(mode os.FileMode, file func(identity.Files) string) func(*testing.T, identity.Files) {
		return func(t *testing.T, f identity.Files) {
			if err := os.Chmod(file(f), mode); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, c := range map[string]struct {
		after  time.Duration
		change func(*testing.T, identity.Files)
		want   Result
	}{
		"good":                       {after: 6 * time.Minute, want: Good},
		"should have been renewed":   {after: valid - time.Minute, want: Weak},
		"expired":                    {after: valid + time.Minute, want: Bad},
		"a key that others may read": {change: chmod(0o644, func(f identity.Files) string { return f.Key }), want: Bad},
		"a CA file that others " +
			"can replace": {change: chmod(0o666, func(f identity.Files) string { return f.CA }), want: Weak},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				files := identitytest.New(t, "house").Files(identity.Identity{Kind: identity.Host, Name: "db1"}, valid)
				if c.change != nil {
					c.change(t, files)
				}
				time.Sleep(c.after)
				if found := checkCertificate(config.Config{Host: "db1", TLS: files}); found.Result != c.want {
					t.Errorf("found %+v", found)
				}
			})
		})
	}
}
