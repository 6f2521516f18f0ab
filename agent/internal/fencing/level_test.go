package fencing

import (
	"errors"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/watchdog"
)

// Without the kernel fence, the level is the strongest one whose conditions are met.
func TestWeakerLevels(t *testing.T) {
	timing := hold.Timing{Lease: 3 * time.Second, Guard: 300 * time.Millisecond}
	for name, c := range map[string]struct {
		gate     config.Gate
		level    string
		watchdog string // systemd's, in microseconds
		atEnd    bool
		want     fence.Level
	}{
		"nothing":            {want: fence.LevelEngine},
		"non-exclusive gate": {gate: config.Gate{Listen: ":1"}, want: fence.LevelEngine},
		"exclusive gate":     {gate: config.Gate{Listen: ":1", Exclusive: true}, want: fence.LevelGate},
		"gate with fence.level engine": {
			gate: config.Gate{Listen: ":1", Exclusive: true}, level: config.FenceEngine, want: fence.LevelEngine,
		},
		"a watchdog":                    {watchdog: "2000000", atEnd: true, want: fence.LevelWatchdog},
		"watchdog without fence at-end": {watchdog: "2000000", want: fence.LevelEngine},
		"watchdog timeout too long":     {watchdog: "2500000", atEnd: true, want: fence.LevelEngine},
	} {
		t.Run(name, func(t *testing.T) {
			if c.watchdog != "" {
				t.Setenv("NOTIFY_SOCKET", "@witness-agent-test-"+c.watchdog)
				t.Setenv("WATCHDOG_USEC", c.watchdog)
			}
			w, err := watchdog.Open(watchdog.Options{})
			if err != nil {
				t.Log(err) // a closed port
			}
			h := &Host{o: Options{Watchdog: w}, atEnd: c.atEnd, kernelErr: errors.New("none")}
			h.o.Config.Fence.Level = c.level
			f := &Instance{host: h, o: InstanceOptions{Config: config.Instance{Gate: c.gate}}}
			if got, note := f.Level(&hold.State{File: hold.File{Pair: "p", Timing: timing}}); got != c.want || note == "" {
				t.Errorf("%s (%s), want %s", got, note, c.want)
			}
		})
	}
}

func TestChosenFenceLevel(t *testing.T) {
	t.Parallel()
	for level, want := range map[string]string{
		config.FenceEngine: "fence_level_chosen",
		config.FenceGate:   "fence_fallback", // there is no exclusive gate
	} {
		h := NewHost(Options{Config: config.Config{Fence: config.Fence{Level: level}}, Watchdog: &watchdog.Watchdog{}})
		if got := (&Instance{host: h}).FindRisks(&hold.State{}, hold.Status{}); len(got) != 1 || got[0].Code != want {
			t.Errorf("level %s: got %+v, want %s", level, got, want)
		}
	}
}
