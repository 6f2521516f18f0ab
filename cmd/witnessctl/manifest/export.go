package manifest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// exportHeader spells out the policy of a new pair. Omitted keys are not managed, so a later change of one of these
// would otherwise not be drift.
const exportHeader = `# Pairs for "witnessctl apply". A key that you delete is left as it is.
defaults:
  policy:
    profile: default
    rto: 5m
    rpo: 5m
    mirror_lag_timeout: 30s
    leave_sick: false
    disposable_tables: off
    strict: false
    spare_after: 5m
    site_failover: off
    sites: auto
    prefer: off
    failback: off
    drill_window: off
    drill_degree: switchover
`

// Export returns a file that describes the pairs. It omits secrets, and which host is primary.
func Export(pairs ...*witnessv1.Pair) []byte {
	if len(pairs) == 0 {
		return []byte(exportHeader + "pairs: []\n")
	}
	b := []byte(exportHeader + "pairs:\n")
	for _, p := range pairs {
		var hosts []string
		for _, m := range p.GetMembers() {
			hosts = append(hosts, formatMember(m))
		}
		b = fmt.Appendf(b, "  - name: %s\n    hosts: [%s]\n", quote(p.GetName()), strings.Join(hosts, ", "))
		b = appendSection(b, "replicas", exportReplicas(p), "[]")
		b = appendSection(b, "labels", exportLabels(p), "{}")
		b = appendSection(b, "policy", exportPolicy(p), "")
		settings, secrets := exportSettings(p)
		b = appendSection(b, "settings", settings, "{}")
		b = appendSection(b, "ignore_settings", secrets, "")
		var rules []string
		for _, rule := range p.GetShared().GetLogins() {
			rules = append(rules, "- "+quote(rule))
		}
		b = appendSection(b, "pg_hba", rules, "[]")
	}
	return b
}

// appendSection writes a key of a pair. Without lines its value is empty; if that is "", the key is omitted.
func appendSection(b []byte, key string, lines []string, empty string) []byte {
	switch {
	case len(lines) > 0:
		return fmt.Appendf(b, "    %s:\n      %s\n", key, strings.Join(lines, "\n      "))
	case empty != "":
		return fmt.Appendf(b, "    %s: %s\n", key, empty)
	}
	return b
}

var plainText = regexp.MustCompile(`^\w([\w./=-]*\w)?$`)

// quote returns a YAML scalar for a line of printable text.
func quote(text string) string {
	if plainText.MatchString(text) && !strings.EqualFold(text, "null") {
		return text
	}
	return strconv.Quote(text)
}

func formatMember(m *witnessv1.Member) string {
	return quote(strings.TrimSuffix(m.GetHost()+"="+m.GetInstance(), "="+defaultInstance))
}

func exportReplicas(p *witnessv1.Pair) (lines []string) {
	for _, state := range p.GetReplicas() {
		c := state.GetReplica()
		lines = append(lines, fmt.Sprintf("- {host: %s, spare: %t, delay: %s}", formatMember(c.GetMember()), c.GetSpare(),
			formatDuration(c.GetDelay().AsDuration())))
	}
	return lines
}

func exportLabels(p *witnessv1.Pair) (lines []string) {
	values := map[string][]string{}
	for _, label := range p.GetLabels() {
		key, value, _ := strings.Cut(label, "=")
		values[key] = append(values[key], quote(value))
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		text := strings.Join(values[key], ", ")
		if len(values[key]) > 1 {
			text = "[" + text + "]"
		}
		lines = append(lines, quote(key)+": "+text)
	}
	return lines
}

func exportPolicy(p *witnessv1.Pair) (lines []string) {
	for _, c := range diffPolicy(defaultPolicy(), toPolicy(p.GetPolicy())) {
		lines = append(lines, strings.TrimPrefix(c.Key, "policy.")+": "+quote(c.To))
	}
	return lines
}

func exportSettings(p *witnessv1.Pair) (settings, secrets []string) {
	values := indexSettings(p)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if isSecret(name, values[name]) {
			secrets = append(secrets, "- "+quote(name)+" # looks like a secret")
		} else {
			settings = append(settings, quote(name)+": "+quote(values[name]))
		}
	}
	return settings, secrets
}
