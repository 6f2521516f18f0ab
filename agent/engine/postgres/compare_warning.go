//go:build linux

package postgres

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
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

	// hbaFile is held while the agent rewrites pg_hba.conf.
	hbaFile sync.Mutex

	// Of the one round of questions that runs at a time.
	loaded struct { // the rules of pg_hba.conf when the server last read it
		run   string
		rules []loginRule
	}
	last struct { // comparing many rules is too slow to repeat in every round
		inputs   string
		warnings []engine.Warning
	}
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
	e.warned.expire()
}

// differenceWarnings describes this instance for the partner and, on a mirror, reports what clients would find
// different after a failover. The primary reports nothing, so that each difference appears once.
func (e *Engine) differenceWarnings(ctx context.Context, r *run, ask asker) ([]engine.Warning, error) {
	own, err := e.describe(ctx, r, ask)
	if err != nil {
		return nil, err // The partner keeps the last description.
	}
	c := &e.compared
	c.mu.Lock()
	partner := c.partner
	c.mu.Unlock()
	own.Host = partner.Self
	other, _ := partnerDescription(partner)
	copied, err := e.copyLoginsOnce(ctx, r, ask, own, other)
	if copied && err == nil {
		own, err = e.describe(ctx, r, ask)
	}
	if err != nil {
		return nil, err
	}
	text, err := encodeDescription(own)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	c.own = text
	c.mu.Unlock()
	if !own.Mirror {
		return nil, nil
	}
	if inputs := partner.Host + partner.Pair + string(partner.Description) + string(text); inputs != c.last.inputs {
		c.last.inputs, c.last.warnings = inputs, asWarnings(differences(own, partner), partner)
	}
	return c.last.warnings, nil
}

func encodeDescription(d description) ([]byte, error) {
	text, err := json.Marshal(d)
	if err == nil && len(text) > mostDescription {
		const remedy = "keep pg_hba.conf the same on both hosts yourself"
		d.Rules, d.LoadedRules = nil, nil
		d.Troubles = append(slices.Clip(d.Troubles), trouble{
			Name: "login rules", Code: codeCheckFailed, What: "pg_hba.conf is too large to compare", Remedy: remedy, Do: remedy,
		})
		text, err = json.Marshal(d)
	}
	return text, err
}

// partnerDescription decodes what the partner has said of its instance, if anything.
func partnerDescription(partner engine.Partner) (d description, ok bool) {
	if partner.Host == "" || json.Unmarshal(partner.Description, &d) != nil {
		return description{}, false
	}
	d.Host, d.Pair = partner.Host, partner.Pair
	return d, true
}

// differences compares an instance with its partner's, from whichever of the two hosts.
func differences(own description, partner engine.Partner) []difference {
	other, ok := partnerDescription(partner)
	if !ok {
		return nil
	}
	own.Host, own.Pair = partner.Self, partner.Pair
	if own.Mirror && other.Mirror {
		// The partner has described itself before its promotion, and "pair restart" has restarted it since.
		return slices.DeleteFunc(compare(other, own), func(d difference) bool { return endsWithRestart(d.code) })
	}
	if own.Mirror {
		return compare(other, own)
	}
	return compare(own, other)
}

// endsWithRestart reports whether "pair restart" may have removed a difference with this code.
func endsWithRestart(code string) bool { return code == "setting_differs" || code == "restart_pending" }

const (
	// maxDifferences limits the warnings about differences that lock nobody out.
	maxDifferences = 10
	// maxCommandLength is the longest command, in bytes, that a host's report carries.
	maxCommandLength = 1024
)

// asWarnings converts differences, the critical ones first. Clients of the previous release recognize a difference by
// the start of its text.
func asWarnings(all []difference, partner engine.Partner) []engine.Warning {
	prefix := "differs from " + partner.Host + ": "
	var critical, others []engine.Warning
	for _, d := range all {
		w := engine.Warning{Code: d.code, Severity: engine.SeverityWarning, Text: prefix + d.what, Remedy: d.remedy}
		if len(d.command) > maxCommandLength {
			w.Remedy, d.command = "the doctor prints the command that fixes it", "witness-agent doctor"
		}
		if d.command != "" {
			w.Command, w.CommandHost = d.command, d.host
		}
		switch {
		case d.minor:
		case d.code == codeLockedOut:
			w.Severity = engine.SeverityCritical
			critical = append(critical, w)
		default:
			others = append(others, w)
		}
	}
	if more := len(others) - maxDifferences; more > 0 {
		others = append(others[:maxDifferences], engine.Warning{
			Code: "hosts_differ", Severity: engine.SeverityWarning,
			Text: fmt.Sprintf("%s%d more, which witness-agent doctor names", prefix, more),
		})
	}
	return append(critical, others...)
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
