package witnessd

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/proto/identity"
)

const (
	// tlsReloadInterval is how soon replaced certificates and new revocations take effect.
	tlsReloadInterval = 2 * time.Second
	tlsDir            = "/etc/witnessd/tls/"
)

func defaultTLS() identity.Files {
	return identity.Files{Cert: tlsDir + "tls.crt", Key: tlsDir + "tls.key", CA: tlsDir + "ca.crt"}
}

// openIdentity loads this node's certificate and checks its name.
func (n *Node) openIdentity(o *Options) error {
	if n.config.Insecure {
		return nil
	}
	if o.Identity == nil {
		k, err := identity.Open(n.config.TLS, identity.Node, n.log)
		if err != nil {
			return fmt.Errorf("%w (issue a certificate with witnessctl certs node, or use --insecure for tests only)", err)
		}
		o.Identity = k
	}
	if name := o.Identity.Self().Name; name != n.config.Node {
		return fmt.Errorf("certificate %s was issued for node %s, but the configuration has node: %s",
			n.config.TLS.Cert, name, n.config.Node)
	}
	n.identity = o.Identity
	return nil
}

// identityMetrics returns the gauges for certificate alerts.
func (n *Node) identityMetrics() []prometheus.Collector {
	k := n.identity
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "witnessd_" + name, Help: help}, value)
	}
	all := []prometheus.Collector{
		gauge("insecure", "1 if the node runs with --insecure and accepts calls from anyone.",
			func() float64 { return boolValue(k == nil) }),
		gauge("certificate_expires_seconds",
			"Unix time at which this node's certificate expires; 0 with --insecure.", func() float64 {
				if k == nil {
					return 0
				}
				return float64(k.Expires().Unix())
			}),
	}
	if k == nil {
		return all
	}
	return append(all,
		gauge("certificate_renew_by_seconds", "Unix time by which this node's certificate should be renewed.",
			func() float64 { return float64(k.RenewBy().Unix()) }),
		gauge("ca_expires_seconds",
			"Unix time at which the first CA certificate that this node depends on expires; 0 if unknown.",
			func() float64 { return caTime(k, func(ca identity.CAExpiry) time.Time { return ca.Expires }) }),
		gauge("ca_renew_by_seconds", "Unix time at which warnings about the first expiring CA certificate begin; 0 if "+
			"unknown.",
			func() float64 { return caTime(k, func(ca identity.CAExpiry) time.Time { return ca.RenewBy }) }),
		gauge("certificate_trouble", "1 if some of the TLS files on disk could not be loaded; see witnessctl status.",
			func() float64 { return boolValue(k.Broken()) }))
}

// caTime returns a Unix time of the first CA certificate to expire, or 0 if none is known.
func caTime(k *identity.Keeper, which func(identity.CAExpiry) time.Time) float64 {
	ca, known := k.CAExpiry()
	if !known {
		return 0
	}
	return float64(which(ca).Unix())
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// logIdentity logs this node's identity and any security warnings at startup.
func (n *Node) logIdentity(ctx context.Context) {
	if err := identity.Closed(n.config.File); err != nil {
		n.log.WarnContext(ctx, "other users can modify the configuration file and thereby control this node", "error", err)
	}
	if n.identity == nil {
		n.log.WarnContext(ctx, "INSECURE: started with --insecure, so anyone who can reach a port of this node can fail "+
			"over any database")
		return
	}
	n.log.InfoContext(ctx, "identity", "uri", n.identity.Self().URI().String(), "expires", n.identity.Expires())
}

// nodeAt returns the Raft member at an address, or "". The ledger and the configuration are not enough: a
// replacement node may reuse an address under a new name, and is dialed before either is updated.
func (n *Node) nodeAt(address string) string {
	store := n.opened.Load()
	if store == nil {
		return ""
	}
	for _, s := range store.Servers() {
		if s.Address == address {
			return s.ID
		}
	}
	return ""
}
