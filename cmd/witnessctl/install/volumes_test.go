package install

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/internal/agentfile"
)

func TestProvision(t *testing.T) {
	v := Volumes{Dir: t.TempDir(), Nodes: []string{"w1", "w2", "w3"}, Hosts: []string{"db1", "db2"}}
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	// provision empties some volumes first, and returns the files that were written.
	provision := func(lost ...string) (written []string, err error) {
		for _, name := range lost {
			if dir := filepath.Join(v.Dir, name); os.RemoveAll(dir) != nil || os.Mkdir(dir, 0o700) != nil {
				t.Fatal("cannot empty", dir)
			}
		}
		result, err := v.Provision(now)
		for _, f := range result.Files {
			if f.Result == resultNew {
				written = append(written, strings.TrimPrefix(f.Path, v.Dir+"/"))
			}
		}
		return written, err
	}
	readSecrets := func(node, host string) string {
		ca, _ := readIfExists(v.Dir, node, "etc", signingKey)
		password, _ := readIfExists(v.Dir, host, agentfile.ContainerDir, "password")
		return string(ca) + string(password)
	}
	all := slices.Concat(v.Nodes, v.Hosts, []string{adminName})
	if _, err := provision(all...); err != nil {
		t.Fatal(err)
	}
	secrets := readSecrets("w3", "db2")
	for _, lost := range all {
		written, err := provision(lost)
		elsewhere := slices.ContainsFunc(written, func(path string) bool { return !strings.HasPrefix(path, lost+"/") })
		if err != nil || len(written) == 0 || elsewhere || readSecrets("w1", "db1") != secrets {
			t.Errorf("after the loss of %s: wrote %q, error %v", lost, written, err)
		}
	}
	now = now.Add(250 * certs.Day)
	written, err := provision()
	if written = slices.DeleteFunc(written, func(path string) bool { return strings.HasSuffix(path, certs.CertFile) }); err != nil ||
		len(written) > 0 {
		t.Errorf("a renewal also wrote %q, error %v", written, err)
	}
	now = now.Add(200 * certs.Day)
	if written, err := provision(); err != nil || len(written) > 0 {
		t.Errorf("renewed certificates were replaced: %q, error %v", written, err)
	}
	if written, err := provision(v.Nodes...); err == nil || len(written) > 0 {
		t.Errorf("a second CA was created: wrote %q", written)
	}
}
