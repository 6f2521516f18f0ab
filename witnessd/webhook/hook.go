package webhook

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Hook is the configuration of one webhook.
type Hook struct {
	Name       string        // identifies it in logs and metrics, and keys its cursor
	URL        string        // receives POST requests
	SecretFile string        // see [ReadKeys]
	Events     []string      // kinds of events, such as PROMOTED; empty: all
	Pairs      []string      // names of pairs and clusters, in which * stands for anything; empty: all
	Timeout    time.Duration // of one call
}

const (
	// DefaultTimeout applies to a webhook that sets no timeout.
	DefaultTimeout = 5 * time.Second
	maxTimeout     = time.Minute
	maxName        = 63
)

// Validate returns one message for each problem in the configuration.
func (h Hook) Validate() []string {
	var bad []string
	check := func(ok bool, format string, args ...any) {
		if !ok {
			bad = append(bad, fmt.Sprintf("webhook %q: ", h.Name)+fmt.Sprintf(format, args...))
		}
	}
	check(h.Name != "" && len(h.Name) <= maxName && hasOnlyNameChars(h.Name, ""),
		"name must be up to %d ASCII letters, digits, '-', '_' and '.'", maxName)
	u, err := url.Parse(h.URL)
	check(err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http"),
		"url must begin with https:// and name a host")
	check(h.SecretFile != "", "secret_file must name the file with the signing key")
	for _, kind := range h.Events {
		check(slices.Contains(ledger.FactKinds(), pair.FactKind(kind)), "events: unknown kind %q; valid kinds are %v", kind,
			ledger.FactKinds())
	}
	for _, pattern := range h.Pairs {
		check(pattern != "" && hasOnlyNameChars(pattern, "*"), "pairs: %q is not a pair name or a pattern with *", pattern)
	}
	check(h.Timeout >= time.Second && h.Timeout <= maxTimeout, "timeout (%v) must be between 1s and %v", h.Timeout,
		maxTimeout)
	return bad
}

// hasOnlyNameChars reports whether s consists only of name characters and those in others.
func hasOnlyNameChars(s, others string) bool {
	return !strings.ContainsFunc(s, func(c rune) bool {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_', c == '.':
			return false
		}
		return !strings.ContainsRune(others, c)
	})
}

// wantsEvent reports whether the webhook subscribes to an event.
func (h Hook) wantsEvent(e ledger.Event) bool {
	return (len(h.Events) == 0 || slices.Contains(h.Events, string(e.Fact.Kind))) &&
		(len(h.Pairs) == 0 || slices.ContainsFunc(h.Pairs, func(p string) bool { return matchPattern(p, e.Fact.PairName) }))
}

// matchPattern compares a name with a pattern in which * stands for any characters, or none.
func matchPattern(pattern, name string) bool {
	first, rest, star := strings.Cut(pattern, "*")
	if !star {
		return pattern == name
	}
	if !strings.HasPrefix(name, first) {
		return false
	}
	for name = name[len(first):]; ; name = name[1:] {
		if matchPattern(rest, name) {
			return true
		}
		if name == "" {
			return false
		}
	}
}
