//go:build linux

package drift

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// authRule is one rule of pg_hba.conf, without anything secret.
type authRule struct {
	Type      string   `json:"type"` // local, host, hostssl, ...
	Databases []string `json:"databases"`
	Users     []string `json:"users"`
	Address   string   `json:"address,omitempty"`
	Mask      string   `json:"mask,omitempty"`
	Method    string   `json:"method"`
	Options   []string `json:"options,omitempty"`
	Secret    bool     `json:"secret,omitempty"` // an option is only a digest
	File      string   `json:"file"`
	Line      int      `json:"line"`
	// Text is the rule as the file has it, where String would lose something, such as quotes. Never set with Secret.
	Text   string `json:"text,omitempty"`
	Shared bool   `json:"shared,omitempty"` // written by each agent: for pair configure, or for a replica

	prefix netip.Prefix // the network, parsed once by clientRules; invalid for names
}

// text returns the rule as a line for another host's file.
func (r authRule) text() string { return cmp.Or(r.Text, r.String()) }

// words returns the rule's fields, with the given address.
func (r authRule) words(address string) []string {
	words := []string{r.Type, formatNames(r.Databases), formatNames(r.Users)}
	if r.Type != "local" {
		words = append(words, address)
	}
	words = append(words, r.Method)
	for _, option := range r.Options {
		words = append(words, hbaWord(option))
	}
	return words
}

func (r authRule) String() string { return strings.Join(r.words(r.network()), " ") }

// network returns the address and mask, in CIDR notation if possible.
func (r authRule) network() string {
	mask := net.ParseIP(r.Mask)
	if mask == nil {
		return hbaWord(r.Address)
	}
	bits := net.IPMask(mask.To16())
	if four := mask.To4(); four != nil && !strings.Contains(r.Address, ":") {
		bits = net.IPMask(four)
	}
	ones, size := bits.Size()
	if size == 0 {
		return r.Address + " " + r.Mask
	}
	return r.Address + "/" + strconv.Itoa(ones)
}

// formatNames returns a sorted, comma-separated list, because the order has no effect.
func formatNames(all []string) string {
	sorted := slices.Sorted(slices.Values(all))
	for i, name := range sorted {
		sorted[i] = hbaWord(name)
	}
	return strings.Join(slices.Compact(sorted), ",")
}

// hbaWord quotes a word where the file needs that.
func hbaWord(word string) string {
	if word != "" && !strings.ContainsAny(word, " \t\r\n,\"#") {
		return word
	}
	return sqlconn.QuoteName(word)
}

// hostNeutralText returns the rule with placeholders for both hosts' addresses, so that rules which admit the
// respective partner compare equal.
func (r authRule) hostNeutralText(own, partner Description) string {
	address := r.network()
	single := strings.TrimSuffix(strings.TrimSuffix(address, "/32"), "/128")
	switch {
	case slices.Contains(own.Addresses, single):
		address = "(this host)"
	case slices.Contains(partner.Addresses, single):
		address = "(the partner)"
	}
	return strings.Join(r.words(address), " ")
}

// clientRules returns the rules that apply to clients, without the agents' rules and duplicates.
func clientRules(d Description) []authRule {
	var all []authRule
	had := map[string]bool{}
	for _, r := range d.Rules {
		own := len(r.Users) == 1 && (r.Users[0] == d.Role ||
			(r.Type == "local" && r.Users[0] == d.Place.Super && slices.Equal(r.Databases, []string{"replication"})))
		if text := r.String(); !own && !had[text] {
			had[text] = true
			r.prefix, _ = netip.ParsePrefix(r.network())
			all = append(all, r)
		}
	}
	return all
}

// compareRules finds clients that only one host accepts. The first matching rule decides, so order matters only between
// overlapping rules with different outcomes.
//
// Both hosts should accept any client that either accepts, because after a switchover it is the primary that lacks the
// rule. For rules that reject clients, the primary is the reference.
func compareRules(serves, follows Description) []Difference {
	var lockouts []lockout
	if primary, mirror := serves.inForce(), follows.inForce(); primary.Rules != nil && mirror.Rules != nil {
		lockouts = findLockouts(primary, mirror)
	}
	var all []Difference
	if serves.Rules != nil && follows.Rules != nil {
		all = compareRuleFiles(serves, follows, lockouts)
	}
	if len(lockouts) == 0 {
		return all
	}
	refusal := fmt.Sprintf("%s would refuse clients that %s accepts, such as %v", follows.Host, serves.Host, lockouts[0])
	if len(all) > 0 && all[0].Host == follows.Host {
		all[0].Code, all[0].What = warning.ClientsLockedOut.Code, refusal+": "+all[0].What
		return all
	}
	// The files match or do not parse, so one server must be using an earlier version of its file.
	stale := follows
	if follows.LoadedRules == nil && serves.LoadedRules != nil {
		stale = serves
	}
	return append(all, Difference{
		Name: "loaded pg_hba.conf rules",
		Code: warning.ClientsLockedOut.Code, What: refusal, command: stale.Place.Reload(), Host: stale.Host,
		remedy: "make sure that pg_hba.conf of " + stale.Host + " is right, and reload it",
	})
}

// inForce returns the description with the rules that the server has loaded, if they are known.
func (d Description) inForce() Description {
	if d.LoadedRules != nil {
		d.Rules = d.LoadedRules
	}
	return d
}

// compareRuleFiles returns what to change on the mirror, and then what to change on the primary.
func compareRuleFiles(serves, follows Description, lockouts []lockout) []Difference {
	want := clientRules(serves)
	have := clientRules(follows)
	same := sameRules(want, have, serves, follows)
	at, back := pairUp(len(want), len(have), same)
	missing := effectiveUnmatched(want, at)
	extra := effectiveUnmatched(have, back)
	refuses := func(j int) bool {
		return extra[j] && (have[j].Method == reject || slices.ContainsFunc(lockouts, func(l lockout) bool {
			return l.blocker != nil && l.blocker.String() == have[j].String()
		}))
	}
	var here, lacks []string
	for i := range want {
		if missing[i] {
			here = append(here, want[i].lackedBy(follows, serves))
		}
	}
	order := otherOrder(want, have, at)
	for _, pair := range order {
		here = append(here, fmt.Sprintf("pg_hba.conf of %s has %q before %q, which %s has the other way round", follows.Host,
			pair[0], pair[1], serves.Host))
	}
	for j := range have {
		if refuses(j) {
			here = append(here, fmt.Sprintf("pg_hba.conf of %s rejects clients with the rule %q (line %d), which %s does "+
				"not have",
				follows.Host, have[j], have[j].Line, serves.Host))
		} else if extra[j] {
			lacks = append(lacks, have[j].lackedBy(serves, follows))
		}
	}
	var all []Difference
	if len(here) > 0 {
		e := edit{from: want, to: have, source: serves, target: follows,
			common: commonSubsequence(len(want), len(have), same)}
		e.insert = func(i int) bool { return missing[i] || len(order) > 0 }
		e.drop = func(j int) bool { return refuses(j) || (back[j] >= 0 && len(order) > 0) }
		all = append(all, e.difference(here))
	}
	if len(lacks) > 0 {
		turned := func(j, i int) bool { return same(i, j) }
		e := edit{from: have, to: want, source: follows, target: serves,
			common: commonSubsequence(len(have), len(want), turned)}
		e.insert = func(j int) bool { return extra[j] && !refuses(j) }
		e.drop = func(int) bool { return false }
		all = append(all, e.difference(lacks))
	}
	return all
}

// effectiveUnmatched marks the rules that have no equal on the other host and that some connection can reach.
func effectiveUnmatched(rules []authRule, equals []int) []bool {
	marks := make([]bool, len(rules))
	for i := range rules {
		marks[i] = equals[i] < 0 && !isShadowed(rules, i)
	}
	return marks
}

// reject is the authentication method that refuses a connection.
const reject = "reject"

func (r authRule) lackedBy(d, other Description) string {
	return fmt.Sprintf("pg_hba.conf of %s lacks the rule %q (line %d on %s)", d.Host, r, r.Line, other.Host)
}

// otherOrder finds rules that both hosts have, but in a different order that affects clients.
func otherOrder(want, have []authRule, at []int) (pairs [][2]authRule) {
	for i := range want {
		for k := range i {
			if at[i] >= 0 && at[k] > at[i] && want[k].conflictsWith(want[i]) {
				pairs = append(pairs, [2]authRule{have[at[i]], have[at[k]]})
			}
		}
	}
	return pairs
}

// sameRules returns a function that compares two rules, literally or by their host-neutral text.
func sameRules(want, have []authRule, serves, follows Description) func(i, j int) bool {
	texts := func(rules []authRule, own, partner Description) (plain, roles []string) {
		for _, r := range rules {
			plain = append(plain, r.String())
			roles = append(roles, r.hostNeutralText(own, partner))
		}
		return plain, roles
	}
	wantPlain, wantRoles := texts(want, serves, follows)
	havePlain, haveRoles := texts(have, follows, serves)
	return func(i, j int) bool { return wantPlain[i] == havePlain[j] || wantRoles[i] == haveRoles[j] }
}

// pairUp maps each element of two lists to the index of its equal in the other list, or to -1.
func pairUp(first, second int, same func(i, j int) bool) (at, back []int) {
	at = make([]int, first)
	back = make([]int, second)
	for j := range back {
		back[j] = -1
	}
	for i := range at {
		at[i] = -1
		for j := range back {
			if back[j] < 0 && same(i, j) {
				at[i] = j
				back[j] = i
				break
			}
		}
	}
	return at, back
}

// conflictsWith reports whether a connection can match both rules with different outcomes.
func (r authRule) conflictsWith(o authRule) bool {
	meet := func(a, b []string, groups string) bool {
		return slices.ContainsFunc(a, func(name string) bool {
			return slices.Contains(b, name) || name == "all" || strings.ContainsAny(name[:min(1, len(name))], groups)
		})
	}
	either := func(a, b []string, groups string) bool { return meet(a, b, groups) || meet(b, a, groups) }
	switch {
	case r.Method == o.Method && slices.Equal(r.Options, o.Options),
		(r.Type == "local") != (o.Type == "local"),
		!either(r.Users, o.Users, "+/"),
		slices.Contains(r.Databases, "replication") != slices.Contains(o.Databases, "replication"),
		!either(r.Databases, o.Databases, "+/@s"): // sameuser, samerole
		return false
	case r.Type == "local":
		return true
	}
	_, one, errOne := net.ParseCIDR(r.network())
	_, other, errOther := net.ParseCIDR(o.network())
	if errOne != nil || errOther != nil {
		return true // Only the server can resolve host names and samenet.
	}
	return one.Contains(other.IP) || other.Contains(one.IP)
}

// maxRules bounds the work of the diff. Differing rules beyond it are inserted together.
const maxRules = 2000

// edit copies rules from one host to the other. It uses one command per file, because each command changes the line
// numbers.
type edit struct {
	from, to       []authRule
	source, target Description
	common         []int // maps each index of from to an increasing index of to, or to -1
	insert         func(from int) bool
	drop           func(to int) bool // the rule is commented out
}

func (e edit) difference(found []string) Difference {
	d := Difference{Name: "pg_hba.conf of " + e.target.Host, Code: warning.HBADiffers.Code, What: engine.JoinFew(found),
		Host: e.target.Host}
	scripts := map[string]string{}
	var files []string
	add := func(file, text string) {
		if scripts[file] == "" {
			files = append(files, file)
		}
		scripts[file] += " -e " + proc.ShellQuote(text)
	}
	for i, r := range e.from {
		switch {
		case e.common[i] >= 0 || !e.insert(i):
		case r.Secret:
			d.remedy = fmt.Sprintf("copy line %d of %s on %s to %s", r.Line, r.File, e.source.Host, e.target.Place.HBA)
			return d
		default:
			if r.Method == "reject" {
				d.remedy = fmt.Sprintf("%s refuses clients by that rule; if that is a mistake, remove line %d of %s there "+
					"instead, because the command makes %s refuse them too", e.source.Host, r.Line, r.File, e.target.Host)
			}
			file, where := e.before(i)
			add(file, where+`\`+strings.ReplaceAll(r.text(), `\`, `\\`))
		}
	}
	for j, r := range e.to {
		if e.drop(j) && !slices.Contains(e.common, j) {
			add(r.File, strconv.Itoa(r.Line)+"s/^/#/")
		}
	}
	var commands []string
	for _, file := range files {
		commands = append(commands, "sed -i"+scripts[file]+" "+proc.ShellQuote(file))
	}
	d.command = strings.Join(append(commands, e.target.Place.Reload()), " && ")
	return d
}

// before returns where to insert a rule: before the next rule that both hosts have, or at the end.
func (e edit) before(i int) (file, where string) {
	for _, j := range e.common[i:] {
		if j >= 0 {
			return e.to[j].File, strconv.Itoa(e.to[j].Line) + "i"
		}
	}
	return e.target.Place.HBA, "$a"
}

// commonSubsequence computes the longest common subsequence. It maps each index of the first list to an increasing
// index of the second, or to -1.
func commonSubsequence(first, second int, same func(i, j int) bool) []int {
	at := make([]int, first)
	for i := range at {
		at[i] = -1
	}
	// Common prefix and suffix, usually everything.
	begin := 0
	end := 0
	for begin < min(first, second) && same(begin, begin) {
		at[begin] = begin
		begin++
	}
	for end < min(first, second)-begin && same(first-1-end, second-1-end) {
		end++
		at[first-end] = second - end
	}
	rows := min(first-begin-end, maxRules)
	columns := min(second-begin-end, maxRules)
	length := make([][]int16, rows+1)
	for i := range length {
		length[i] = make([]int16, columns+1)
	}
	for i := rows - 1; i >= 0; i-- {
		for j := columns - 1; j >= 0; j-- {
			length[i][j] = max(length[i+1][j], length[i][j+1])
			if same(begin+i, begin+j) {
				length[i][j] = max(length[i][j], length[i+1][j+1]+1)
			}
		}
	}
	for i, j := 0, 0; i < rows && j < columns; {
		switch {
		case same(begin+i, begin+j) && length[i][j] == length[i+1][j+1]+1:
			at[begin+i] = begin + j
			i = i + 1
			j = j + 1
		case length[i+1][j] == length[i][j]:
			i++
		default:
			j++
		}
	}
	return at
}

// userMap is one line of pg_ident.conf.
type userMap struct {
	Map    string `json:"map"`
	System string `json:"system"`
	User   string `json:"user"`
}

func (m userMap) String() string {
	return hbaWord(m.Map) + " " + hbaWord(m.System) + " " + hbaWord(m.User)
}

// compareMaps finds pg_ident.conf lines that one host lacks. Their order has no effect.
func compareMaps(serves, follows Description) []Difference {
	var all []Difference
	for _, pair := range [][2]Description{{follows, serves}, {serves, follows}} {
		d := pair[0]
		lines := missingMaps(pair[0], pair[1])
		if len(lines) == 0 {
			continue
		}
		words := []string{`printf '\n%s\n'`}
		for _, line := range lines {
			words = append(words, proc.ShellQuote(line))
		}
		code := warning.IdentDiffers.Code
		if d.Host == follows.Host && slices.ContainsFunc(serves.Maps, func(m userMap) bool {
			return !slices.Contains(follows.Maps, m) && m.usedBy(serves.Rules)
		}) {
			code = warning.ClientsLockedOut.Code
		}
		all = append(all, Difference{
			Name: "pg_ident.conf of " + d.Host, Code: code, Host: d.Host,
			What:    fmt.Sprintf("pg_ident.conf of %s lacks %s", d.Host, engine.JoinFew(quoteAll(lines))),
			command: strings.Join(words, " ") + " >> " + proc.ShellQuote(d.Place.Ident) + " && " + d.Place.Reload(),
		})
	}
	return all
}

func (m userMap) usedBy(rules []authRule) bool {
	return slices.ContainsFunc(rules, func(r authRule) bool { return slices.Contains(r.Options, "map="+m.Map) })
}

// missingMaps returns the lines of the other host's pg_ident.conf that d lacks; none if d's are unknown.
func missingMaps(d, other Description) []string {
	var lines []string
	for _, m := range other.Maps {
		if d.Maps != nil && !slices.Contains(d.Maps, m) && !slices.Contains(lines, m.String()) {
			lines = append(lines, m.String())
		}
	}
	return lines
}

func quoteAll(lines []string) []string {
	all := make([]string, len(lines))
	for i, line := range lines {
		all[i] = strconv.Quote(line)
	}
	return all
}
