package lab

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/testenv"
)

// checkAlerts checks that every metric in the Prometheus rules exists, and that rules cover agents as well as
// nodes where both can be affected. Otherwise an alert would silently never fire.
func checkAlerts(ctx context.Context, t *testing.T, addresses ...string) {
	t.Helper()
	raw, err := os.ReadFile("../../deploy/monitoring/alerts.yaml")
	must(t, err)
	var file struct {
		Groups []struct {
			Rules []struct{ Alert, Expr string }
		}
	}
	must(t, yaml.Unmarshal(raw, &file))
	shown := scrapeMetrics(ctx, t, addresses...)
	ours, rules := regexp.MustCompile(`witness[a-z_]+`), 0
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			names := ours.FindAllString(r.Expr, -1)
			if len(names) == 0 {
				t.Errorf("alert %s names no metric of ours: %s", r.Alert, r.Expr)
			}
			both := strings.Contains(r.Expr, "witnessd_") && strings.Contains(r.Expr, "witness_agent_")
			if !both && !strings.HasPrefix(r.Alert, "WitnessHost") && !strings.HasPrefix(r.Alert, "WitnessNode") {
				t.Errorf("alert %s covers only nodes or only agents: %s", r.Alert, r.Expr)
			}
			for _, name := range names {
				if !strings.Contains(shown, "\n# TYPE "+name+" ") {
					t.Errorf("alert %s: no program has metric %s", r.Alert, name)
				}
			}
			rules++
		}
	}
	if rules < 5 {
		t.Errorf("%d rules found", rules)
	}
}

// raiseWarning gives a new pair a warning and a node a problem, because some metrics exist only then. It returns the
// addresses to scrape.
func (f *Fleet) raiseWarning(ctx context.Context, t *testing.T) []string {
	t.Helper()
	p, err := f.AddPair(ctx, "warned", Setup{})
	must(t, err)
	for kind, name := range map[identity.Kind]string{identity.Host: p.Hosts[0].Name, identity.Node: f.Nodes[0].ID} {
		files, err := f.Files(kind, name)
		must(t, err)
		must(t, os.WriteFile(files.Key, []byte("damaged"), 0o600))
	}
	addresses := []string{p.Hosts[0].HTTP}
	for _, n := range f.Nodes {
		addresses = append(addresses, n.HTTP)
	}
	if !testenv.Eventually(ctx, waitTimeout, func() bool {
		shown := scrapeMetrics(ctx, t, addresses[1:]...)
		return strings.Contains(shown, `code="host_certificate"`) && strings.Contains(shown, `code="certificate"`)
	}) {
		t.Fatal("the nodes do not show both")
	}
	return addresses
}

func scrapeMetrics(ctx context.Context, t *testing.T, addresses ...string) string {
	t.Helper()
	var shown strings.Builder
	for _, address := range addresses {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
		must(t, err)
		answer, err := http.DefaultClient.Do(request)
		must(t, err)
		_, err = io.Copy(&shown, answer.Body)
		must(t, errors.Join(err, answer.Body.Close()))
	}
	return shown.String()
}
