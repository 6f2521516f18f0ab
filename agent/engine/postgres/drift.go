//go:build linux

package postgres

import "github.com/witnessd/witnessd/agent/engine"

// Description returns this instance's configuration, as the last round of checks read it.
func (e *Engine) Description() []byte { return e.drift.Encoded() }

// Compare stores the partner's description, and repeats the checks if it has changed.
func (e *Engine) Compare(partner engine.Partner) {
	e.inst.SetHostName(partner.Self)
	if e.drift.SetPartner(partner) {
		e.expireWarnings()
	}
}

// expireWarnings makes the next Observe start a round of warning checks.
func (e *Engine) expireWarnings() { e.warnings.Expire() }
