//go:build linux

package doctor

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/drift"
)

// checkHosts compares the running server with the partner's, as the standby's agent does.
func (x *examiner) checkHosts(ctx context.Context, partner engine.Partner) {
	const name = "hosts compared"
	if partner.Host == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	own, err := new(drift.Reader).Describe(ctx, x.inst, x.conn, "")
	if err != nil {
		x.Weak(name, "see the message", "%v", err)
		return
	}
	found, compared := drift.Compare(own, partner)
	for _, f := range found {
		for _, d := range f.Differences {
			x.Weak(d.Name, f.Remedy, "%s", d.Text)
		}
	}
	switch {
	case !compared:
		x.Weak(name, "start the agent of "+partner.Host+", or upgrade it to this release",
			"the agent of %s does not report its instance's current configuration", partner.Host)
	case len(found) == 0:
		x.Good(name, "%s and %s have the same settings, plugins and keys", partner.Self, partner.Host)
	}
}
