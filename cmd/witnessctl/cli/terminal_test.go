package cli

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func seconds(n int64) *durationpb.Duration { return &durationpb.Duration{Seconds: n} }

// interruptAfter simulates Ctrl-C after a delay.
func (c *harness) interruptAfter(d time.Duration) {
	ctx, cancel := context.WithCancel(c.ctx)
	c.ctx = ctx
	time.AfterFunc(d, cancel)
}

// TestColors: only on a terminal, and only if they are wanted.
func TestColors(t *testing.T) {
	tests := []struct {
		name     string
		terminal bool
		line     string
		env      map[string]string
		want     bool
	}{
		{"a terminal", true, "pair list", nil, true},
		{"a pipe", false, "pair list", nil, false},
		{"a flag", true, "pair list --no-color", nil, false},
		{"NO_COLOR", true, "pair list", map[string]string{"NO_COLOR": "1"}, false},
		{"a dumb terminal", true, "pair list", map[string]string{"TERM": "dumb"}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.setPair(nodetest.Pair("sales"))
				if tt.terminal {
					c.useTerminal("")
				}
				maps.Copy(c.env, tt.env)
				c.expect(tt.line, exitDone)
				if got := strings.Contains(c.out.String(), "\x1b["); got != tt.want {
					t.Errorf("colors: %v, want %v\n%s", got, tt.want, c.out)
				}
			})
		})
	}
}

// TestWidth: lines fit the terminal, or a page width without a terminal. Longer texts wrap.
func TestWidth(t *testing.T) {
	long := nodetest.Pair("sales", nodetest.Paused)
	long.Pause.Reason = strings.Repeat("very ", 30) + "long"
	report := long.GetHosts()[1].GetReport()
	report.FenceLevel, report.FenceNote = "watchdog", strings.Repeat("the kernel has no nf_tables ", 5)
	event := &witnessv1.Event{At: nodetest.Ago(0), Sequence: 1, PairName: "sales", Kind: "MODE_CHANGED", Cause: long.GetPause().GetReason()}
	for _, tt := range []struct {
		name     string
		terminal bool
		columns  string
		width    int
	}{
		{"a pipe", false, "", 100},
		{"a pipe of watch(1)", false, "90", 90},
		{"a terminal", true, "", 100},
		{"a terminal, whatever COLUMNS says", true, "300", 100},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withHarness(t, func(c *harness) {
				c.setPair(long)
				c.Say("ListEvents", &witnessv1.ListEventsResponse{AsOf: nodetest.AsOf(), Events: []*witnessv1.Event{event}})
				c.env["COLUMNS"] = tt.columns
				if tt.terminal {
					c.useTerminal("")
				}
				for _, line := range []string{"pair list", "pair show sales", "events"} {
					c.expect(line+" --no-color", exitDone)
					if text := strings.Join(strings.Fields(c.out.String()), " "); !strings.Contains(text, long.GetPause().GetReason()) {
						t.Errorf("%s: the reason is truncated:\n%s", line, c.out)
					}
					for line := range strings.Lines(c.out.String()) {
						if n := len([]rune(strings.TrimRight(line, "\n"))); n > tt.width {
							t.Errorf("%d characters: %s", n, line)
						}
					}
				}
			})
		})
	}
	withHarness(t, func(c *harness) {
		c.setPair(long)
		c.env["COLUMNS"] = "0"
		c.expect("pair list", exitDone, "0.4s  "+long.GetPause().GetReason())
	})
}

// TestPipedOutput checks that piped output drops no column and truncates no name.
func TestPipedOutput(t *testing.T) {
	name := strings.Repeat("payroll-", 7) + "eu1"
	p := nodetest.Pair(name, nodetest.Silent("db1", time.Minute))
	withHarness(t, func(c *harness) {
		c.setPair(p)
		c.expect("pair list", exitDone, name, "db1 !", "MODE", "AGE")
		c.useTerminal("")
		c.system.size = func() (int, int) { return 105, 24 } // just enough for the name without the optional columns
		c.expect("pair list --no-color", exitDone, "(too narrow for: MODE", "db1 !", name)
	})
}

// scriptWatch sends a view each second, of a pair that is armed and then exposed.
func (c *harness) scriptWatch() {
	start := time.Now()
	c.Do("WatchPairs", func(call nodetest.Call, send func(proto.Message) error) error {
		for first := true; ; first = false {
			p := nodetest.Pair("sales")
			if time.Since(start) >= 2*time.Second {
				nodetest.Exposed(p)
			}
			p.AsOf = nil // the message carries it once
			m := &witnessv1.WatchPairsResponse{Reset_: first, Complete: true, AsOf: nodetest.AsOf(), Pairs: []*witnessv1.Pair{p}}
			if time.Since(start) >= 4*time.Second {
				m.Pairs, m.Removed = nil, []string{p.GetId()}
			}
			if err := send(m); err != nil {
				return err
			}
			select {
			case <-call.Context.Done():
				return nil
			case <-time.After(time.Second):
			}
		}
	})
}

// TestWatchPipe: a line for each change, none for each refresh, also across a node that dies.
func TestWatchPipe(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.scriptWatch()
		time.AfterFunc(1500*time.Millisecond, func() { c.Kill("w1:7401") })
		c.interruptAfter(10 * time.Second)
		c.expectGolden("watch-pipe", "pair watch")
	})
	withHarness(t, func(c *harness) { // a watch of one pair ends with its removal
		c.scriptWatch()
		c.expect("pair watch sales", exitDone, "sales: removed")
	})
}

func TestWatchJSON(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.scriptWatch()
		c.interruptAfter(2500 * time.Millisecond)
		c.expect("pair watch -o json", exitInterrupted)
		n := 0
		for line := range strings.Lines(c.out.String()) {
			var m witnessv1.WatchPairsResponse
			fromJSON(t, line, &m)
			n++
		}
		if n != 3 {
			t.Errorf("%d lines, want 3:\n%s", n, c.out)
		}
	})
}

// TestWatchTerminal: the screen is repainted, without ever being blank.
func TestWatchTerminal(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.scriptWatch()
		c.useTerminal("")
		c.interruptAfter(2500 * time.Millisecond)
		c.expect("pair watch --no-color", exitInterrupted)
		frames := strings.Split(c.out.String(), "\x1b[H")[1:]
		if len(frames) != 3 || strings.Contains(c.out.String(), "\x1b[2J") {
			t.Fatalf("%d frames:\n%q", len(frames), c.out)
		}
		last := frames[2]
		if !strings.Contains(last, "1 pair: 1 exposed\x1b[K\n") || !strings.HasSuffix(last, "\x1b[J") {
			t.Errorf("got %q", last)
		}
	})
	withHarness(t, func(c *harness) { // stale data is marked when updates stop
		c.scriptWatch()
		c.useTerminal("")
		time.AfterFunc(1500*time.Millisecond, func() {
			for _, a := range []string{"w1:7401", "w2:7401", "w3:7401"} {
				c.Kill(a)
			}
		})
		c.interruptAfter(5500 * time.Millisecond)
		c.expect("pair watch --no-color", exitInterrupted, "NO UPDATE for ", "s: the data below is stale.")
		frames := strings.Split(c.out.String(), "\x1b[H")
		if !strings.Contains(frames[len(frames)-1], "NO UPDATE") {
			t.Errorf("got %q", frames[len(frames)-1])
		}
	})
	withHarness(t, func(c *harness) { // a pipe gets the warning once
		c.scriptWatch()
		time.AfterFunc(1500*time.Millisecond, func() {
			for _, a := range []string{"w1:7401", "w2:7401", "w3:7401"} {
				c.Kill(a)
			}
		})
		time.AfterFunc(8*time.Second, func() { c.Start("w2:7401") })
		c.interruptAfter(20 * time.Second)
		c.expect("pair watch", exitInterrupted)
		if n := strings.Count(c.err.String(), "no update"); n != 1 {
			t.Errorf("warned %d times:\n%s", n, c.err)
		}
	})
	withHarness(t, func(c *harness) { // a single pair is shown as by pair show
		c.scriptWatch()
		c.useTerminal("")
		c.interruptAfter(500 * time.Millisecond)
		c.expect("pair watch sales --no-color", exitInterrupted, "would fail over if the primary were lost now")
	})
}

// TestInsecureScreens: without TLS, every screen shows the warning.
func TestInsecureScreens(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.scriptWatch()
		c.useTerminal("")
		c.interruptAfter(2500 * time.Millisecond)
		c.expect("pair watch --no-color --insecure", exitInterrupted)
		frames := strings.Split(c.out.String(), "\x1b[H")[1:]
		for _, frame := range frames {
			if !strings.HasPrefix(frame, "INSECURE: no TLS") || strings.Count(frame, "\n") > 24 {
				t.Errorf("a screen is %q", frame)
			}
		}
		if len(frames) != 3 {
			t.Errorf("%d screens", len(frames))
		}
	})
	withHarness(t, func(c *harness) { // 60 events on screens of 24 lines
		c.Say("ListEvents", &witnessv1.ListEventsResponse{})
		c.Do("WatchEvents", func(call nodetest.Call, send func(proto.Message) error) error {
			m := &witnessv1.WatchEventsResponse{}
			for n := range uint64(60) {
				m.Events = append(m.Events, newEvent(n+1))
			}
			if err := send(m); err != nil {
				return err
			}
			<-call.Context.Done()
			return nil
		})
		c.useTerminal("")
		c.interruptAfter(time.Second)
		c.expect("events --follow --insecure", exitInterrupted)
		if n := strings.Count(c.err.String(), "INSECURE"); n != 2 {
			t.Errorf("repeated %d times, want 2:\n%s", n, c.err)
		}
	})
}

// TestProgress checks that progress appears after two seconds, on a terminal in one line that is then erased.
func TestProgress(t *testing.T) {
	slow := func(c *harness) {
		c.Do("ListPairs", func(call nodetest.Call, send func(proto.Message) error) error {
			if err := waitThenFail(3500*time.Millisecond, nil)(call, send); err != nil {
				return err
			}
			return send(&witnessv1.ListPairsResponse{AsOf: nodetest.AsOf()})
		})
	}
	withHarness(t, func(c *harness) {
		slow(c)
		c.expect("pair list", exitDone)
		if got, want := c.err.String(), "... no response from the witness yet (2.0s)\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
	withHarness(t, func(c *harness) {
		slow(c)
		c.useTerminal("")
		c.expect("pair list", exitDone)
		want := "\r\x1b[K... no response from the witness yet (2.0s)\r\x1b[K... no response from the witness yet (3.0s)\r\x1b[K"
		if got := c.err.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
	withHarness(t, func(c *harness) { // a fast call shows no progress
		c.Do("ListPairs", func(call nodetest.Call, send func(proto.Message) error) error {
			if err := waitThenFail(1900*time.Millisecond, nil)(call, send); err != nil {
				return err
			}
			return send(&witnessv1.ListPairsResponse{AsOf: nodetest.AsOf()})
		})
		c.expect("pair list", exitDone)
		if got := c.err.String(); got != "" {
			t.Errorf("got %q", got)
		}
	})
}

// TestSettings checks that flags override the environment, which overrides the file.
func TestSettings(t *testing.T) {
	home := t.TempDir()
	file := filepath.Join(home, ".config", "witnessctl.yaml")
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	start := func(c *harness, line string, env map[string]string) string {
		c.env, c.system.home = env, home
		c.setPair(nodetest.Pair("sales"))
		c.expect(line, exitDone)
		calls := c.Calls("ListPairs")
		return calls[len(calls)-1].Node
	}
	write("endpoints: [w3:7401]\noutput: json\ntimeout: 3s\n")
	withHarness(t, func(c *harness) {
		if got := start(c, "pair list", nil); got != "w3:7401" || !strings.HasPrefix(c.out.String(), "{") {
			t.Errorf("file: asked %s\n%s", got, c.out)
		}
		env := map[string]string{"WITNESS_ENDPOINTS": " w2:7401 , w1:7401"}
		if got := start(c, "pair list", env); got != "w2:7401" {
			t.Errorf("environment: asked %s", got)
		}
		if got := start(c, "pair list -e w1:7401,w2:7401 --endpoint w3:7401 -o table", env); got != "w1:7401" ||
			strings.HasPrefix(c.out.String(), "{") {
			t.Errorf("flag: asked %s", got)
		}
		other := filepath.Join(home, "other.yaml")
		if err := os.WriteFile(other, []byte("endpoints: [w2:7401]"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := start(c, "pair list", map[string]string{"WITNESSCTL_CONFIG": other}); got != "w2:7401" {
			t.Errorf("another file: asked %s", got)
		}
		c.Start("localhost:7401")
		write("")
		if got := start(c, "pair list", nil); got != "localhost:7401" {
			t.Errorf("defaults: called %s", got)
		}
		write("endpoint: [w3:7401]\n")
		c.expect("pair list", exitUsage, `unknown field "endpoint"`, file,
			"valid keys are endpoints, tls, timeout, output and color: see docs/witnessctl.md")
		write("endpoints: [w3:7401]\ntimeout: soon\n")
		c.expect("pair list", exitUsage, file)
		c.expect("pair list --config "+filepath.Join(home, "none.yaml"), exitUsage, "read configuration", "--config")
	})
}
