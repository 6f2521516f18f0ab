//go:build linux

package drift

import (
	"bytes"
	"cmp"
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
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// maxDescriptionSize bounds a description, in bytes. Only the pg_hba.conf rules can grow that large.
const maxDescriptionSize = 500 << 10

// Detector compares this instance's configuration with the partner's.
type Detector struct {
	*instance.Instance
	// Pushed, unless nil, supplies [Description.Pushed].
	Pushed func() pgwal.Point

	mu      sync.Mutex
	own     []byte // the encoded description
	partner engine.Partner

	// Only the current round of checks uses the fields below.
	loaded struct { // the rules of pg_hba.conf when the server last read it
		run   string
		rules []authRule
	}
	last struct { // comparing many rules is too slow to repeat in every round
		inputs   string
		warnings []engine.Warning
	}
	run      string
	read     map[string]string       // content of each file at the last reload
	scans    map[string]databaseScan // by database
	packages map[string]string       // by library
	named    struct {
		at  time.Time
		all []string
	}
	localesOf    string // state of the system's files
	localesThere []string
	triedOf      string // run of the server, and state of the system's files
	tried        map[string]bool
}

// New returns a detector that does not know the partner yet.
func New(inst *instance.Instance) *Detector { return &Detector{Instance: inst} }

// Encoded returns the latest description in the form that is sent to the partner.
func (c *Detector) Encoded() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own
}

// SetPartner stores the partner's description and reports whether it has changed.
func (c *Detector) SetPartner(partner engine.Partner) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed = c.partner.Host != partner.Host || !bytes.Equal(c.partner.Description, partner.Description)
	c.partner = partner
	return changed
}

func (c *Detector) currentPartner() engine.Partner {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.partner
}

// PartnerPushed returns the partner's [Description.Pushed].
func (c *Detector) PartnerPushed() pgwal.Point {
	other, _ := partnerDescription(c.currentPartner())
	return other.Pushed
}

// DifferenceWarnings describes this instance for the partner and, on a mirror, reports what clients would find
// different after a failover. The primary reports nothing, so that each difference appears once.
func (c *Detector) DifferenceWarnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	own, err := c.Describe(ctx, r, ask)
	if err != nil {
		return nil, err // The partner keeps the last description.
	}
	partner := c.currentPartner()
	own.Host = partner.Self
	other, _ := partnerDescription(partner)
	copied, err := c.copyRulesOnce(ctx, r, ask, own, other)
	if copied && err == nil {
		own, err = c.Describe(ctx, r, ask)
	}
	if err != nil {
		return nil, err
	}
	own.Accepted = partner.Accepted
	if c.Pushed != nil {
		own.Pushed = c.Pushed()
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
		c.last.inputs, c.last.warnings = inputs, asWarnings(FindDifferences(own, partner), partner)
	}
	return c.last.warnings, nil
}

func encodeDescription(d Description) ([]byte, error) {
	text, err := json.Marshal(d)
	if err == nil && len(text) > maxDescriptionSize {
		const remedy = "keep pg_hba.conf the same on both hosts yourself"
		d.Rules = nil
		d.LoadedRules = nil
		d.Troubles = append(slices.Clip(d.Troubles), problem{
			Name: "login rules", Code: warning.CheckFailed.Code, What: "pg_hba.conf is too large to compare", Remedy: remedy,
			Do: remedy,
		})
		text, err = json.Marshal(d)
	}
	return text, err
}

// partnerDescription decodes the partner's description, if there is one.
func partnerDescription(partner engine.Partner) (d Description, ok bool) {
	if partner.Host == "" || json.Unmarshal(partner.Description, &d) != nil {
		return Description{}, false
	}
	d.Host = partner.Host
	d.Pair = partner.Pair
	return d, true
}

// FindDifferences compares an instance with its partner's. It works on either host.
func FindDifferences(own Description, partner engine.Partner) []Difference {
	other, ok := partnerDescription(partner)
	if !ok {
		return nil
	}
	own.Host = partner.Self
	own.Pair = partner.Pair
	own.Accepted = partner.Accepted
	if own.Mirror && other.Mirror {
		// The partner has described itself before its promotion, and "pair restart" has restarted it since.
		return slices.DeleteFunc(compareHosts(other, own), func(d Difference) bool { return EndsWithRestart(d.Code) })
	}
	if own.Mirror {
		return compareHosts(other, own)
	}
	return compareHosts(own, other)
}

// EndsWithRestart reports whether "pair restart" may have removed a difference with this code.
func EndsWithRestart(code string) bool {
	return code == warning.SettingDiffers.Code || code == warning.SettingIncompatible.Code ||
		code == warning.RestartPending.Code
}

const (
	// maxDifferences limits the warnings about differences that lock no client out.
	maxDifferences = 10
	// maxCommandLength is the longest command, in bytes, that a host's report carries.
	maxCommandLength = 1024
)

// asWarnings converts differences, the critical ones first. Clients of the previous release recognize a difference by
// the start of its text.
func asWarnings(all []Difference, partner engine.Partner) []engine.Warning {
	prefix := "differs from " + partner.Host + ": "
	var critical, others []engine.Warning
	for _, d := range all {
		w := warning.Find(d.Code).With(prefix+cmp.Or(d.summary, d.What), d.remedy)
		if len(d.command) > maxCommandLength {
			w.Remedy = "the doctor prints the command that fixes it"
			d.command = "witness-agent doctor"
		}
		if d.command != "" {
			w.Command = d.command
			w.CommandHost = d.Host
		}
		switch {
		case d.minor:
		case w.Severity == engine.SeverityCritical:
			critical = append(critical, w)
		default:
			others = append(others, w)
		}
	}
	if more := len(others) - maxDifferences; more > 0 {
		others = append(others[:maxDifferences], warning.HostsDiffer.With(
			fmt.Sprintf("%s%d more, which witness-agent doctor lists", prefix, more), ""))
	}
	return append(critical, others...)
}

// localeUsable reports whether the server can load a locale. The result is cached, because each failure is logged.
func (c *Detector) localeUsable(ctx context.Context, ask sqlconn.QueryFunc, run, locale string) bool {
	if c.triedOf != run+c.localesOf {
		c.triedOf = run + c.localesOf
		c.tried = map[string]bool{}
	}
	usable, known := c.tried[locale]
	if !known {
		_, err := ask(ctx, "select set_config('lc_monetary', $1, true)", locale)
		if usable = !sqlconn.HasCode(err, "22023"); usable && err != nil {
			return true // Not known.
		}
		c.tried[locale] = usable
	}
	return usable
}

// inForce reports whether the server has loaded a file's current content. System views show the file as it is now, so
// the content at the last reload is cached. Edits without effect are ignored.
func (c *Detector) inForce(run, name, content string, changed bool) bool {
	if c.run != run || c.read == nil {
		c.run = run
		c.read = map[string]string{}
	}
	if !changed {
		c.read[name] = content
		return true
	}
	former, known := c.read[name]
	return known && former == content
}

// addressesInterval is how often this host's addresses are refreshed.
const addressesInterval = time.Minute

func (c *Detector) cachedAddresses(ctx context.Context, advertise string) []string {
	if c.named.all == nil || clock.Now().Sub(c.named.at) > addressesInterval {
		c.named.all = ownAddresses(ctx, advertise)
		c.named.at = clock.Now()
	}
	return c.named.all
}

// localeFiles change when a locale is installed or removed.
const localeFiles = "/usr/lib/locale"

// installedLocales returns the installed locales, or nil if they are unknown.
func (c *Detector) installedLocales(ctx context.Context) []string {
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
	c.localesOf = stamp
	c.localesThere = nil
	for line := range strings.Lines(string(out)) {
		c.localesThere = append(c.localesThere, plainLocale(strings.TrimSpace(line)))
	}
	return c.localesThere
}
