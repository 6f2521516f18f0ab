package witnessd

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/proto/identity"
)

const (
	// lookAtFiles is how soon replaced certificates, and newly revoked ones, are in force.
	lookAtFiles = 2 * time.Second
	tlsDir      = "/etc/witnessd/tls/"
)

func defaultTLS() identity.Files {
	return identity.Files{Cert: tlsDir + "tls.crt", Key: tlsDir + "tls.key", CA: tlsDir + "ca.crt"}
}

// openIdentity reads who this node is.
func (n *Node) openIdentity(o *Options) error {
	if n.config.Insecure {
		return nil
	}
	if o.Identity == nil {
		k, err := identity.Open(n.config.TLS, identity.Node, n.log)
		if err != nil {
			return fmt.Errorf("%w (witnessctl certs node makes certificates; --insecure goes without, for tests only)", err)
		}
		o.Identity = k
	}
	if name := o.Identity.Self().Name; name != n.config.Node {
		return fmt.Errorf("the certificate %s is of node %s, and the configuration says node: %s",
			n.config.TLS.Cert, name, n.config.Node)
	}
	n.identity = o.Identity
	return nil
}

// identityMetrics are for alerts.
func (n *Node) identityMetrics() []prometheus.Collector {
	k := n.identity
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "witnessd_" + name, Help: help}, value)
	}
	all := []prometheus.Collector{
		gauge("insecure", "1 if it was started with --insecure, and obeys anybody who reaches it.",
			func() float64 { return flag(k == nil) }),
		gauge("certificate_expires_seconds",
			"When this node's certificate runs out, in seconds since 1970; 0 with --insecure.", func() float64 {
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
		gauge("certificate_renew_by_seconds", "When that certificate should have been replaced, in seconds since 1970.",
			func() float64 { return float64(k.RenewBy().Unix()) }),
		gauge("ca_expires_seconds",
			"When the first CA certificate that this node depends on expires, in seconds since 1970; 0: not known.",
			func() float64 { return caTime(k, func(ca identity.CAExpiry) time.Time { return ca.Expires }) }),
		gauge("ca_renew_by_seconds", "When warnings about that CA certificate begin, in seconds since 1970; 0: not known.",
			func() float64 { return caTime(k, func(ca identity.CAExpiry) time.Time { return ca.RenewBy }) }),
		gauge("certificate_trouble", "1 if the certificate's files, as they lie there, are not all in force: see status.",
			func() float64 { return flag(k.Broken()) }))
}

// caTime is one of the times of the first CA certificate to expire, in seconds since 1970; 0 if none is known.
func caTime(k *identity.Keeper, which func(identity.CAExpiry) time.Time) float64 {
	ca, known := k.CAExpiry()
	if !known {
		return 0
	}
	return float64(which(ca).Unix())
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// sayIdentity says at the start who this node is.
func (n *Node) sayIdentity(ctx context.Context) {
	if err := identity.Closed(n.config.File); err != nil {
		n.log.WarnContext(ctx, "others may change the configuration, and so what this node does", "error", err)
	}
	if n.identity == nil {
		n.log.WarnContext(ctx, "INSECURE: started with --insecure, so anybody who reaches a port of this node can "+
			"order a failover of every database in the house")
		return
	}
	n.log.InfoContext(ctx, "identity", "uri", n.identity.Self().URI().String(), "expires", n.identity.Expires())
}

// nodeAt is the node that takes part in the log under this address. Neither the ledger nor the configuration would do:
// a node that takes the place of a lost one has another name and the same address, and is dialed before either says so.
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
