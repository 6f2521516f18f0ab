package fence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// OpenKernel installs the services' rules atomically. Ports left open by the previous run are handled as
// described at [StartService], and no others open. A service that cannot be fenced is logged and skipped; its old
// rules stay, closed. The exception is a service with rules whose partner is local ([ErrPartnerHere]): it stays
// managed, without the local partner addresses. Guard returns the error again.
func OpenKernel(ctx context.Context, o KernelOptions) (_ *Kernel, err error) {
	o = o.withDefaults()
	defer func() {
		if err != nil {
			o.Alarm.Stop()
		}
	}()
	own, err := o.addresses()
	if err != nil {
		return nil, fmt.Errorf("kernel fence: read the addresses of this host: %w", err)
	}
	k := &Kernel{
		ctx: context.WithoutCancel(ctx), o: o, targets: map[string]*target{}, releasing: map[string]uint64{}, generation: 1,
		passDone: make(chan struct{}), wake: make(chan struct{}, 1), done: make(chan struct{}),
	}
	k.rules, err = o.dial(o)
	if err != nil {
		return nil, fmt.Errorf("kernel fence: %w", err)
	}
	var left []Shown
	err = retryTransient(func() (err error) {
		left, err = k.rules.listInstances()
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("kernel fence: read the installed rules: %w", err), k.rules.close())
	}
	k.initTargets(own, left)
	if err = retryTransient(k.installRules); err != nil {
		return nil, errors.Join(fmt.Errorf("kernel fence: install the rules: %w", err), k.rules.close())
	}
	k.checked = o.Clock()
	k.ended.Go(k.run)
	return k, nil
}

// retryTransient repeats a step that has failed only because the host was slow, or another program was changing rules.
// A timeout is retried only once, so that the agent can fall back to a weaker level within its start timeout.
func retryTransient(step func() error) error {
	timedOut := false
	for try := 1; ; try++ {
		err := step()
		transient := errors.Is(err, errTokenOut) || errors.Is(err, errLost) || (errors.Is(err, errNoAnswer) && !timedOut)
		if !transient || try == startTries {
			return err
		}
		timedOut = timedOut || errors.Is(err, errNoAnswer)
	}
}

// withDefaults fills in unset options.
func (o KernelOptions) withDefaults() KernelOptions {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Alarm == nil {
		o.Alarm = clock.Polling(o.Clock)
	}
	if o.addresses == nil {
		o.addresses = hostAddresses
	}
	if o.at == nil {
		o.at = func(string) {}
	}
	if o.dial == nil {
		o.dial = openRuleset
	}
	return o
}

// initTargets records the desired state of the services. It warns about rules of unknown instances: they keep a
// port closed, and only the administrator knows whether they should.
func (k *Kernel) initTargets(own []netip.Addr, left []Shown) {
	for _, s := range k.o.Services {
		service := normalizeService(s.Service, own)
		err := checkService(service, own)
		if err != nil {
			k.o.Logger.WarnContext(k.ctx, "instance not fenced by the kernel", "instance", service.Name, "error", err)
		}
		has := slices.ContainsFunc(left, func(l Shown) bool { return l.Instance == service.Name })
		if errors.Is(err, ErrPartnerHere) && has {
			service.Partners = slices.DeleteFunc(service.Partners, func(p netip.Addr) bool { return isHere(p, own) })
			err = nil
		}
		if err == nil {
			k.targets[service.Name] = &target{
				service: service, right: s.Right, needsShut: s.Right != Right{}, endless: true, fresh: true,
			}
		}
	}
	for _, l := range left {
		if w := k.targets[l.Instance]; w != nil {
			w.inheritWithheld(l, k.o.Clock())
		} else {
			k.o.Logger.WarnContext(k.ctx, "the kernel fence has leftover rules for an instance that this agent cannot "+
				"fence; its port stays closed to clients, or closes when its lease expires. If the instance is no longer in "+
				"a pair, run witness-agent fence remove; a running agent restores the rules of its other instances",
				"instance", l.Instance, "port", l.Port, "table", k.o.Table)
		}
	}
}

// maxNameLength leaves room for a prefix within the kernel's limit on set names.
const maxNameLength = 200

// checkService fails if the kernel cannot fence a service. All addresses must be normalized.
func checkService(s Service, own []netip.Addr) error {
	switch {
	case s.Name == "" || len(s.Name) > maxNameLength || strings.ContainsRune(s.Name, 0):
		return fmt.Errorf("the name of the instance (%q) must have 1 to %d bytes", s.Name, maxNameLength)
	case s.Port == 0:
		return errors.New("the port where the database listens is not known")
	}
	for _, p := range s.Partners {
		if isHere(p, own) {
			return fmt.Errorf("%w (%v); use a fence of another level, or hosts with addresses of their own",
				ErrPartnerHere, p)
		}
	}
	return nil
}

func isHere(a netip.Addr, own []netip.Addr) bool { return a.IsLoopback() || slices.Contains(own, a) }

// hostAddresses lists the addresses of this host.
func hostAddresses() ([]netip.Addr, error) {
	list, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	var out []netip.Addr
	for _, a := range list {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out = append(out, p.Addr().Unmap().WithZone(""))
		}
	}
	return out, nil
}
