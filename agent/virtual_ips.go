package agent

import (
	"context"
	"log/slog"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/vip"
	"github.com/witnessd/witnessd/internal/clock"
)

// virtualIPs owns one instance's virtual IP addresses. After openAddresses it is safe for concurrent use.
type virtualIPs struct {
	*vip.Keeper

	log      *slog.Logger
	clock    func() hold.Instant
	newAlarm func() clock.Alarm[hold.Instant]
}

// openAddresses takes over the addresses as the previous agent process left them. The addresses of an unmanaged
// instance are not touched.
func (v *virtualIPs) openAddresses(ctx context.Context, c config.VIP, state *hold.State, managed bool) {
	o := vip.Options{
		Addresses: c.Prefixes(), Interface: c.Interface, Clock: v.clock, Logger: v.log,
		Free: !managed || state.File.Epoch == 0,
	}
	if len(o.Addresses) > 0 {
		o.Alarm = v.newAlarm()
	}
	if until, endless, ok := state.ServeUntil(v.clock()); ok {
		o.Found = hold.Renew{Epoch: state.File.Epoch, Until: until, Endless: endless}
	}
	v.Keeper = vip.Open(ctx, o)
}

// dropAddresses removes the addresses from this host.
func (v *virtualIPs) dropAddresses(ctx context.Context) {
	if err := v.Drop(); err != nil {
		v.log.WarnContext(ctx, "could not remove the virtual IPs immediately", "error", err)
	}
}
