package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// features are what users of a release may rely on, one line each. A later release must announce each that it lacks.
type features map[string]bool

func (f features) add(words ...string) { f[strings.Join(words, " ")] = true }

// compare returns an error that lists the features which next lacks, unless they are announced.
func compare(what string, old, next features, announced announcement) error {
	if len(old) == 0 {
		return fmt.Errorf("found no %s in the old release, so nothing was compared", what)
	}
	missing := slices.DeleteFunc(slices.Sorted(maps.Keys(old)), func(feature string) bool { return next[feature] })
	if broken := slices.DeleteFunc(slices.Clone(missing), announced.covers); len(broken) > 0 {
		return fmt.Errorf("%s that were removed or changed without an upgrade step in the changelog:\n  %s", what,
			strings.Join(broken, "\n  "))
	}
	fmt.Printf("  %d %s are unchanged\n", len(old)-len(missing), what)
	for _, feature := range missing {
		fmt.Println("  changed as announced:", feature)
	}
	return nil
}

// compareInterfaces compares everything that needs no running witness.
func compareInterfaces(ctx context.Context, old, next release) error {
	var errs []error
	for _, kind := range []struct {
		what    string
		collect func(release, features) error
	}{
		{"commands and flags", func(r release, f features) error {
			var errs []error
			for _, program := range programs {
				errs = append(errs, f.addCommand(ctx, r, []string{program}))
			}
			return errors.Join(errs...)
		}},
		{"configuration keys", func(r release, f features) error { return f.addKeys(r) }},
		{"effective settings", func(r release, f features) error { return f.addSettings(ctx, r, old) }},
	} {
		before, after := features{}, features{}
		err := errors.Join(kind.collect(old, before), kind.collect(next, after))
		if err == nil {
			err = compare(kind.what, before, after, next.announced)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// addCommand adds a command and all commands below it.
func (f features) addCommand(ctx context.Context, r release, command []string) error {
	help, err := output(ctx, r.path(command[0]), slices.Concat(command[1:], []string{"--help"})...)
	if err != nil {
		return err
	}
	for _, name := range f.addHelp(strings.Join(command, " "), help) {
		if err := f.addCommand(ctx, r, slices.Concat(command, []string{name})); err != nil {
			return err
		}
	}
	return nil
}

var (
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][\w-]*) `)
	flagLine    = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)([ =]\S+)?  +(.*(?:\n {8,}.*)*)`)
	// A default of several words is prose, which may be reworded.
	flagDefault = regexp.MustCompile(`\(default\s+(\S+)\)$`)
)

// addHelp adds the command and the flags in a help text, and returns its subcommands.
func (f features) addHelp(command, help string) (subcommands []string) {
	f.add(command)
	inCommands := false // groups of commands may have any title, but stand between the usage and the flags
	for section := range strings.SplitSeq(help, "\n\n") {
		title, body, _ := strings.Cut(section, "\n")
		isFlags := strings.HasSuffix(title, "Flags:")
		switch {
		case title == "Usage:" || isFlags:
			inCommands = !isFlags && strings.Contains(body, "[command]")
		case inCommands && strings.HasSuffix(title, ":") && title != "Aliases:" && title != "Examples:":
			for _, m := range commandLine.FindAllStringSubmatch(body, -1) {
				subcommands = append(subcommands, m[1])
			}
		}
		if !isFlags {
			continue
		}
		for _, m := range flagLine.FindAllStringSubmatch(body, -1) {
			short, long, value, usage := m[1], m[2], m[3], m[4]
			switch {
			case value == "":
				f.add(command, long)
			case strings.Contains(value, "="): // an optional value, which only parses after an equals sign
				f.add(command, long)
				f.add(command, long+"=VALUE")
			default:
				f.add(command, long, "VALUE")
			}
			if short != "" {
				f.add(command, long, "is also", short)
			}
			if d := flagDefault.FindStringSubmatch(usage); d != nil {
				f.add(command, long, "defaults to", d[1])
			}
		}
	}
	return subcommands
}

var yamlTag = regexp.MustCompile("`yaml:\"(\\w+)")

// addKeys adds the keys in the source. They include those that no example sets, and those of witnessctl.
func (f features) addKeys(r release) error {
	return fs.WalkDir(os.DirFS(r.source), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && (strings.HasSuffix(path, "test") || path == ".git" || path == "deploy") {
			return fs.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		source, err := os.ReadFile(filepath.Join(r.source, path))
		for _, m := range yamlTag.FindAllSubmatch(source, -1) {
			f.add(string(m[1]))
		}
		return err
	})
}

// addSettings adds the value of each key, defaults included, when r reads the example files of the old release.
func (f features) addSettings(ctx context.Context, r, old release) error {
	examples, err := filepath.Glob(filepath.Join(old.source, "deploy", "config", "*.yaml"))
	if err != nil {
		return err
	}
	for _, example := range examples {
		name, program := filepath.Base(example), witnessd
		if strings.HasPrefix(name, agent) {
			program = agent
		}
		effective, err := output(ctx, r.path(program), "config", "check", "--config", example)
		if err != nil {
			return err
		}
		var settings any
		if err := yaml.Unmarshal([]byte(effective), &settings); err != nil {
			return fmt.Errorf("read what %s prints for %s: %w", r.name, name, err)
		}
		f.addValue(name+": ", settings)
	}
	return nil
}

func (f features) addValue(path string, value any) {
	switch v := value.(type) {
	case map[string]any:
		for key, element := range v {
			f.addValue(path+"."+key, element)
		}
	case []any:
		for i, element := range v {
			f.addValue(fmt.Sprintf("%s[%d]", path, i), element)
		}
	default:
		f.add(path, "=", fmt.Sprint(v))
	}
}

var (
	metricType   = regexp.MustCompile(`(?m)^# TYPE (witness\w+) (\w+)$`)
	metricSample = regexp.MustCompile(`(?m)^(witness\w+)\{(.*)\}`)
	metricLabel  = regexp.MustCompile(`(\w+)="(?:[^"\\]|\\.)*"`)
)

// addMetrics adds the names, types and label names of our own metrics in a Prometheus scrape.
func (f features) addMetrics(scrape string) {
	for _, m := range metricType.FindAllStringSubmatch(scrape, -1) {
		f.add(m[1], "is a", m[2])
	}
	for _, m := range metricSample.FindAllStringSubmatch(scrape, -1) {
		for _, label := range metricLabel.FindAllStringSubmatch(m[2], -1) {
			f.add(m[1], "has label", label[1])
		}
	}
}
