package doctor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// The host's certificate expires with its CA, so advice to renew it would be wrong.
func TestDoctorNamesExpiringCA(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const century = 100 * 365 * 24 * time.Hour
		files := identitytest.New(t, "house").Files(identity.Identity{Kind: identity.Host, Name: "db1"}, century)
		ca, _ := identitytest.Open(t, files, identity.Host).CAExpiry()
		for _, step := range []struct {
			left time.Duration
			want Result
		}{{30 * time.Second, Weak}, {-time.Minute, Bad}} {
			time.Sleep(time.Until(ca.Expires) - step.left)
			found := checkCertificate(config.Config{Host: "db1", TLS: files})
			if found.Result != step.want || !strings.Contains(found.Detail, "root CA certificate") ||
				strings.Contains(found.Detail, "certificate of this host") {
				t.Errorf("with %v left: %+v", step.left, found)
			}
		}
	})
}
