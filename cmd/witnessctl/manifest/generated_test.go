package manifest

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"
)

// The generated files are trees of string, list and mapping.
type (
	list    []any
	mapping []field
	field   struct {
		key   string
		value any
	}
)

// generator draws pairs, and writes them in ways that YAML defines as equal.
type generator struct {
	*rand.Rand
	anchors []string // the lines of the x- sections of the file being written
}

// pick returns one of the choices, which are separated by bars.
func (g *generator) pick(choices string) string {
	all := strings.Split(choices, "|")
	return all[g.IntN(len(all))]
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g *generator) drawPair(n int) mapping {
	a, b := fmt.Sprint("a", n), fmt.Sprint("b", n)
	p := mapping{{"name", fmt.Sprint(g.pick("sales|00|1."), n)}, {"hosts", list{a, b + "=x"}}, {"initial_primary", a}}
	rule := strings.Join([]string{"host", g.pick(`app|"a b"|a,b`), "all", g.pick("10.0.0.0/8|::1/128"), "md5"}, g.pick(" |\t|\t\t| \t"))
	for _, optional := range []field{
		{"replicas", list{mapping{{"host", fmt.Sprint("c", n)}, {"spare", g.pick("true|no")}}}},
		{"labels", mapping{{"team", g.pick("hr|007|null")}, {"zone", list{"a", "b"}}}},
		{"policy", mapping{{"rto", g.pick("1m|90s")}, {"strict", "true"}, {"drill_window", "sat 02:00-04:00"}}},
		{"settings", mapping{{"jit", g.pick("off|0x1F|~|")}, {"log_line_prefix", g.pick(`%m [%p] |a  b|a: b|a #b|a#b|it's|\t"|- a|Zürich|*|---`)}}},
		{"pg_hba", list{rule, "host b b all md5"}},
	} {
		if g.oneIn(2) {
			p = append(p, optional)
		}
	}
	return p
}

func (g *generator) space() string { return g.pick(" | | |  |\t| \t") }

func (g *generator) endLine() string {
	return g.pick("||||| |\t| # a: [b|\t# it's") + "\n" + g.pick("|||||||\n|# ---\n|    # - a\n|  \n")
}

func (g *generator) writeText(text string, inFlow bool) string {
	isPlain := text != "" && text == strings.TrimSpace(text) && text != "null" && !strings.ContainsAny(text[:1], `%~*-\"`) &&
		!strings.Contains(text, ": ") && !strings.Contains(text, " #") && (!inFlow || !strings.ContainsAny(text, `,[]:"`))
	switch n := g.IntN(6); {
	case n == 0:
		return "'" + strings.ReplaceAll(text, "'", "''") + "'"
	case n == 1:
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
	case isPlain:
		return text
	}
	return strconv.QuoteToASCII(text)
}

// share moves a value to an x- section, and returns its alias.
func (g *generator) share(value any) string {
	text := g.writeFlow(value)
	if text[0] == '*' { // An alias cannot have an anchor.
		return text
	}
	name := fmt.Sprint("a", len(g.anchors))
	g.anchors = append(g.anchors, "x-"+name+":"+g.pick(" |\n  any: ")+"&"+name+g.space()+text+g.endLine())
	return "*" + name
}

// writeKeys returns the entries of a mapping in any order, of which some may come from a merge.
func (g *generator) writeKeys(m mapping, write func(any) string) (entries []string) {
	if len(m) > 1 && g.oneIn(6) {
		entries, m = []string{"<<: " + g.share(m[1:]) + write(nil)}, m[:1]
	}
	for _, f := range m {
		entries = append(entries, g.writeText(f.key, true)+":"+write(f.value))
	}
	g.Shuffle(len(entries), func(i, j int) { entries[i], entries[j] = entries[j], entries[i] })
	return entries
}

func (g *generator) writeFlow(value any) string {
	if value != nil && g.oneIn(12) {
		return g.share(value)
	}
	switch v := value.(type) {
	case string:
		return g.writeText(v, true)
	case list:
		var items []string
		for _, item := range v {
			items = append(items, g.writeFlow(item))
		}
		return "[" + strings.Join(items, ","+g.space()) + g.pick("|| |,") + "]"
	case mapping:
		entries := g.writeKeys(v, func(value any) string { return " " + g.writeFlow(value) })
		return "{" + strings.Join(entries, g.pick(", |,\t|,\n"+strings.Repeat(" ", 24))) + "}"
	}
	return ""
}

// writeBlock returns what follows the colon or dash of a line with the given indentation.
func (g *generator) writeBlock(value any, indent string) string {
	inner := indent + g.pick("  |    ")
	if value == nil {
		return g.endLine()
	}
	if g.oneIn(4) {
		return g.space() + g.writeFlow(value) + g.endLine()
	}
	switch v := value.(type) {
	case list:
		text := g.endLine()
		for _, item := range v {
			text += inner + "-" + g.writeBlock(item, inner)
		}
		return text
	case mapping:
		return g.endLine() + inner + strings.Join(g.writeKeys(v, func(value any) string { return g.writeBlock(value, inner) }), inner)
	}
	if text := value.(string); text != "" && text == strings.TrimSpace(text) && g.oneIn(8) {
		return " " + []string{"|-", ">-"}[g.IntN(2)] + g.pick("| # a") + "\n" + inner + text + "\n"
	}
	return g.space() + g.writeText(value.(string), false) + g.endLine()
}

func (g *generator) writeFile(pairs list) string {
	g.anchors = nil
	body := "pairs:" + g.writeBlock(pairs, "")
	return g.pick("||# a\n|---\n|--- # a\n|---\n# pairs: []\n---\n|---\n---\n---\n|%YAML 1.2\n---\n") +
		strings.Join(g.anchors, "") + body + g.pick("|||---\n|...\n|---\n# a\n---\n|# a")
}

func (g *generator) encode(text string) []byte {
	text = strings.ReplaceAll(text, "\n", g.pick("\n|\n|\r\n|\r"))
	if !g.oneIn(5) {
		return []byte(g.pick("||\ufeff") + text)
	}
	raw, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text)))
	return raw
}

// planText returns the changes that create the pairs of the files, or the first problem or warning.
func planText(files ...File) (changes, complaint string) {
	wanted, warnings, problems := Parse(files)
	if all := append(problems, warnings...); len(all) > 0 {
		return "", all[0]
	}
	plans, problems := PlanAll(wanted, nil, Options{})
	for _, plan := range plans {
		for _, step := range plan.Steps {
			changes += fmt.Sprintln(plan.Name, step.Changes)
		}
	}
	return changes, strings.Join(problems, "; ")
}

func writeJSON(value any) string {
	var parts []string
	switch v := value.(type) {
	case list:
		for _, item := range v {
			parts = append(parts, writeJSON(item))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case mapping:
		for _, f := range v {
			parts = append(parts, writeJSON(f.key)+":"+writeJSON(f.value))
		}
		return "{" + strings.Join(parts, ",") + "}"
	}
	return strconv.Quote(value.(string))
}

// TestGeneratedFiles: however pairs are written, the plan is that of their JSON form. If some of them are in a place
// where they do not belong, the result is that plan or a complaint, but never a smaller plan.
func TestGeneratedFiles(t *testing.T) {
	for seed := range uint64(300) {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
		pairs := list{g.drawPair(0), g.drawPair(1), g.drawPair(2)}
		want, complaint := planText(File{"json", []byte(writeJSON(mapping{{"pairs", pairs}}))})
		if complaint != "" {
			t.Fatalf("seed %d: %s", seed, complaint)
		}
		cut := 1 + g.IntN(len(pairs)-1)
		first, second := g.writeFile(pairs[:cut]), g.writeFile(pairs[cut:])
		for _, texts := range [][]string{{g.writeFile(pairs)}, {first, second}} {
			var files []File
			for i, text := range texts {
				files = append(files, File{fmt.Sprint("file", i), g.encode(text)})
			}
			if got, complaint := planText(files...); got != want {
				t.Fatalf("seed %d: %s\ngot\n%swant\n%sfrom\n%s", seed, complaint, got, want, strings.Join(texts, "\n====\n"))
			}
		}
		joined := first + "\n" + g.pick("|---\n|---\n---\n|---\n# a\n---\n|...\n|...\n---\n|...\n...\n|--- ~\n---\n") +
			strings.Replace(second, "pairs:", g.pick("pairs:|pairs:|x-pairs:|x-pairs: &unused|pair: &unused|Pairs:"), 1)
		if got, complaint := planText(File{"joined", g.encode(joined)}); got != want && complaint == "" {
			t.Fatalf("seed %d: got\n%swant\n%sfrom\n%s", seed, got, want, joined)
		}
	}
}

func TestNothingIsDropped(t *testing.T) {
	const hr = "pairs:\n- name: hr\n  hosts: [a, b]\n  initial_primary: a\n  "
	for text, want := range map[string]string{
		"defaults: {policy: {strict: true}}":            "f:1: defaults apply only to the pairs in their own file",
		"defaults: {policy: {strict: true}}\npairs: []": "f:1: defaults apply only",
		"pairs:\n# - name: hr":                          "f:1: there is no list",
		"{}":                                            "f:1: there is no list",
		string(Export()):                                "",

		"x-defaults: {policy: {rto: 1m}}\n" + hr:                "f:1:28: nothing uses this part of x-defaults",
		"x-defaults: &d {policy: {rto: 1m}}\n" + hr:             "f:1:13: nothing uses",
		"x-a: {p: &p {rto: 1m}, rpo: 1m}\n" + hr + "policy: *p": "f:1:29: nothing uses",
		"x-a: &p {rto: 1m}\nx-b: &p {}\n" + hr + "policy: *p":   "f:1:6: nothing uses",
		"defaultz: &d {policy: {rto: 1m}}\n" + hr:               "did you mean defaults?",
		"common: &p {rto: 1m}\n" + hr + "policy: *p":            "name the key x-common",
		"x_common: &p {rto: 1m}\n" + hr + "policy: *p":          "name the key x-common",
		hr + "x-a: &a 1": `unknown field "x-a"`,
		"x-a: &p {rto: 1m}\n" + hr + "policy: {<<: *p, rto: 2m}":                                               "f:1:10: rto has no effect",
		hr + "policy: {<<: &p {rto: 1m}, rto: 2m}\n- {name: x, hosts: [c, d], initial_primary: c, policy: *p}": "",

		hr + "policy:\n    strict:":       "f:6:5: strict has no value",
		hr + `policy: {prefer: ""}`:       "f:5: prefer must be",
		hr + "settings: {a: !vault b}":    "f:5:17: a has a tag",
		hr + "policy: {rto: !!null 1m}":   "would be ignored",
		hr + "\n---\n# a\n---\npairs: []": "a second YAML document",
	} {
		_, got := planText(File{"f", []byte(text)}, File{"other", []byte("pairs: []")})
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestKeysThatNeedAnother(t *testing.T) {
	for keys, want := range map[string]string{
		"policy: {drill_degree: pull-plug}":                                      "[drill_degree has no effect without drill_window]",
		"policy: {prefer: off}\ndefaults: {policy: {failback: sat 02:00-04:00}}": "[failback has no effect without prefer]",
		"policy: {drill_degree: switchover, failback: off}":                      "[]",
		"policy: {drill_degree: pull-plug, drill_window: sat 02:00-04:00}":       "[]",
	} {
		wanted, _, _ := Parse([]File{{"f", []byte(sales + keys)}})
		if plan, _ := PlanPair(wanted[0], livePair(), Options{}); fmt.Sprint(plan.Notes) != want {
			t.Errorf("%s: got %q, want %s", keys, plan.Notes, want)
		}
	}
}
