//go:build linux

package mariadb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/drift"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
)

var _ engine.Comparer = (*Engine)(nil)

const (
	// compareInterval is the time between two descriptions of the server, and compareTimeout the limit of one.
	compareInterval, compareTimeout = 5 * time.Second, 10 * time.Second
	// maxCompareFailures is how many rounds in a row may fail without a warning, as they do during a role change.
	maxCompareFailures = 3
)

// comparison is the state of the comparison with the partner.
type comparison struct {
	background.Poller[[]engine.Warning]

	mu      sync.Mutex
	encoded []byte
	partner engine.Partner

	// Only the current round uses the fields below.
	reader   drift.Reader
	own      drift.Description // the last that could be read
	failures int
}

// Description returns the server's settings, plugins and files, as the last round read them.
func (e *Engine) Description() []byte {
	c := &e.notices.comparison
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.encoded
}

// Compare stores the partner's description, and compares again if it has changed.
func (e *Engine) Compare(partner engine.Partner) {
	c := &e.notices.comparison
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.partner.Host != partner.Host || !bytes.Equal(c.partner.Description, partner.Description) {
		c.Expire()
	}
	c.partner = partner
}

// differenceWarnings returns the result of the last comparison, and starts the next if it is due.
func (e *Engine) differenceWarnings(ctx context.Context, r *process.Run, primary bool) []engine.Warning {
	// The status is not needed: a round hangs only with the server or its disk, which other checks report.
	found, _ := e.notices.comparison.Latest(ctx, background.Check[[]engine.Warning]{
		Subject: fmt.Sprint(r.ID, primary), Start: e.tasks.Until(r.Gone),
		Interval: compareInterval, Timeout: compareTimeout, StaleTimeout: compareTimeout + time.Second,
		Run: func(ctx context.Context) []engine.Warning { return e.compareHosts(ctx, r, primary) },
	})
	return found
}

// compareHosts describes the server and compares it with the partner. If the server cannot be described, the last
// description stays in use, so that a failure does not look like the end of a difference.
func (e *Engine) compareHosts(ctx context.Context, r *process.Run, primary bool) (found []engine.Warning) {
	c := &e.notices.comparison
	err := e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		s.SetQuiet()
		own, err := c.reader.Describe(ctx, e.inst, s, r.ID)
		if err != nil {
			return err
		}
		return c.publish(own)
	})
	if !primary {
		found = drift.Warnings(c.own, c.currentPartner())
	}
	c.failures++
	if err == nil || errors.Is(err, sqlconn.ErrRefused) { // Observe reports a refused login.
		c.failures = 0
	}
	if c.failures > maxCompareFailures {
		found = append(found, checkFailed(warning.CheckFailed, "how the hosts differ", err))
	}
	return found
}

func (c *comparison) currentPartner() engine.Partner {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.partner
}

// publish makes a description the one that the partner receives.
func (c *comparison) publish(own drift.Description) error {
	own.Accepted = c.currentPartner().Accepted
	text, err := own.Encode()
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own = own
	c.encoded = text
	return nil
}
