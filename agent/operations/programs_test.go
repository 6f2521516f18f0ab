package operations

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/link"
)

// TestPrograms: a configured program runs once per campaign, even across an agent restart.
func TestPrograms(t *testing.T) {
	dir := t.TempDir()
	file, trace := filepath.Join(dir, "program"), filepath.Join(dir, "trace")
	c := config.Config{Programs: map[string]config.Program{
		"good": {Command: []string{"/bin/sh", "-c", "echo ran >> " + trace + "; echo upgraded"}},
		"bad":  {Command: []string{"/bin/sh", "-c", "echo no room; exit 3"}},
		"long": {Command: []string{"/bin/sleep", "60"}},
	}}
	news := make(chan struct{}, 10)
	open := func() *Programs {
		return OpenPrograms(t.Context(), c, file, slog.New(slog.DiscardHandler), func() { news <- struct{}{} })
	}
	p := open()
	ends := func(campaign, program string) link.ProgramState {
		t.Helper()
		o := link.ProgramOrder{Campaign: campaign, Program: program}
		p.ApplyOrder(o)
		p.ApplyOrder(o) // every answer orders it again
		select {
		case <-news:
		case <-time.After(20 * time.Second):
			t.Fatalf("%s did not finish: %+v", program, p.State())
		}
		s := p.State()
		if s.Order != o || !s.Ended {
			t.Fatalf("%s is %+v", program, s)
		}
		return s
	}
	if s := ends("one", "good"); !s.OK || s.Detail != "upgraded" {
		t.Errorf("result: %+v", s)
	}
	if s := ends("two", "bad"); s.OK || s.Detail != "exit status 3: no room" {
		t.Errorf("result: %+v", s)
	}
	if s := ends("three", "unknown"); s.OK || s.Detail == "" {
		t.Errorf("unconfigured program: %+v", s)
	}
	ends("four", "good")
	p.Close()
	p = open()
	p.ApplyOrder(link.ProgramOrder{Campaign: "four", Program: "good"})
	if s := p.State(); !s.Ended || !s.OK {
		t.Errorf("after a restart it is %+v", s)
	}
	if raw, _ := os.ReadFile(trace); string(raw) != "ran\nran\n" {
		t.Errorf("it ran %q", raw)
	}

	// The agent dies while a program runs.
	if err := p.saveState(link.ProgramState{Order: link.ProgramOrder{Campaign: "five", Program: "long"}}); err != nil {
		t.Fatal(err)
	}
	p.Close()
	p = open()
	defer p.Close()
	if s := p.State(); !s.Ended || s.OK || s.Detail != "the agent exited while the program was running" {
		t.Errorf("after a crash it is %+v", s)
	}

	if err := os.Truncate(file, 0); err != nil {
		t.Fatal(err)
	}
	p = open()
	defer p.Close()
	if first, repeated := ends("five", "good"), ends("six", "good"); first.OK || !repeated.OK {
		t.Errorf("with an empty file: %+v, then %+v", first, repeated)
	}
}
