package docs

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

var update = flag.Bool("update", false, "rewrite the list of alerts")

const alertsHeader = `# Alerts

<!-- written by: go test ./test/static/docs -update -->

These are the alerts of the Prometheus rules in [deploy/monitoring](../../deploy/monitoring).
[Monitoring](../guides/monitoring.md) shows how to load them. Each alert has its page in the annotation ` + "`runbook`" + `.

| alert | severity | meaning | what to do |
|---|---|---|---|
`

type alertRule struct {
	Alert               string
	Labels, Annotations map[string]string
}

func readAlerts(t *testing.T) (alerts []alertRule) {
	for _, name := range []string{"pairs.yaml", "alerts.yaml"} {
		var file struct{ Groups []struct{ Rules []alertRule } }
		text, err := os.ReadFile("../../../deploy/monitoring/" + name)
		if err == nil {
			err = yaml.Unmarshal(text, &file)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, group := range file.Groups {
			alerts = append(alerts, slices.DeleteFunc(group.Rules, func(r alertRule) bool { return r.Alert == "" })...)
		}
	}
	slices.SortFunc(alerts, func(a, b alertRule) int { return strings.Compare(a.Alert, b.Alert) })
	return alerts
}

var (
	optionalText = regexp.MustCompile(` ?\{\{- with .*\{\{ end \}\}`)
	placeholder  = regexp.MustCompile(`\{\{.*?\$(?:labels\.)?(\w+).*?\}\}`)
)

// withPlaceholders replaces each template of an annotation with the name of its label in capitals.
func withPlaceholders(text string) string {
	return placeholder.ReplaceAllStringFunc(optionalText.ReplaceAllString(text, ""), func(template string) string {
		return strings.ToUpper(placeholder.FindStringSubmatch(template)[1])
	})
}

// TestAlerts leaves it to TestCitations that each alert's page exists.
func TestAlerts(t *testing.T) {
	const path = "../../../docs/reference/alerts.md"
	var page strings.Builder
	page.WriteString(alertsHeader)
	for _, a := range readAlerts(t) {
		runbook, found := strings.CutPrefix(a.Annotations["runbook"], "docs/")
		if !found {
			t.Errorf("%s names no page of the manual in its annotation runbook", a.Alert)
		}
		fmt.Fprintf(&page, "| [%s](../%s) | %s | %s. | %s |\n", a.Alert, runbook, a.Labels["severity"],
			withPlaceholders(a.Annotations["summary"]), withPlaceholders(a.Annotations["do"]))
	}
	if *update {
		if err := os.WriteFile(path, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if stored, err := os.ReadFile(path); err != nil || string(stored) != page.String() {
		t.Errorf("%s is out of date (%v): run go test ./test/static/docs -update", path, err)
	}
}
