// Package certificate manages this host's certificate: enrollment with a token ([Enroll]), and renewal and
// warnings while the agent runs ([Own]). A bad certificate affects leases only when a connection is reopened.
package certificate

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/identity"
)

// reloadInterval is how soon replaced certificates and new revocations take effect.
const reloadInterval = 2 * time.Second

// Own is the certificate of the host that an agent runs on.
type Own struct {
	Config   config.Config
	Identity *identity.Keeper // nil with --insecure
	Log      *slog.Logger
	Nodes    func() []string // returns the witness endpoints, for renewal
	Dial     func(ctx context.Context, address string) (net.Conn, error)

	warning atomic.Pointer[string]
}

// Open loads the host's identity, unless known is given. The name in the certificate is authoritative.
func Open(c config.Config, known *identity.Keeper, log *slog.Logger) (*Own, error) {
	o := &Own{Config: c, Identity: known, Log: log}
	if c.Insecure {
		return o, nil
	}
	if known == nil {
		var err error
		o.Identity, err = OpenIdentity(c, log)
		if err != nil {
			return nil, fmt.Errorf("%w (get a certificate with witness-agent enroll and a token, or issue one with "+
				"witnessctl certs host; --insecure disables TLS, for tests only)", err)
		}
	}
	return o, c.CheckCertificateHost(o.Identity)
}

// OpenIdentity loads the host's certificate files. No partner connects to a host that has only a cluster.
func OpenIdentity(c config.Config, log *slog.Logger) (*identity.Keeper, error) {
	if c.ClusterOnly() {
		return identity.OpenClient(c.TLS, identity.Host, log)
	}
	return identity.Open(c.TLS, identity.Host, log)
}

// Warning returns a certificate problem that an operator should fix, or "" if there is none.
func (o *Own) Warning() string {
	if text := o.warning.Load(); text != nil {
		return *text
	}
	return ""
}

// Keep reloads replaced files, renews the certificate and warns before expiry, until ctx is canceled.
func (o *Own) Keep(ctx context.Context) {
	if o.Config.Insecure {
		return
	}
	o.Log.InfoContext(ctx, "identity", "uri", o.Identity.Self().URI().String(), "expires", o.Identity.Expires())
	var all sync.WaitGroup
	all.Go(func() { o.Identity.Keep(ctx, reloadInterval) })
	all.Go(func() { o.watchExpiry(ctx) })
	all.Go(func() { o.keepRenewed(ctx) })
	all.Go(func() { o.recheckNodes(ctx) })
	all.Wait()
}

// Gauges returns the certificate metrics for alerting.
func (o *Own) Gauges() []prometheus.Collector {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "witness_agent_" + name, Help: help}, value)
	}
	flag := func(name, help string, is func() bool) prometheus.Collector {
		return gauge(name, help, func() float64 {
			if is() {
				return 1
			}
			return 0
		})
	}
	all := []prometheus.Collector{
		flag("insecure", "1 if started with --insecure, so that peers are not authenticated.",
			func() bool { return o.Config.Insecure }),
	}
	if k := o.Identity; !o.Config.Insecure {
		all = append(all,
			gauge("certificate_expires_seconds", "When the certificate of this host expires, in seconds since 1970.",
				func() float64 { return float64(k.Expires().Unix()) }),
			gauge("certificate_renew_by_seconds", "When that certificate should have been replaced, in seconds since 1970.",
				func() float64 { return float64(k.RenewBy().Unix()) }),
			gauge("ca_expires_seconds",
				"When the first CA certificate that this host depends on expires, in seconds since 1970; 0: not known.",
				func() float64 { return caTime(k, func(ca identity.CAExpiry) time.Time { return ca.Expires }) }),
			gauge("ca_renew_by_seconds", "When warnings about that CA certificate begin, in seconds since 1970; 0: not known.",
				func() float64 { return caTime(k, func(ca identity.CAExpiry) time.Time { return ca.RenewBy }) }),
			flag("certificate_trouble", "1 if the certificate files on disk could not all be loaded: see pair show.",
				k.Broken))
	}
	return all
}

// caTime is one of the times of the first CA certificate to expire, in seconds since 1970; 0 if none is known.
func caTime(k *identity.Keeper, which func(identity.CAExpiry) time.Time) float64 {
	ca, known := k.CAExpiry()
	if !known {
		return 0
	}
	return float64(which(ca).Unix())
}
