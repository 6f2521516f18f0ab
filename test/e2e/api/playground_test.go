//go:build linux

package api

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestExamplesOnPlayground runs the page's examples as printed, with the line that the playground prints for them. The
// first node is lost, so each example must find a second one.
func TestExamplesOnPlayground(t *testing.T) {
	w := newWorkspace(t)
	module, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	w.write(t, "example.py", w.block(t, "Python", "python"))
	w.write(t, "example.go", w.block(t, "Go", "go"))
	w.mustRun(t, "cp -r '"+module+"/proto' .\n"+w.block(t, "Python", "sh"))
	w.mustRun(t, "go build -C '"+module+"' -o \"$PWD/example\" \"$PWD/example.go\"")

	prompt, readAfter := w.startPlayground(t)
	export := readAfter("For API clients:") + "\n"
	_, _ = fmt.Fprintln(prompt, "lose w1")
	readAfter("Lost w1")

	for _, example := range []struct{ pair, script, done, primary string }{
		{"orders", w.block(t, "grpcurl", "sh") + "\n" + w.block(t, "A change with grpcurl", "sh"), `"done": true`, "db5"},
		{"sales", "/usr/bin/python3 example.py sales", "done: True", "db2"},
		{"billing", "./example billing", "done: true", "db7"},
	} {
		w.mustRun(t, export+"witnessctl --timeout 1m pair wait --armed --wait=2m "+example.pair)
		if out := w.mustRun(t, export+example.script); !strings.Contains(out, example.done) {
			t.Errorf("%s\nprinted no %s:\n%s", example.script, example.done, out)
		}
		if out, want := w.mustRun(t, export+"./example"), example.pair+" "+example.primary; !strings.Contains(out, want) {
			t.Errorf("after the switchover, the pairs are\n%swant %s", out, want)
		}
	}
	out, err := w.run(t, export+"/usr/bin/python3 example.py säles")
	if want := "UNKNOWN_PAIR see witnessctl pair list"; err == nil || !strings.Contains(out, want) {
		t.Errorf("an unknown pair: got %v, want a failure with %q\n%s", err, want, out)
	}
}

// startPlayground returns the playground's input, and a function that returns what follows a text in its output.
func (w *workspace) startPlayground(t *testing.T) (prompt io.Writer, readAfter func(text string) string) {
	demo := exec.Command(filepath.Join(w.bin, "witnessctl"), "demo", "--slack=5")
	demo.Stderr = t.Output()
	in, err := demo.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := demo.StdoutPipe()
	if err == nil {
		err = demo.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		_, _ = io.Copy(t.Output(), out)
		_ = demo.Wait()
	})
	lines := bufio.NewScanner(out)
	return in, func(text string) string {
		for lines.Scan() {
			t.Log(lines.Text())
			if _, rest, ok := strings.Cut(lines.Text(), text); ok {
				return rest
			}
		}
		t.Fatalf("the playground's output ended without %q", text)
		return ""
	}
}
