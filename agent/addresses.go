package agent

import (
	"context"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/vip"
)

// openAddresses takes over the instance's virtual IPs as the previous agent process left them. The addresses of
// an unmanaged instance are not touched.
func (a *Agent) openAddresses(ctx context.Context, i *instance) {
	o := vip.Options{
		Addresses: i.config.VIP.Prefixes(), Interface: i.config.VIP.Interface, Clock: a.clock, Logger: i.log,
		Free: !i.managed || i.state.File.Epoch == 0,
	}
	if len(o.Addresses) > 0 {
		o.Alarm = a.alarm()
	}
	if until, endless, ok := i.state.ServeUntil(a.clock()); ok {
		o.Found = hold.Renew{Epoch: i.state.File.Epoch, Until: until, Endless: endless}
	}
	i.vip = vip.Open(ctx, o)
}

// dropAddresses removes the virtual IPs from this host.
func (i *instance) dropAddresses(ctx context.Context) {
	if err := i.vip.Drop(); err != nil {
		i.log.WarnContext(ctx, "could not remove the virtual IPs immediately", "error", err)
	}
}
