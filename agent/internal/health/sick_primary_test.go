package health

import (
	"log/slog"
	"testing"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/warning"
	"github.com/witnessd/witnessd/internal/hosthealth"
)

func TestSymptomsOfASickDiskDoNotKeepThePrimaryOnIt(t *testing.T) {
	armed := hold.Status{Primary: true, Right: hold.RightLeased}
	for name, c := range map[string]struct {
		status hold.Status
		disk   hosthealth.Disk
		kind   *warning.Kind
		blocks bool
	}{
		"symptom":       {armed, hosthealth.DiskSlow, warning.StateDirHung, false},
		"another fault": {armed, hosthealth.DiskSlow, warning.BinlogFormat, true},
		"only suspect":  {armed, hosthealth.DiskSuspect, warning.StateDirHung, true},
		"exposed":       {hold.Status{Primary: true, Right: hold.RightSole}, hosthealth.DiskSlow, warning.StateDirHung, true},
		"mirror":        {hold.Status{Right: hold.RightLeased}, hosthealth.DiskSlow, warning.StateDirHung, true},
	} {
		m := New(Options{Engine: &slowEngine{}, Log: slog.New(slog.DiscardHandler)})
		m.judge.swapVerdict(hosthealth.Verdict{Disk: c.disk})
		m.noteStatus(c.status)
		seen := hold.Observation{Shown: hold.Shown{Warnings: []hold.Warning{c.kind.With("", "")}}}
		if got := m.WithWarnings(seen).Warnings[0]; got.BlocksSwitchover != c.blocks || !got.NotReady {
			t.Errorf("%s: %+v", name, got)
		}
		if !seen.Warnings[0].BlocksSwitchover {
			t.Errorf("%s: the observation was changed", name)
		}
	}
}
