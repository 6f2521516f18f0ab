//go:build linux

package postgres

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

var _ engine.Comparer = (*Engine)(nil)

// mostDescription bounds a description, in bytes. Login rules are what may be many.
const mostDescription = 500 << 10

// comparison is what is known of this instance and its partner's.
type comparison struct {
	mu      sync.Mutex
	own     []byte // as the partner gets it
	partner engine.Partner
	// verifier is the replication role's password hash. It never leaves this host.
	verifier string

	// Of the one round of questions that runs at a time.
	run       string
	read      map[string]string // what files said when the server read them
	libraries struct {
		run string
		at  time.Time
		all []library
	}
	packages map[string]string // by library
	named    struct {
		at  time.Time
		all []string
	}
	localesOf    string // state of the system's files
	localesThere []string
	triedOf      string // run of the server, and state of the system's files
	tried        map[string]bool
}

// Description is what the last round of questions found.
func (e *Engine) Description() []byte {
	e.compared.mu.Lock()
	defer e.compared.mu.Unlock()
	return e.compared.own
}

// Compare takes what the partner has said.
func (e *Engine) Compare(partner engine.Partner) {
	c := &e.compared
	c.mu.Lock()
	same := c.partner.Host == partner.Host && bytes.Equal(c.partner.Description, partner.Description)
	c.partner = partner
	c.mu.Unlock()
	if !same {
		e.askWarningsSoon()
	}
}

// askWarningsSoon lets the next look begin a round of questions.
func (e *Engine) askWarningsSoon() {
	e.warned.mu.Lock()
	defer e.warned.mu.Unlock()
	e.warned.asked = time.Time{}
}

// differencesWarning describes this instance for the partner and, on a mirror, says what clients would find otherwise
// after a failover. The primary says nothing: each difference is told once.
func (e *Engine) differencesWarning(ctx context.Context, r *run, ask asker) string {
	own, err := e.describe(ctx, r, ask)
	if err != nil {
		return "" // The next round may know more; until then the partner has what was known.
	}
	text, err := encodeDescription(own)
	if err != nil {
		return ""
	}
	c := &e.compared
	c.mu.Lock()
	c.own = text
	partner := c.partner
	c.mu.Unlock()
	if !own.Mirror {
		return ""
	}
	return differencesText(differences(own, partner), partner)
}

func encodeDescription(d description) ([]byte, error) {
	text, err := json.Marshal(d)
	if err == nil && len(text) > mostDescription {
		d.Rules = nil
		text, err = json.Marshal(d)
	}
	return text, err
}

// differences compares an instance with its partner's, from whichever of the two hosts.
func differences(own description, partner engine.Partner) []difference {
	var other description
	if partner.Host == "" || len(partner.Description) == 0 || json.Unmarshal(partner.Description, &other) != nil {
		return nil
	}
	own.Host, other.Host = partner.Self, partner.Host
	own.Pair, other.Pair = partner.Pair, partner.Pair
	if own.Mirror {
		return compare(other, own)
	}
	return compare(own, other)
}

// mostText bounds what is said of differences among the warnings, which are cut at 1 kB.
const mostText = 700

// differencesText is one line. The words at its beginnings tell a difference from other warnings.
func differencesText(all []difference, partner engine.Partner) string {
	var said []string
	length, left := 0, 0
	for _, d := range all {
		text := fmt.Sprintf("differs from %s: %s (mend: %s)", partner.Host, d.what, d.do)
		switch {
		case d.minor:
		case left > 0 || length > 0 && length+len(text) > mostText:
			left++
		default:
			said, length = append(said, text), length+len(text)
		}
	}
	if left > 0 {
		said = append(said, fmt.Sprintf("differs from %s: %d more, which witness-agent doctor names", partner.Host, left))
	}
	return strings.Join(said, "; ")
}

// usable says whether the server can take a locale. It is asked once: its log gets an error if it cannot.
func (c *comparison) usable(ctx context.Context, ask asker, run, locale string) bool {
	if c.triedOf != run+c.localesOf {
		c.triedOf, c.tried = run+c.localesOf, map[string]bool{}
	}
	usable, known := c.tried[locale]
	if !known {
		_, err := ask(ctx, "select set_config('lc_monetary', $1, true)", locale)
		if usable = !hasCode(err, "22023"); usable && err != nil {
			return true // Not known.
		}
		c.tried[locale] = usable
	}
	return usable
}

// inForce says whether the server goes by what a file says. The view of a file shows it as it is now, so what it said
// when the server read it is remembered; changes that say the same are none.
func (c *comparison) inForce(run, name, says string, changed bool) bool {
	if c.run != run || c.read == nil {
		c.run, c.read = run, map[string]string{}
	}
	if !changed {
		c.read[name] = says
		return true
	}
	former, known := c.read[name]
	return known && former == says
}

// addressesEvery is how often a host asks for its own addresses.
const addressesEvery = time.Minute

func (c *comparison) addresses(ctx context.Context, advertise string) []string {
	if c.named.all == nil || now().Sub(c.named.at) > addressesEvery {
		c.named.all, c.named.at = ownAddresses(ctx, advertise), now()
	}
	return c.named.all
}

// localeFiles change when a locale is made or taken away.
const localeFiles = "/usr/lib/locale"

// locales are those that programs may use here; none: not known.
func (c *comparison) locales(ctx context.Context) []string {
	var times []string
	for _, name := range []string{localeFiles, localeFiles + "/locale-archive"} {
		if info, err := os.Stat(name); err == nil {
			times = append(times, info.ModTime().String())
		}
	}
	stamp := strings.Join(times, " ")
	if c.localesOf == stamp && stamp != "" {
		return c.localesThere
	}
	out, _ := exec.CommandContext(ctx, "locale", "-a").Output()
	c.localesOf, c.localesThere = stamp, nil
	for line := range strings.Lines(string(out)) {
		c.localesThere = append(c.localesThere, plainLocale(strings.TrimSpace(line)))
	}
	return c.localesThere
}
