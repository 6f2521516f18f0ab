package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

const (
	off           = "off"
	customProfile = "custom"
)

// policyKey is a key of the policy section, named after its flag of pair set.
type policyKey struct {
	name string
	get  func() string // returns the canonical spelling
	set  func(string) error
}

// keys returns the accessors of p in the order in which they apply: a later key may refine an earlier one.
func (p *policy) keys() []policyKey {
	return []policyKey{
		{"profile", p.findProfile, p.setProfile},
		durationKey("heartbeat", &p.Heartbeat),
		durationKey("lease", &p.Lease),
		durationKey("guard", &p.Guard),
		durationKey("mirror_timeout", &p.MirrorTimeout),
		durationKey("release_timeout", &p.ReleaseTimeout),
		durationKey("promote_timeout", &p.PromoteTimeout),
		durationKey("rto", &p.RTO),
		durationKey("rpo", &p.RPO),
		durationKey("mirror_lag_timeout", &p.MirrorLagTimeout),
		boolKey("leave_sick", &p.leaveSick),
		withOff(policyKey{"disposable_tables", func() string { return p.disposableTables }, p.setDisposableTables}, off,
			&p.disposableTables, ""),
		boolKey("strict", &p.strict),
		withOff(durationKey("spare_after", &p.SpareAfter), off, &p.SpareAfter, timing.SpareOff),
		withOff(durationKey("site_failover", &p.SiteLimit), off, &p.SiteLimit, 0),
		withOff(policyKey{"sites", func() string { return p.sites }, p.setSites}, "auto", &p.sites, ""),
		withOff(policyKey{"prefer", func() string { return p.prefer }, p.setPrefer}, off, &p.prefer, ""),
		withOff(policyKey{"failback", func() string { return p.failback }, p.setFailback}, off, &p.failback, ""),
		withOff(policyKey{"drill_window", p.drills.formatWindow, p.drills.setWindow}, off, &p.drills, drills{}),
		{"drill_degree", p.drills.formatDegree, p.drills.setDegree},
	}
}

// policySection holds the text of each key. A key without a value has nil, and counts as omitted.
type policySection map[string]*string

func checkPolicyKeys(section policySection, at source, problems *Problems) {
	keys := new(policy).keys()
	for _, name := range slices.Sorted(maps.Keys(section)) {
		i := slices.IndexFunc(keys, func(k policyKey) bool { return k.name == name })
		if i < 0 {
			nearest := slices.MinFunc(keys, func(a, b policyKey) int {
				return cmp.Compare(configfile.EditDistance(name, a.name), configfile.EditDistance(name, b.name))
			})
			problems.addf(at, "policy."+name, "unknown field %q in policy; the most similar is %s", name, nearest.name)
			return // Suggestions for a thousand keys would be slow.
		}
		if section[name] == nil {
			continue
		}
		if err := keys[i].set(*section[name]); err != nil {
			problems.addf(at, "policy."+name, "%s %v", name, err)
		}
	}
}

func durationKey(name string, d *time.Duration) policyKey {
	return policyKey{name, func() string { return formatDuration(*d) }, func(text string) (err error) {
		*d, err = configfile.ParseValue[time.Duration](text)
		if err == nil && *d <= 0 {
			return errors.New("must be a positive duration")
		}
		return err
	}}
}

func boolKey(name string, b *bool) policyKey {
	return policyKey{name, func() string { return strconv.FormatBool(*b) }, func(text string) (err error) {
		*b, err = configfile.ParseValue[bool](text)
		return err
	}}
}

// withOff adds a word that stands for offValue. YAML 1.1 tools, such as Ansible, rewrite off as false.
func withOff[T comparable](k policyKey, word string, value *T, offValue T) policyKey {
	get := func() string {
		if *value == offValue {
			return word
		}
		return k.get()
	}
	return policyKey{k.name, get, func(text string) error {
		if strings.EqualFold(text, word) || strings.EqualFold(text, "false") {
			*value = offValue
		} else if err := k.set(text); err != nil {
			return fmt.Errorf("%w, or %s", err, word)
		}
		return nil
	}}
}

// formatDuration is exact, but omits trailing units that are zero.
func formatDuration(d time.Duration) string {
	return strings.Replace(strings.Replace(d.String(), "h0m0s", "h", 1), "m0s", "m", 1)
}

func (p *policy) withProfile(t timing.Profile) policy {
	q := *p
	q.Heartbeat = t.Heartbeat
	q.Lease = t.Lease
	q.Guard = t.Guard
	q.MirrorTimeout = t.MirrorTimeout
	q.ReleaseTimeout = timing.DefaultReleaseTimeout
	q.PromoteTimeout = timing.DefaultPromoteTimeout
	return q
}

func (p *policy) findProfile() string {
	for _, t := range timing.Profiles() {
		if p.withProfile(t) == *p {
			return t.Name
		}
	}
	return customProfile
}

func (p *policy) setProfile(name string) error {
	for _, t := range timing.Profiles() {
		if configfile.MatchWord(name, t.Name) == t.Name {
			*p = p.withProfile(t)
			return nil
		}
	}
	return errors.New("must be " + timing.ProfileNames)
}

func (p *policy) setSites(text string) error {
	names := strings.Split(text, ",")
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
		if i > 1 || protocol.CheckName("site", names[i]) != nil {
			return errors.New("must be the primary's site and the mirror's, as in north,south")
		}
	}
	p.sites = strings.Join(slices.Compact(names), ",")
	return nil
}

func (p *policy) setPrefer(name string) error {
	p.prefer = name
	if protocol.CheckName("host", name) != nil {
		return errors.New("must be a host's name")
	}
	return nil
}

func (p *policy) setDisposableTables(text string) error {
	p.disposableTables = text
	return protocol.CheckTableList(text)
}

func normalizeWindow(text string) string {
	return strings.ToLower(strings.Join(strings.Fields(text), " "))
}

func (p *policy) setFailback(text string) error {
	p.failback = normalizeWindow(text)
	if w, ok := protocol.ParseWindow(p.failback); !ok || w.Length() < minWindow {
		return fmt.Errorf(`must be a window of at least %s in UTC, such as "daily 02:00-04:00"`, formatDuration(minWindow))
	}
	return nil
}

// drills is a drill schedule. The zero value means none.
type drills struct {
	day, from, to uint32 // as in the API
	pullPlug      bool
}

func (d *drills) formatWindow() string {
	return fmt.Sprintf("%s %02d:%02d-%02d:%02d", protocol.Weekdays()[(d.day-1)%7], d.from/60, d.from%60, d.to/60, d.to%60)
}

func (d *drills) setWindow(text string) error {
	w, ok := protocol.ParseWindow(normalizeWindow(text))
	if !ok || len(w.Days) != 1 || w.Length() < minWindow {
		return fmt.Errorf(`must be a weekly window of at least %s in UTC, such as "sat 02:00-04:00"`,
			formatDuration(minWindow))
	}
	d.day, d.from, d.to = uint32(w.Days[0]), uint32(w.From.Minutes()), uint32(w.To.Minutes())
	return nil
}

const degreeSwitchover, degreePlug = "switchover", "pull-plug"

func (d *drills) formatDegree() string {
	if d.pullPlug {
		return degreePlug
	}
	return degreeSwitchover
}

// setDegree has no effect without a window, because the witness then stores no degree.
func (d *drills) setDegree(text string) error {
	word := configfile.MatchWord(text, degreeSwitchover, degreePlug)
	if word != degreeSwitchover && word != degreePlug {
		return fmt.Errorf("must be %s or %s", degreeSwitchover, degreePlug)
	}
	d.pullPlug = word == degreePlug && d.day != 0
	return nil
}
