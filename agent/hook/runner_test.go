package hook

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// fixture is a runner that records its results.
type fixture struct {
	*Runner
	t   *testing.T
	dir string

	mu   sync.Mutex
	done []Result
	news chan struct{}
}

// newFixture creates a runner of shell commands. $0 is the test's temporary directory.
func newFixture(t *testing.T, scripts ...string) *fixture {
	var hooks []Hook
	for _, s := range scripts {
		hooks = append(hooks, Hook{Command: []string{"/bin/sh", "-c", s, "DIR"}})
	}
	return newFixtureWithHooks(t, hooks...)
}

func newFixtureWithHooks(t *testing.T, hooks ...Hook) *fixture {
	b := &fixture{t: t, dir: t.TempDir(), news: make(chan struct{}, 1)}
	for _, h := range hooks {
		if at := slices.Index(h.Command, "DIR"); at >= 0 {
			h.Command[at] = b.dir
		}
	}
	b.Runner = New(t.Context(), Options{Hooks: hooks, Environ: os.LookupEnv, OnDone: func(r Result) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.done = append(b.done, r)
		select {
		case b.news <- struct{}{}:
		default:
		}
	}})
	t.Cleanup(b.Close)
	return b
}

// waitTimeout bounds the wait for expected events, even on a busy machine.
const waitTimeout = time.Minute

// awaitResults waits for the given number of results and returns them.
func (b *fixture) awaitResults(n int) []Result {
	b.t.Helper()
	late := time.After(waitTimeout)
	for {
		b.mu.Lock()
		done := slices.Clone(b.done)
		b.mu.Unlock()
		if len(done) >= n {
			return done
		}
		select {
		case <-b.news:
		case <-late:
			b.t.Fatalf("%d results, want %d; the last ones: %+v", len(done), n, done[max(0, len(done)-3):])
		}
	}
}

func (b *fixture) file(name string) string {
	raw, err := os.ReadFile(filepath.Join(b.dir, name))
	if err != nil {
		b.t.Error(err)
	}
	return string(raw)
}

// awaitFile waits until a command has created a file.
func (b *fixture) awaitFile(name string) {
	b.t.Helper()
	eventually(b.t, "a command has created "+name, func() bool {
		_, err := os.Stat(filepath.Join(b.dir, name))
		return err == nil
	})
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", waitTimeout, what)
		}
	}
}

func (b *fixture) createFile(name string) {
	if err := os.WriteFile(filepath.Join(b.dir, name), nil, 0o600); err != nil {
		b.t.Fatal(err)
	}
}

// waitScript returns shell code that waits for a file.
func waitScript(name string) string { return "while ! test -e $0/" + name + "; do sleep 0.01; done; " }

func newEvent(instance string, name Name, epoch uint64) Event {
	return Event{
		Change: Change{Name: name, Role: "primary", OldRole: "mirror"}, Pair: "payroll", PairID: "p-1", Host: "db1",
		Instance: instance, Partner: "db2", Engine: "postgres", Epoch: epoch, Reason: "an operator asked",
	}
}

func TestEnvironment(t *testing.T) {
	e := newEvent("main", Primary, 7)
	e.Reason = "a\x00b"
	inherited := map[string]string{"PATH": "/sbin", "TZ": "UTC", "HOME": "/root", "NOTIFY_SOCKET": "/run/x", "LD_PRELOAD": "x"}
	got := buildEnv(e, 42, func(name string) (string, bool) { v, ok := inherited[name]; return v, ok })
	want := []string{
		"WITNESS_EVENT=primary", "WITNESS_PAIR=payroll", "WITNESS_PAIR_ID=p-1", "WITNESS_HOST=db1", "WITNESS_PARTNER=db2",
		"WITNESS_INSTANCE=main", "WITNESS_ENGINE=postgres", "WITNESS_EPOCH=7", "WITNESS_ROLE=primary",
		"WITNESS_OLD_ROLE=mirror", "WITNESS_REASON=a b", "WITNESS_SEQUENCE=42", "TZ=UTC", "PATH=/sbin",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if got := buildEnv(e, 1, nil); got[len(got)-1] != "PATH="+defaultPath {
		t.Errorf("without an environment: %q", got)
	}
}

// A command gets exactly this environment, even if the agent has more variables.
func TestEnvironmentOfACommand(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "/run/systemd/notify")
	t.Setenv("TZ", "UTC")
	b := newFixtureWithHooks(t, Hook{Command: []string{"/usr/bin/env"}})
	b.Run(newEvent("main", Primary, 7))
	got := b.awaitResults(1)[0]
	if !got.OK || !strings.Contains(got.Detail, "WITNESS_EPOCH=7") || !strings.Contains(got.Detail, "TZ=UTC") ||
		strings.Contains(got.Detail, "NOTIFY_SOCKET") || strings.Contains(got.Detail, "HOME=") {
		t.Errorf("%+v", got)
	}
	if got.Sequence != 1 || got.Event != Primary || got.Epoch != 7 || got.Instance != "main" || got.PairID != "p-1" ||
		got.Command != "/usr/bin/env" || got.Took <= 0 {
		t.Errorf("%+v", got)
	}
}

func TestResults(t *testing.T) {
	tests := []struct {
		name, script string
		ok           bool
		detail       string
	}{
		{"well", "exit 0", true, ""},
		{"prints output", "echo moved; echo address >&2", true, "moved address"},
		{"badly", "echo no such address; exit 3", false, "exit status 3: no such address"},
		{"killed", "kill -9 $$", false, "signal: killed"},
		{"reads", "cat", true, ""}, // from /dev/null
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			b := newFixture(t, tt.script)
			b.Run(newEvent("main", Mirror, 1))
			if got := b.awaitResults(1)[0]; got.OK != tt.ok || got.Detail != tt.detail {
				t.Errorf("%+v", got)
			}
		})
	}
	b := newFixtureWithHooks(t, Hook{Command: []string{"/nowhere/program"}})
	b.Run(newEvent("main", Mirror, 1))
	if got := b.awaitResults(1)[0]; got.OK || !strings.HasPrefix(got.Detail, "not started: ") {
		t.Errorf("%+v", got)
	}
}

// The tail of a long output is kept, in order.
func TestEndOfTheOutputIsKept(t *testing.T) {
	b := newFixture(t, `i=0; while test $i -lt 20000; do echo "line $i"; i=$((i+1)); done; echo last words; exit 1`)
	b.Run(newEvent("main", Mirror, 1))
	got := b.awaitResults(1)[0].Detail
	if !strings.HasPrefix(got, "exit status 1: ...") || !strings.HasSuffix(got, "line 19998 line 19999 last words") ||
		len(got) > keptOutput+30 {
		t.Errorf("%q", got)
	}
	var small tail
	for _, c := range strings.Repeat("ab", keptOutput) {
		_, _ = fmt.Fprint(&small, string(c))
	}
	if got := small.String(); got != "..."+strings.Repeat("ab", keptOutput/2) {
		t.Errorf("byte by byte: %q", got)
	}
}

// TestOrder: events of one instance, and the hooks of one event, run one after the other, in order.
func TestOrder(t *testing.T) {
	slow := `sleep 0.05; echo "$WITNESS_EVENT $WITNESS_EPOCH $WITNESS_SEQUENCE slow" >> $0/log`
	quick := `echo "$WITNESS_EVENT $WITNESS_EPOCH $WITNESS_SEQUENCE quick" >> $0/log`
	b := newFixture(t, slow, quick)
	b.Run(newEvent("main", Fenced, 4))
	b.Run(newEvent("main", Mirror, 5))
	b.Run(newEvent("main", Primary, 6))
	b.awaitResults(6)
	want := "fenced 4 1 slow\nfenced 4 2 quick\nmirror 5 3 slow\nmirror 5 4 quick\nprimary 6 5 slow\nprimary 6 6 quick\n"
	if got := b.file("log"); got != want {
		t.Errorf("got\n%s", got)
	}
	for i, r := range b.awaitResults(6) {
		if r.Sequence != uint64(i+1) || !r.OK {
			t.Errorf("result %d: %+v", i, r)
		}
	}
}

// Hooks of different instances run concurrently. Here each waits for the other to start.
func TestInstancesRunConcurrently(t *testing.T) {
	b := newFixture(t, "touch $0/$WITNESS_INSTANCE; "+waitScript("a")+waitScript("b"))
	b.Run(newEvent("a", Primary, 1))
	b.Run(newEvent("b", Primary, 1))
	for _, r := range b.awaitResults(2) {
		if !r.OK {
			t.Errorf("%+v", r)
		}
	}
}

func TestWhichHooksRun(t *testing.T) {
	command := []string{"/bin/true"}
	b := newFixtureWithHooks(t,
		Hook{On: []Name{Primary}, Command: []string{"/bin/echo", "primary only"}},
		Hook{Instances: []string{"other"}, Command: []string{"/bin/echo", "other only"}},
		Hook{On: []Name{Fenced, Primary}, Instances: []string{"main"}, Command: []string{"/bin/echo", "both"}},
		Hook{Command: command})
	b.Run(newEvent("main", Primary, 1))
	b.Run(newEvent("main", Mirror, 1))
	b.awaitResults(4)
	b.Run(newEvent("other", Fenced, 1))
	var got []string
	for _, r := range b.awaitResults(6) {
		got = append(got, fmt.Sprint(r.Event, " ", r.Detail))
	}
	if want := []string{"primary primary only", "primary both", "primary ", "mirror ", "fenced other only", "fenced "}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

// TestNeverBlocks: Run never waits for hooks, and the newest event is delivered. The first hook exits only after
// all events are queued.
func TestNeverBlocks(t *testing.T) {
	b := newFixture(t, "echo $WITNESS_EPOCH >> $0/log; touch $0/began; "+waitScript("go"), "true")
	b.Run(newEvent("main", Primary, 1))
	b.awaitFile("began")
	const events = 1000
	for epoch := uint64(2); epoch <= events; epoch++ {
		b.Run(newEvent("main", Primary, epoch))
	}
	if got, want := b.Dropped(), uint64(events-1-queueLimit); got != want {
		t.Errorf("%d events dropped, want %d", got, want)
	}
	// Dropped events were reported, but must not be confirmed before the running command.
	if got := b.Unconfirmed("main", 5); len(got) != 0 {
		t.Errorf("to confirm: %+v", got)
	}
	b.createFile("go")
	done := b.awaitResults(2 * events)
	var ran []string
	for epoch := events - queueLimit + 1; epoch <= events; epoch++ {
		ran = append(ran, fmt.Sprint(epoch))
	}
	if got := strings.Fields(b.file("log")); got[0] != "1" || !slices.Equal(got[1:], ran) {
		t.Errorf("ran %v", got)
	}
	lost := 0
	for _, r := range done {
		if !r.OK {
			lost++
			if !strings.HasPrefix(r.Detail, "not run: ") {
				t.Errorf("%+v", r)
			}
		}
	}
	if want := 2 * int(b.Dropped()); lost != want {
		t.Errorf("%d commands reported as not run, want %d", lost, want)
	}
}

func TestUnconfirmed(t *testing.T) {
	b := newFixture(t, "true")
	if got := b.Unconfirmed("main", 5); got != nil {
		t.Errorf("before anything ran: %+v", got)
	}
	for epoch := range uint64(5) {
		b.Run(newEvent("main", Primary, epoch))
	}
	b.Run(newEvent("other", Primary, 1))
	b.awaitResults(6)
	sequences := func(instance string, most int) (list []uint64) {
		for _, r := range b.Unconfirmed(instance, most) {
			list = append(list, r.Sequence)
		}
		return list
	}
	if got := sequences("main", 3); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Errorf("%v", got)
	}
	b.Confirm("main", 2)
	b.Confirm("none", 2)
	if got := sequences("main", 100); !slices.Equal(got, []uint64{3, 4, 5}) {
		t.Errorf("after the confirmation: %v", got)
	}
	if got := sequences("other", 100); !slices.Equal(got, []uint64{6}) {
		t.Errorf("of the other instance: %v", got)
	}
	b.Confirm("main", 99)
	of := newEvent("main", Fenced, 1)
	of.PairID = "p-0"
	b.Run(of)
	b.Run(newEvent("main", Primary, 1))
	b.awaitResults(8)
	if got := sequences("main", 100); !slices.Equal(got, []uint64{8}) {
		t.Errorf("after the instance has changed its pair: %v", got)
	}
	for n := range keptLimit + 10 {
		b.Run(newEvent("main", Primary, 9))
		b.awaitResults(8 + n + 1)
	}
	if got := sequences("main", 1000); len(got) != keptLimit {
		t.Errorf("%d results are kept without confirmation", len(got))
	}
}

// Close drops queued commands, terminates the running one, and runs nothing afterwards. The command exits on
// SIGTERM, so no SIGKILL is needed.
func TestClose(t *testing.T) {
	b := newFixture(t, "touch $0/began; sleep 600", "touch $0/second")
	b.after = func(time.Duration) <-chan time.Time { return nil }
	b.Run(newEvent("main", Primary, 1))
	b.Run(newEvent("main", Fenced, 1))
	b.awaitFile("began")
	b.Close()
	b.Run(newEvent("main", Primary, 2))
	done := b.awaitResults(1)
	if len(done) != 1 || done[0].OK || !strings.HasPrefix(done[0].Detail, "terminated because the agent is stopping") {
		t.Errorf("%+v", done)
	}
	if _, err := os.Stat(filepath.Join(b.dir, "second")); err == nil {
		t.Error("the next command ran")
	}
}

// A result stored with Record awaits confirmation like a command's result.
func TestRecord(t *testing.T) {
	b := newFixture(t)
	b.Record(Result{Event: "rescue", Instance: "main", PairID: "p1", Command: "SET WITNESS OFF", OK: true})
	b.Record(Result{Event: "rescue", Instance: "main", PairID: "p1", Command: "SET WITNESS = spare"})
	got := b.Unconfirmed("main", 4)
	if len(got) != 2 || got[0].Command != "SET WITNESS OFF" || got[1].Sequence <= got[0].Sequence {
		t.Fatalf("unconfirmed %+v", got)
	}
	b.Confirm("main", got[0].Sequence)
	if got := b.Unconfirmed("main", 4); len(got) != 1 || got[0].Command != "SET WITNESS = spare" {
		t.Errorf("after the confirmation %+v", got)
	}
	b.Record(Result{Event: "rescue", Instance: "main", PairID: "p2", Command: "SET WITNESS OFF"})
	if got := b.Unconfirmed("main", 4); len(got) != 1 || got[0].PairID != "p2" {
		t.Errorf("of the new pair %+v", got)
	}
	b.Close()
	b.Record(Result{Event: "rescue", Instance: "main", PairID: "p2", Command: "too late"})
	if got := b.Unconfirmed("main", 4); len(got) != 1 {
		t.Errorf("after Close %+v", got)
	}
}
