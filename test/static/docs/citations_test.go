package docs

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// foreignWords belong to other products, and our source does not mention them.
var foreignWords = []string{
	"wait_primary", "failsafe_mode", "synchronous_mode_strict", "server_login_retry", "query_wait_timeout", "archive_timeout",
	"summarize_wal", "innodb_buffer_pool_dump_pct", "--chunk-time 0.1", "--tc-heuristic-recover",
}

// removedWords are no longer in the product. Only the changelog may cite them.
var removedWords = []string{"fence_level_chosen", "--addresses", "would_found_second_witness", "--partner-is-off"}

func TestCitations(t *testing.T) {
	x := buildIndex(t)
	for _, name := range slices.Sorted(maps.Keys(x.files)) {
		lines := slices.DeleteFunc(strings.Split(x.files[name], "\n"), func(l string) bool {
			return !strings.Contains(l, "docs/") // much faster than the pattern
		})
		for _, target := range pagePath.FindAllStringSubmatch(strings.Join(lines, "\n"), -1) {
			if !x.hasTarget(target[1]) {
				t.Errorf("%s: no page %s", name, target[1])
			}
		}
		if path.Ext(name) == ".md" && !strings.HasPrefix(name, "test/") {
			for _, missing := range x.checkPage(name, x.files[name]) {
				if name != "CHANGELOG.md" || !slices.Contains(removedWords, strings.TrimPrefix(missing, "identifier ")) {
					t.Errorf("%s: no %s", name, missing)
				}
			}
		}
	}
}

func TestWrongCitationsAreFound(t *testing.T) {
	x := buildIndex(t)
	for text, want := range map[string]string{
		"[a](nowhere.md)":                                "link target nowhere.md",
		"[a](../README.md#nowhere)":                      "link target ../README.md#nowhere",
		"rows `crash`, `host` and\n`meteor`":             "measured row meteor",
		"`witnessctl pair explode x`":                    "command witnessctl pair explode",
		"`pair explode`":                                 "command witnessctl pair explode",
		"```sh\nsudo witness-agent explode\n```":         "command witness-agent explode",
		"```\nwitnessctl pair show x \\\n  --armed\n```": "flag --armed of witnessctl pair show",
		"`--explode`":                                    "identifier --explode",
		"`gate.lisen`":                                   "key gate.lisen",
		"`keep_nothing`":                                 "identifier keep_nothing",
		"```yaml\ninstances:\n  - gate: {level: 1}\n```": "key gate.level",
		"*TestMeteor*":                                   "identifier TestMeteor",
		"`make explode`":                                 "make target explode",
		"`agent/explode.go`":                             "file agent/explode.go",
		"`witnessctl pair wait x --armed | grep --color y`, `gate.listen`, `make test`": "",
	} {
		if got := strings.Join(x.checkPage("docs/page.md", text), "; "); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

var (
	pagePath    = regexp.MustCompile(`(?:^|[^\w/]|\.\./)(docs/[\w/-]+\.md(?:#[\w-]+)?)`)
	codeBlock   = regexp.MustCompile("(?s)```(\\w*)\n(.*?)```")
	codeSpan    = regexp.MustCompile("`([^`]+)`")
	link        = regexp.MustCompile(`\]\(([^):]+)\)`)
	rowList     = regexp.MustCompile("\\b[Rr]ows?((?:,?\\s+(?:and\\s+)?`[a-z*-]+`)+)")
	testName    = regexp.MustCompile(`\b(?:Test|Fuzz|Benchmark)[A-Z]\w*`)
	invocation  = regexp.MustCompile(`(?m)(?:^|[$|;&(]|sudo|ssh \S+) *['"]?(witnessctl|witnessd|witness-agent) ([^|;&#)\n]*)`)
	shortForm   = regexp.MustCompile(`^(?:pair|node|fleet|token|certs|procedure) [a-z]|^host [a-z]+(?:$| [A-Z-])`)
	makeTarget  = regexp.MustCompile(`(?m)^ *make ([a-z][a-z0-9-]*)`)
	commandWord = regexp.MustCompile(`^[a-z][a-z-]*$`)
	dottedKey   = regexp.MustCompile(`^([a-z_]+(?:\.[a-z_]+)+)(?:$|:)`)
	fileEnding  = regexp.MustCompile(`\.(?:go|md|conf|yaml|crt|key|db|service|proto|pid|json|sh|cnf|password|asc)$`)
	sourcePath  = regexp.MustCompile(`^(?:[\w/-]*[a-z]\w*\.go|(?:agent|witnessd|internal|test|deploy|proto|cmd)/[a-z0-9/-]*[a-z0-9])$`)
	// A flag, a snake_case name or a camelCase name, alone or with a value.
	bareWord = regexp.MustCompile(`^(--[a-z][a-z-]*)|^(?:\w+\.)*([a-z]+(?:_[a-z0-9]+)+|[A-Za-z][a-z]+[A-Z]\w+)(?:$|: )`)
)

// pageCheck collects the citations of one page that do not resolve.
type pageCheck struct {
	*index
	missing []string
}

func (c *pageCheck) require(exists bool, what string) {
	if !exists {
		c.missing = append(c.missing, what)
	}
}

func (x *index) checkPage(name, text string) []string {
	c := pageCheck{index: x}
	for _, block := range codeBlock.FindAllStringSubmatch(text, -1) {
		if block[1] == "yaml" && strings.HasPrefix(name, "docs/") {
			var value any
			c.require(yaml.Unmarshal([]byte(block[2]), &value) == nil, "valid YAML in "+block[2])
			c.checkYAML("", value)
		}
		c.checkCommands(strings.ReplaceAll(block[2], "\\\n", ""))
	}
	text = codeBlock.ReplaceAllString(text, "")
	for _, m := range link.FindAllStringSubmatch(text, -1) {
		target := path.Join(path.Dir(name), m[1])
		if m[1][0] == '#' {
			target = name + m[1]
		}
		c.require(x.hasTarget(target), "link target "+m[1])
	}
	for _, list := range rowList.FindAllString(text, -1) {
		for _, row := range codeSpan.FindAllStringSubmatch(list, -1) {
			c.require(x.hasRow(row[1]), "measured row "+row[1])
		}
	}
	for _, test := range testName.FindAllString(text, -1) {
		c.require(x.words[test], "identifier "+test)
	}
	for _, span := range codeSpan.FindAllStringSubmatch(text, -1) {
		c.checkSpan(strings.Join(strings.Fields(span[1]), " "))
	}
	return c.missing
}

func (c *pageCheck) checkSpan(span string) {
	if slices.Contains(foreignWords, span) {
		return
	}
	if shortForm.MatchString(span) {
		span = "witnessctl " + span
	}
	c.checkCommands(span)
	if sourcePath.MatchString(span) {
		c.require(c.hasPathEnding(span), "file "+span)
	}
	if m := dottedKey.FindStringSubmatch(span); m != nil && !fileEnding.MatchString(m[1]) {
		parts := strings.Split(m[1], ".")
		for i, key := range parts[1:] {
			c.checkKey(parts[i], key)
		}
	}
	if m := bareWord.FindStringSubmatch(span); m != nil {
		word := m[1] + m[2]
		// The source may spell a metric without its namespace.
		short := strings.TrimPrefix(strings.TrimPrefix(word, "witnessd_"), "witness_agent_")
		c.require(c.words[word] || c.words[short] || c.words[strings.TrimPrefix(word, "witnessd_pair_")] ||
			slices.Contains(foreignWords, word), "identifier "+word)
	}
}

// checkKey accepts any key of an unknown section, because some sections are maps with keys of the user's choice.
func (c *pageCheck) checkKey(section, key string) {
	c.require(c.keys[section] == nil || c.keys[section][key], "key "+section+"."+key)
}

func (c *pageCheck) checkYAML(section string, value any) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			c.checkYAML(section, item)
		}
	case map[string]any:
		for key, inner := range value {
			if section == "" && strings.HasPrefix(key, "x-") {
				continue // It holds anchors, whose keys are checked where an alias uses them.
			}
			c.checkKey(section, key)
			c.checkYAML(key, inner)
		}
	}
}

func (c *pageCheck) checkCommands(text string) {
	for _, m := range makeTarget.FindAllStringSubmatch(text, -1) {
		c.require(strings.Contains(c.files["Makefile"], "\n"+m[1]+":"), "make target "+m[1])
	}
	for _, m := range invocation.FindAllStringSubmatch(text, -1) {
		cmd, args, _ := c.programs[m[1]].Find(strings.Fields(m[2])) // an unknown command stays in args
		if cmd.HasSubCommands() && len(args) > 0 && commandWord.MatchString(args[0]) {
			c.require(false, "command "+cmd.CommandPath()+" "+args[0])
		}
		for _, word := range identifier.FindAllString(m[2], -1) {
			if flag, ok := strings.CutPrefix(word, "--"); ok {
				c.require(cmd.Flag(flag) != nil, "flag "+word+" of "+cmd.CommandPath())
			}
		}
	}
}
