// Package manifest reads and writes the files that describe pairs, and plans the API calls that make a witness match
// them. It uses no clock, I/O or goroutine.
//
// It guarantees that:
//   - no plan removes a pair, changes a host's role or restarts a database;
//   - all that a file contains reaches the plan, or causes a problem, a warning or a note;
//   - a key that a file omits is not changed;
//   - the roles that a pair's hosts have at present are never a difference;
//   - the result of [Export] needs no change.
//
// It cannot foresee what only hosts and nodes know, such as whether the database accepts a setting.
package manifest

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// The witness's limits for one pair, checked here so that a file is refused before its first change.
const (
	maxReplicas    = 8
	maxDelay       = 7 * 24 * time.Hour
	maxLabels      = 16
	maxSettings    = 64
	maxRules       = 32
	maxSharedBytes = 16 << 10
	minWindow      = 10 * time.Minute
)

const defaultInstance = "main"

// File is the name and the content of a file.
type File struct {
	Name    string
	Content []byte
}

type document struct {
	Defaults struct {
		Policy policySection `yaml:"policy"`
	} `yaml:"defaults"`
	Pairs []Pair `yaml:"pairs"`
}

// Pair is the wanted state of a pair. A nil list or map is not managed; any other, except Policy, is complete.
type Pair struct {
	Name           string                          `yaml:"name"`
	Hosts          []string                        `yaml:"hosts"` // HOST[=INSTANCE], in any order
	InitialPrimary string                          `yaml:"initial_primary"`
	Replicas       []replica                       `yaml:"replicas"`
	Labels         map[string]configfile.OneOrMore `yaml:"labels"` // a key may repeat
	Policy         policySection                   `yaml:"policy"`
	Settings       map[string]*string              `yaml:"settings"`
	IgnoreSettings []string                        `yaml:"ignore_settings"`
	Rules          []string                        `yaml:"pg_hba"`

	source        source
	defaultPolicy policySection
}

type replica struct {
	Host  string         `yaml:"host"` // HOST[=INSTANCE]
	Spare *bool          `yaml:"spare"`
	Delay *time.Duration `yaml:"delay"`
}

// source is a section of a file.
type source struct {
	file, path string
	lines      configfile.Lines
}

// locate returns FILE:LINE of a key in the section.
func (s source) locate(key string) string {
	return fmt.Sprintf("%s:%d", s.file, s.lines.Find(s.path+"."+key))
}

// Problems lists why files cannot be applied. Each entry begins with the file and the line.
type Problems []string

func (l *Problems) addf(at source, key, format string, args ...any) {
	*l = append(*l, at.locate(key)+": "+fmt.Sprintf(format, args...))
}

func (l *Problems) addError(at source, key string, err error) {
	if err != nil {
		l.addf(at, key, "%v", err)
	}
}

// withoutRepeats keeps the first of equal entries. A mistake under an anchor is found once for each alias.
func (l *Problems) withoutRepeats() Problems {
	seen := map[string]bool{}
	return slices.DeleteFunc(*l, func(problem string) bool {
		repeated := seen[problem]
		seen[problem] = true
		return repeated
	})
}

// Parse returns the pairs of all files, and every problem that can be found without a witness. Warnings name what is
// valid but has no effect.
func Parse(files []File) (pairs []*Pair, warnings []string, problems Problems) {
	byName := map[string]*Pair{}
	hasList := false
	for _, f := range files {
		var doc document
		read, err := configfile.DecodeInventory(f.Name, f.Content, &doc)
		if errors.Is(err, io.EOF) { // only comments
			continue
		}
		if err != nil {
			problems = append(problems, err.Error())
			continue
		}
		hasList = true
		lines := read.Lines
		warnings = append(warnings, read.Warnings...)
		warnings = append(warnings, doc.check(source{f.Name, "defaults", lines}, &problems)...)
		for i := range doc.Pairs {
			p := &doc.Pairs[i]
			p.source = source{f.Name, fmt.Sprintf("pairs[%d]", i), lines}
			p.defaultPolicy = doc.Defaults.Policy
			p.check(&problems)
			if first := byName[p.Name]; first != nil && p.Name != "" {
				problems.addf(p.source, "name", "pair %s is already defined at %s", p.Name, first.source.locate("name"))
			}
			byName[p.Name] = p
			pairs = append(pairs, p)
		}
	}
	if !hasList && len(problems) == 0 { // A failed export leaves an empty file, which must not pass as "no drift".
		for _, f := range files {
			problems = append(problems, f.Name+":1: there is no list of pairs; witnessctl export shows the format")
		}
	}
	return pairs, warnings, problems.withoutRepeats()
}

// check refuses a file that contributes nothing, and returns warnings. "pairs: []" is a contribution: Export writes it.
func (d *document) check(defaults source, problems *Problems) (warnings []string) {
	checkPolicyKeys(d.Defaults.Policy, defaults, problems)
	const scope = "defaults apply only to the pairs in their own file"
	hasDefaults := (&Pair{defaultPolicy: d.Defaults.Policy}).overridePolicy(defaultPolicy()) != defaultPolicy()
	switch {
	case d.Pairs == nil && d.Defaults.Policy != nil:
		problems.addf(defaults, "policy", "%s, and this one has none; copy them into the files of the pairs", scope)
	case d.Pairs == nil:
		problems.addf(defaults, "policy", `there is no list of pairs; write "pairs: []" for none, or remove the file`)
	case len(d.Pairs) == 0 && hasDefaults:
		return []string{defaults.locate("policy") + ": " + scope + ", and this one has none"}
	}
	return nil
}

// HasPairs reports whether a file that is not read, because of its name, looks like a list of pairs.
func HasPairs(content []byte) bool { return pairsKey.Match(configfile.Decode(content)) }

var pairsKey = regexp.MustCompile(`(?m)(^|[\r{,]\s*)["']?(pairs|defaults)["']?\s*:`)

func (p *Pair) check(problems *Problems) {
	problems.addError(p.source, "name", protocol.CheckName("the pair's name", p.Name))
	p.checkHosts(problems)
	p.checkBlankSections(problems)
	checkPolicyKeys(p.Policy, p.source, problems)
	p.checkSettings(problems)
	for _, key := range slices.Sorted(maps.Keys(p.Labels)) {
		if len(p.Labels[key]) == 0 {
			problems.addf(p.source, "labels."+key, "label %q has no value", key)
		}
		for _, value := range p.Labels[key] {
			problems.addError(p.source, "labels."+key, protocol.CheckLabel(key+"="+value))
		}
	}
	if n := len(p.listLabels()); n > maxLabels {
		problems.addf(p.source, "labels", "%d labels exceed the limit of %d", n, maxLabels)
	}
}

// checkBlankSections refuses a section whose last entry was deleted. Treating it as omitted would keep that entry.
func (p *Pair) checkBlankSections(problems *Problems) {
	check := func(key, empty string, isNil bool) {
		if isNil && p.source.lines[p.source.path+"."+key] != 0 {
			problems.addf(p.source, key, "%s has no value: write %s for none, or delete the line to leave it as it is",
				key, empty)
		}
	}
	check("replicas", "[]", p.Replicas == nil)
	check("labels", "{}", p.Labels == nil)
	check("settings", "{}", p.Settings == nil)
	check("pg_hba", "[]", p.Rules == nil)
}

func (p *Pair) checkHosts(problems *Problems) {
	if len(p.Hosts) != 2 {
		problems.addf(p.source, "hosts", "hosts must name two hosts, as in [db1, db2]; list any others under replicas")
		return
	}
	hosts := p.listHosts()
	seen := map[string]bool{}
	for _, h := range hosts {
		problems.addError(p.source, h.key, protocol.CheckName("the host's name", h.name))
		if h.hasInstance {
			problems.addError(p.source, h.key, protocol.CheckName("the instance's name", h.instance))
		}
		if seen[h.name] {
			problems.addf(p.source, h.key, "host %s is named twice in this pair", h.name)
		}
		seen[h.name] = true
		if c := h.replica; c != nil && c.Delay != nil && (*c.Delay < 0 || *c.Delay > maxDelay) {
			problems.addf(p.source, h.key+".delay", "delay must be between 0s and %s", formatDuration(maxDelay))
		}
	}
	if name := p.InitialPrimary; name != "" && name != hosts[0].name && name != hosts[1].name {
		problems.addf(p.source, "initial_primary", "initial_primary must be %s or %s", hosts[0].name, hosts[1].name)
	}
}

// host is an entry of hosts or replicas.
type host struct {
	name, instance string
	hasInstance    bool
	key            string   // for source.locate
	replica        *replica // nil for an entry of hosts
}

func (h host) toMember() *witnessv1.Member {
	return &witnessv1.Member{Host: h.name, Instance: h.instance}
}

// listHosts returns the entries of hosts, and then those of replicas.
func (p *Pair) listHosts() (all []host) {
	add := func(text, key string, c *replica) {
		name, instance, hasInstance := strings.Cut(text, "=")
		all = append(all, host{name, instance, hasInstance, key, c})
	}
	for i, text := range p.Hosts {
		add(text, fmt.Sprintf("hosts[%d]", i), nil)
	}
	for i, c := range p.Replicas {
		add(c.Host, fmt.Sprintf("replicas[%d]", i), &c)
	}
	return all
}

func (p *Pair) hasHost(name string) bool {
	return slices.ContainsFunc(p.listHosts(), func(h host) bool { return h.name == name })
}

// listLabels returns the labels as the witness stores them.
func (p *Pair) listLabels() (labels []string) {
	for key, values := range p.Labels {
		for _, value := range values {
			labels = append(labels, key+"="+value)
		}
	}
	slices.Sort(labels)
	return slices.Compact(labels)
}
