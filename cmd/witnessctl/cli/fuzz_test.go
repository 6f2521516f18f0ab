package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/view"
)

// position matches the location in a decoder error: line and column, or the key.
var position = regexp.MustCompile(`\[\d+:\d+\]|timeout: `)

// FuzzSettings fuzzes the configuration file and the endpoints variable. Errors must have a location, and
// accepted settings must be usable.
func FuzzSettings(f *testing.F) {
	f.Add([]byte("endpoints: [n1:7401, n2:7401]\ntimeout: 5s\noutput: json\ncolor: false\n"), "")
	f.Add([]byte("# nothing\n"), " n1:7401, ,n2:7401 ")
	f.Add([]byte("timeout: -1s\n"), "n1")
	f.Add([]byte("timeout: 99999999h\n"), ":")
	f.Add([]byte("timeout: 5\nendpoint: x\n"), "[::1]:7401")
	f.Add([]byte("endpoints: *x"), ",")
	path := filepath.Join(f.TempDir(), configName)
	f.Fuzz(func(t *testing.T, raw []byte, env string) {
		if err := os.WriteFile(path, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		r := &runner{environment: environment{getenv: func(key string) string {
			return map[string]string{envConfig: path, envEndpoints: env}[key]
		}}}
		s, err := r.loadSettings()
		if err != nil {
			var into Settings
			ours := configfile.DecodeYAML(raw, &into)
			inText := yaml.Unmarshal(raw, &into) != nil && ours != nil && !errors.Is(ours, io.EOF)
			if inText && !position.MatchString(err.Error()) {
				t.Fatalf("error without a position: %v", err)
			}
			return
		}
		if s.Timeout <= 0 || !slices.Contains([]string{outputTable, outputJSON, outputYAML}, s.Output) || len(s.Endpoints) == 0 {
			t.Fatalf("accepted %+v", s)
		}
		set, err := client.New(client.Config{Endpoints: s.Endpoints, Credentials: insecure.NewCredentials()})
		if err != nil {
			return
		}
		for _, address := range set.Endpoints() {
			if address == "" || strings.TrimSpace(address) != address || !slices.Contains(s.Endpoints, address) {
				t.Fatalf("%q of %q", address, s.Endpoints)
			}
		}
	})
}

// FuzzMember reads any word as HOST[=INSTANCE].
func FuzzMember(f *testing.F) {
	for _, text := range []string{"db1", "db1=main", "=", "db1=", "=main", "a=b=c", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		m, err := parseMember(text)
		if err != nil {
			return
		}
		words := m.GetHost()
		if m.GetInstance() != "" {
			words += "=" + m.GetInstance()
		}
		retryOn, err := parseMember(words)
		if err != nil || m.GetHost() == "" || words != text || retryOn.GetInstance() != m.GetInstance() {
			t.Fatalf("%q is %v, then %v, %v", text, m, retryOn, err)
		}
	})
}

// FuzzRevision checks that every accepted revision survives a round trip.
func FuzzRevision(f *testing.F) {
	for _, text := range []string{"12", "1.5", "16777215.1099511627775", "0.1", ".", "1.", "-1", "1.1099511627776", "1e3"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, err := view.ParseRevision(text)
		if err != nil {
			return
		}
		if retryOn, err := view.ParseRevision(view.Revision(r)); err != nil || retryOn != r {
			t.Fatalf("%q is %d, printed %s, then %d, %v", text, r, view.Revision(r), retryOn, err)
		}
	})
}
