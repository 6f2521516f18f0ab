package docs

import (
	"io/fs"
	"os"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/cmd/witness-agent/agentcmd"
	"github.com/witnessd/witnessd/cmd/witnessctl/cli"
	"github.com/witnessd/witnessd/cmd/witnessd/nodecmd"
	"github.com/witnessd/witnessd/witnessd"
)

// index holds everything that a page may cite.
type index struct {
	files    map[string]string // text by path; empty for a directory
	words    map[string]bool   // identifiers and flags that occur outside the manual
	programs map[string]*cobra.Command
	keys     map[string]map[string]bool // configuration keys by the name of their section; "" is the top level
}

var identifier = regexp.MustCompile(`--[a-z][a-z0-9-]*|\w+`)

func buildIndex(t *testing.T) *index {
	t.Helper()
	fields := map[string]bool{} // most occur many times, and matching is slow
	x := &index{
		files: map[string]string{}, words: map[string]bool{}, keys: map[string]map[string]bool{},
		programs: map[string]*cobra.Command{
			"witnessctl": cli.Command(), "witnessd": nodecmd.Command(), "witness-agent": agentcmd.Command(),
		},
	}
	for _, root := range x.programs {
		root.InitDefaultHelpCmd()
		root.InitDefaultCompletionCmd()
		root.InitDefaultVersionFlag()
		x.addFlags(root)
	}
	x.addKeys("", reflect.TypeFor[witnessd.Config]())
	x.addKeys("", reflect.TypeFor[config.Config]())
	x.addKeys("", reflect.TypeFor[cli.Settings]())
	x.keys[""]["defaults"], x.keys[""]["pairs"] = true, true // of witnessctl apply; test/e2e/apply runs that example
	tree := os.DirFS("../../..")
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if x.files[name] = ""; d.IsDir() && slices.Contains([]string{".git", "bin", "test/static/docs"}, name) {
			return fs.SkipDir
		}
		if !d.Type().IsRegular() {
			return nil
		}
		raw, err := fs.ReadFile(tree, name)
		if x.files[name] = string(raw); path.Ext(name) != ".md" {
			for field := range strings.FieldsSeq(x.files[name]) {
				fields[field] = true
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for field := range fields {
		for _, word := range identifier.FindAllString(field, -1) {
			x.words[word] = true
		}
	}
	return x
}

func (x *index) addFlags(cmd *cobra.Command) {
	cmd.InitDefaultHelpFlag()
	for _, word := range identifier.FindAllString(cmd.Flags().FlagUsages(), -1) {
		x.words[word] = true
	}
	for _, sub := range cmd.Commands() {
		x.addFlags(sub)
	}
}

func (x *index) addKeys(section string, t reflect.Type) {
	for t.Kind() == reflect.Slice || t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return
	}
	for field := range t.Fields() {
		key, options, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if options == "inline" {
			x.addKeys(section, field.Type)
		} else if key != "" && key != "-" {
			if x.keys[section] == nil {
				x.keys[section] = map[string]bool{}
			}
			x.keys[section][key] = true
			x.addKeys(key, field.Type)
		}
	}
}

var (
	heading     = regexp.MustCompile(`(?m)^#+ (.*)`)
	punctuation = regexp.MustCompile(`[^\w -]`)
)

// hasTarget reports whether a path exists, and the anchor behind its "#".
func (x *index) hasTarget(target string) bool {
	name, anchor, _ := strings.Cut(target, "#")
	text, ok := x.files[name]
	return ok && (anchor == "" || slices.ContainsFunc(heading.FindAllStringSubmatch(text, -1), func(m []string) bool {
		return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor
	}))
}

func (x *index) hasPathEnding(suffix string) bool {
	for name := range x.files {
		if strings.HasSuffix("/"+name, "/"+suffix) {
			return true
		}
	}
	return false
}

// hasRow reports whether the page of results shows a measurement of the row. A final "*" is a wildcard.
func (x *index) hasRow(name string) bool {
	return strings.Contains(x.files["docs/reference/all-results.md"], "\n| "+strings.TrimSuffix(name+" |", "* |"))
}
