//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/lab"
)

// host is a running layout.
type host struct {
	*lab.Host
	*layout
	partner  *host
	baseline facts
	upgraded bool
	removed  bool // its server was restarted after the pair was removed
	idle     bool // it has no running server
	empty    bool // it has no database
	timeout  time.Duration
	journal  io.Writer // of its commands
}

// listCircumstances returns the values of the list's column "when" that apply to a difference.
func (h *host) listCircumstances(d difference) map[string]bool {
	set := slices.ContainsFunc(h.configured, func(name string) bool { return strings.HasPrefix(d.subject, name) })
	return map[string]bool{
		whenSetUp: true, whenPaired: !h.removed, whenUnset: !h.removed && !set, whenLoopback: h.loopback,
		whenNotInFiles: h.loopback || h.commandLine, whenMirror: !h.first, whenUpgraded: h.upgraded,
	}
}

// address returns the host's address of a family in the first or second network.
func (h *host) address(family string, network int) netip.Prefix {
	format := map[string]string{"4": "10.%d.0.%d/16", "6": "fd%d::%d/64"}[family]
	return netip.MustParsePrefix(fmt.Sprintf(format, 77+network, h.Machine().Address().As4()[3]))
}

// addNetwork gives the host two addresses of each family: $FIRST4, $FIRST6, $SECOND4 and $SECOND6.
func (h *host) addNetwork() (err error) {
	for network, name := range []string{"FIRST", "SECOND"} {
		for _, family := range []string{"4", "6"} {
			prefix := h.address(family, network)
			if h.setVariable(name+family, prefix.Addr().String()); prefix.Addr() != h.Machine().Address() {
				err = errors.Join(err, h.Machine().AddAddress(prefix))
			}
		}
	}
	h.Database = net.JoinHostPort(h.address(h.plan.family, 0).Addr().String(), h.port)
	return err
}

// output runs a script as root on the host, up to its first failure.
func (h *host) output(ctx context.Context, script string, env ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()
	var out strings.Builder
	cmd := exec.CommandContext(ctx, "/bin/bash", "-e", "-o", "pipefail", "-c", prelude+script)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = "/", slices.Concat(h.env, env), &out, &out, time.Second
	if err := h.Machine().Do(cmd.Run); err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s", h.Name, err, strings.TrimSpace(out.String()))
	}
	return out.String(), nil
}

// run is output for a script that changes something.
func (h *host) run(ctx context.Context, script string, env ...string) error {
	out, err := h.output(ctx, script, env...)
	_, _ = fmt.Fprintf(h.journal, "%s# %s\n%s\n", h.Name, script, out)
	return err
}
