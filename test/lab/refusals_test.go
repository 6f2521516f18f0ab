package lab

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// Bad input gets a clear error that says what to do, and nothing is lost or overwritten: real processes, the
// demonstration database.
func TestBadInput(t *testing.T) {
	need.Time(t)
	t.Setenv("COLUMNS", "0") // no line wrapping, so that sentences match
	f, ctx := startLab(t, Spec{Options: Options{Engine: "demo"}}).Fleet, t.Context()
	t.Run("a pair that names one host twice", func(t *testing.T) {
		out, err := f.Ctl(ctx, "pair", "create", "twice", "--host", "x", "--host", "x", "--primary", "x")
		if err == nil || !strings.Contains(out, "two different hosts") {
			t.Errorf("%v: %s", err, out)
		}
	})
	t.Run("an agent whose host is in no pair", func(t *testing.T) {
		h := startHost(t, f, "lonely")
		if !testenv.Eventually(ctx, time.Minute, func() bool { return strings.Contains(h.Logs(50), "in no pair") }) {
			t.Errorf("agent does not say so: %s", h.Logs(50))
		}
		if !strings.Contains(h.Logs(50), "witnessctl pair create") {
			t.Errorf("agent does not say what to do: %s", h.Logs(50))
		}
	})
	t.Run("two agents that claim one host", func(t *testing.T) {
		second, err := f.NewHost("impostor")
		must(t, err)
		must(t, second.Configure("db1"))
		must(t, second.Start())
		if !testenv.Eventually(ctx, time.Minute, func() bool { return strings.Contains(second.Logs(50), "HOST_CLAIMED") }) {
			t.Errorf("second agent does not say so: %s", second.Logs(50))
		}
		second.Kill()
		if _, err := f.WaitArmed(ctx, 20*time.Second); err != nil {
			t.Errorf("the rightful agent was disturbed: %v", err)
		}
	})
	t.Run("a mirror with a database of its own", func(t *testing.T) {
		for _, name := range []string{"foreign-a", "foreign-b"} {
			h, err := f.NewHost(name)
			must(t, err)
			must(t, h.Initialize(ctx))
			must(t, h.Start())
		}
		must(t, f.Command(ctx, "pair", "create", "foreign", "--host", "foreign-a=db", "--host", "foreign-b=db",
			"--primary", "foreign-a"))
		var out string
		explained := func() bool {
			out, _ = f.Ctl(ctx, "pair", "explain", "foreign", "-o", "json")
			return strings.Contains(out, "DATA_OF_ANOTHER_DATABASE")
		}
		if !testenv.Eventually(ctx, time.Minute, explained) {
			t.Errorf("explain does not say so: %s", out)
		}
	})
	t.Run("an instance that the agent does not have", func(t *testing.T) {
		startHost(t, f, "misnamed")
		must(t, f.Command(ctx, "pair", "create", "misnamed", "--host", "misnamed=other", "--host", "lonely=db",
			"--primary", "lonely"))
		var out string
		explained := func() bool {
			out, _ = f.Ctl(ctx, "pair", "explain", "misnamed")
			return strings.Contains(out, "has no instance named other")
		}
		if !testenv.Eventually(ctx, time.Minute, explained) {
			t.Errorf("explain does not say so: %s", out)
		}
	})
	t.Run("an instance that belongs to another pair", func(t *testing.T) {
		out, err := f.Ctl(ctx, "pair", "create", "greedy", "--host", "db1=db", "--host", "lonely=db",
			"--primary", "db1")
		if err == nil {
			t.Errorf("not refused: %s", out)
		}
	})
}

func startHost(t *testing.T, f *Fleet, name string) *Host {
	t.Helper()
	h, err := f.NewHost(name)
	must(t, err)
	must(t, h.Start())
	return h
}
