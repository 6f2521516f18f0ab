package upkeep

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol"
)

// checkingDB can only check: a call of Apply panics.
type checkingDB struct {
	engine.Sharing
	check func() error
}

func (d checkingDB) Check(context.Context, protocol.SettingsOrder) (protocol.SettingsResult, error) {
	return protocol.SettingsResult{}, d.check()
}

func TestCheckResultBelongsToItsOrder(t *testing.T) {
	s := newSettingsSync(&sharingDB{}, slog.New(slog.DiscardHandler), func() {})
	run := func(check func() error) *protocol.SettingsResult {
		s.runCheck(t.Context(), checkingDB{check: check})
		return s.checkResult()
	}
	s.setCheck(&protocol.SettingsOrder{ID: 1})
	if got := run(func() error { s.setCheck(&protocol.SettingsOrder{ID: 2}); return nil }); got != nil {
		t.Errorf("a replaced order has the result %+v", got)
	}
	if got := run(func() error { return errors.New("stopped") }); got.ID != 2 || got.Accepted() {
		t.Errorf("after an error: %+v", got)
	}
	s.setCheck(&protocol.SettingsOrder{ID: 2})
	run(func() error { t.Error("a repeated order is checked again"); return nil })
	if s.setCheck(nil); s.checkResult() != nil {
		t.Error("the result outlasts its order")
	}
	s.engine = nil
	s.setCheck(&protocol.SettingsOrder{ID: 3, Rules: []string{"x"}})
	if got := run(nil); len(got.Refused) != 1 {
		t.Errorf("an engine without shared settings: %+v", got)
	}
}
