package bundle

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func fixed(name, content string) Source {
	return Source{Name: name, Collect: func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, content)
		return err
	}}
}

// expectClean checks that nothing PLANTED is left, and that the texts in kept are.
func expectClean(t *testing.T, got string, kept ...string) {
	t.Helper()
	if strings.Contains(got, "PLANTED") {
		t.Errorf("a secret is left:\n%.4000s", got)
	}
	for _, text := range kept {
		if !strings.Contains(got, text) {
			t.Errorf("%q is missing:\n%.4000s", text, got)
		}
	}
}

func collectText(t *testing.T, sources ...Source) string {
	var all strings.Builder
	for _, f := range Collect(t.Context(), sources) {
		all.WriteString(f.Name + ": " + f.Problem + "\n" + string(f.content))
	}
	return all.String()
}

func TestUnusableFilesAreListed(t *testing.T) {
	var nested strings.Builder
	nested.WriteString("a0: &a0 [PLANTED]\n")
	for i := range 18 {
		fmt.Fprintf(&nested, "a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for problem, s := range map[string]Source{
		"not valid YAML":    fixed("a.yaml", "url: [PLANTED\n"),
		"too many values":   fixed("a.yaml", nested.String()),
		"larger than 2 MiB": fixed("a.yaml", strings.Repeat("- PLANTED\n", maxTextSize/9)),
		"last 2 MiB":        fixed("a.txt", strings.Repeat("x", maxTextSize)+"PLANTED\nhost: db1\n"),
	} {
		s.Filter = Machine{Filter: NewFilter(false)}.filterConfig
		expectClean(t, collectText(t, s), problem)
	}
}

func TestHungSourceIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		disk := make(chan error)
		defer close(disk)
		hung := Source{Name: "hung.txt", Collect: func(context.Context, io.Writer) error { return <-disk }}
		const want = "not collected: it did not finish in time\n  hung.txt\ncollected\n  fine.txt\n"
		if got := Summarize(Collect(ctx, []Source{hung, fixed("fine.txt", "fine")})); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	})
}
