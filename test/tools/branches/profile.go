package main

import (
	"cmp"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
)

// branch is a block of statements without a jump.
type branch struct {
	file         string
	line, column int
}

// parseProfile returns the branches in a coverage profile, and whether each has run. It omits those that are empty, or
// only keep old programs compiling.
func parseProfile(profile string) iter.Seq2[branch, bool] {
	return func(yield func(branch, bool) bool) {
		for line := range strings.Lines(profile) {
			var b branch
			var figures string
			var end, statements, runs int
			b.file, figures, _ = strings.Cut(strings.TrimPrefix(line, module), ":")
			_, err := fmt.Sscanf(figures, "%d.%d,%d.%d %d %d", &b.line, &b.column, &end, &end, &statements, &runs)
			if err == nil && statements > 0 && !strings.HasSuffix(b.file, "/deprecated.go") && !yield(b, runs > 0) {
				return
			}
		}
	}
}

// unsimulated maps each branch that no seed has reached to the first test that has, or to "".
type unsimulated map[branch]string

func listUnsimulated(profile string) unsimulated {
	u := unsimulated{}
	for b, ran := range parseProfile(profile) {
		if !ran {
			u[b] = ""
		}
	}
	return u
}

func (u unsimulated) credit(profile, test string) {
	for b, ran := range parseProfile(profile) {
		if earlier, listed := u[b]; ran && listed && earlier == "" {
			u[b] = test
		}
	}
}

// print returns the number of branches without a test.
func (u unsimulated) print(out io.Writer) (untested int) {
	byPosition := func(a, b branch) int {
		return cmp.Or(cmp.Compare(a.file, b.file), cmp.Compare(a.line, b.line), cmp.Compare(a.column, b.column))
	}
	var text strings.Builder
	for _, b := range slices.SortedFunc(maps.Keys(u), byPosition) {
		if u[b] == "" {
			untested++
		}
		fmt.Fprintf(&text, "%s:%d:%d: %s\n", b.file, b.line, b.column, cmp.Or(u[b], "NO TEST"))
	}
	_, _ = fmt.Fprintf(out, "%s%d branches are reached by no seed, and %d of them by no test\n", &text, len(u), untested)
	return untested
}
