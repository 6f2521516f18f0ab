package upkeep

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol"
)

// checkTimeout bounds a dry run. A real change waits meanwhile, and the witness gives that 10 s.
const checkTimeout = 4 * time.Second

// setCheck is called with each answer about the pair. order is nil once the witness has the result, or has given up.
func (s *settingsSync) setCheck(order *protocol.SettingsOrder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if order != nil && s.check != nil && s.check.ID == order.ID {
		return
	}
	s.check = order
	s.checked = nil
	if order != nil {
		s.applySoon()
	}
}

func (s *settingsSync) checkResult() *protocol.SettingsResult {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.checked
}

// runCheck runs the pending dry run, if there is one. instance is nil if the engine has no shared settings.
func (s *settingsSync) runCheck(ctx context.Context, instance engine.Sharing) {
	s.mu.Lock()
	order := s.check
	done := s.checked != nil
	s.mu.Unlock()
	if order == nil || done {
		return
	}
	result := s.askEngine(ctx, instance, *order)
	result.ID = order.ID
	s.mu.Lock()
	if s.check == order {
		s.checked = &result
	}
	s.mu.Unlock()
	s.changed()
}

func (s *settingsSync) askEngine(
	ctx context.Context, instance engine.Sharing, order protocol.SettingsOrder,
) protocol.SettingsResult {
	if s.engine == nil {
		return protocol.SettingsResult{Refused: s.refuseUnsupported(len(order.Settings) + len(order.Rules))}
	}
	checker, ok := instance.(engine.SettingsChecker)
	if !ok {
		return protocol.SettingsResult{Unchecked: []string{"its engine " + s.kind + " has no dry run"}}
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	result, err := checker.Check(ctx, order)
	if err != nil {
		return protocol.SettingsResult{Unchecked: []string{engine.OneLine(err.Error())}}
	}
	return result
}
