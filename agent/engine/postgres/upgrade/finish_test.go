//go:build linux

package upgrade

import (
	"context"
	"errors"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
)

// fakeStandby records whether its systemd drop-ins were installed.
type fakeStandby struct {
	Server
	overridden bool
}

func (*fakeStandby) SetPaired(bool) {}

func (*fakeStandby) Observe(context.Context) (engine.State, error) {
	return engine.State{Data: engine.DataPresent, Following: true}, nil
}

func (s *fakeStandby) OverrideUnits(_ context.Context, paired bool) error {
	s.overridden = paired
	return nil
}

func TestFinishesOnlyWhilePaired(t *testing.T) {
	_, in := createInstance(t, "/data", "/data")
	j, err := planJob(in.Cfg, in, 17)
	must(t, err)
	must(t, j.saveRecord(instance.UpgradeCommitted))
	server := &fakeStandby{}
	opened, err := New(in.Cfg, func() (Server, *instance.Instance, error) { return server, in, nil })
	must(t, err)
	e := opened.(*Engine)
	for _, paired := range []bool{false, true} {
		e.SetPaired(paired)
		_, err := e.Observe(t.Context())
		e.finisher.workers.Wait()
		must(t, errors.Join(err, e.finisher.err))
		if server.overridden != paired {
			t.Errorf("paired: %t, drop-ins installed: %t", paired, server.overridden)
		}
	}
}
